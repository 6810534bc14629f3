package backtest

import (
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/pipe/core"
)

// A Join is the label join of a statement: a row's label is true if another topic has a row with its key within an interval.
type Join struct {
	Rows   string // the topic with the events
	Labels string // the topic with the labels

	column                     string // the label's name
	key, time, rowKey, rowTime string
	within                     time.Duration
}

// joinOf returns the join that a statement's pipe would compute.
func joinOf(rows *sql.Rows, file string) (*Join, error) {
	pipe, err := sql.TranslatePipe([]byte(rows.SQL), file)
	if err != nil {
		return nil, rows.Located(err)
	}
	l := pipe.Items[slices.IndexFunc(pipe.Items, func(it sql.Item) bool { return it.Later != nil })].Later
	return &Join{Rows: rows.Topic, Labels: l.Topic, column: rows.Label, key: l.Key, time: l.Time, rowKey: l.RowKey, rowTime: l.RowTime, within: l.Within}, nil
}

// A joiner adds the labels to rows that come in time order. It holds the labels of one interval.
type joiner struct {
	reader      *spoolReader // nil after the last label
	newest      int64        // the time of the last label that was read
	key, rowKey int          // columns
	labels      core.Labels
	schema      *arrow.Schema // the schema of the joined rows
	kept        []int         // the columns of the rows that the result has, before its label
	keys        feature.Reader
}

func newJoiner(j *Join, events, labels *history) (*joiner, error) {
	key, err := findColumn(labels.schema, labels.source.Name, j.key)
	if err != nil {
		return nil, err
	}
	rowKey, err := findColumn(events.schema, events.source.Name, j.rowKey)
	if err != nil {
		return nil, err
	}
	a, _ := expr.TypeOf(key.Type)
	if b, _ := expr.TypeOf(rowKey.Type); a != b {
		return nil, tidemill.Invalid("column %q of %s is %s, and column %q of %s is %s, so no label would be found", "give both the same type",
			key.Name, labels.source.Name, a, rowKey.Name, events.source.Name, b)
	}
	out := &joiner{
		reader: labels.reader(), newest: math.MinInt64, labels: core.Labels{Within: j.within.Milliseconds()},
		key: labels.schema.FieldIndices(key.Name)[0], rowKey: events.schema.FieldIndices(rowKey.Name)[0],
	}
	var fields []arrow.Field
	for i, f := range events.schema.Fields() {
		if f.Name != j.column {
			fields, out.kept = append(fields, f), append(out.kept, i)
		}
	}
	out.schema = arrow.NewSchema(append(fields, arrow.Field{Name: j.column, Type: arrow.FixedWidthTypes.Boolean, Nullable: true}), nil)
	return out, nil
}

// join returns rec with the label column.
func (j *joiner) join(rec arrow.RecordBatch, times []int64) (arrow.RecordBatch, error) {
	for j.reader != nil && j.newest <= times[len(times)-1]+j.labels.Within {
		if err := j.readLabels(); err != nil {
			return nil, err
		}
		j.labels.Forget(times[0])
	}
	key, keys := rec.Column(j.rowKey), make([]uint64, len(times))
	if err := j.keys.Keys(keys, 1, key); err != nil {
		return nil, err
	}
	label := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer label.Release()
	for i, k := range keys {
		label.Append(key.IsValid(i) && j.labels.Of(k, times[i]))
	}
	var columns []arrow.Array
	for _, i := range j.kept {
		columns = append(columns, rec.Column(i))
	}
	return array.NewRecordBatch(j.schema, append(columns, label.NewArray()), rec.NumRows()), nil
}

func (j *joiner) readLabels() error {
	rec, times, err := j.reader.next()
	if errors.Is(err, io.EOF) {
		j.reader = nil
		return nil
	}
	if err != nil {
		return err
	}
	key, keys := rec.Column(j.key), make([]uint64, len(times))
	if err := j.keys.Keys(keys, 1, key); err != nil {
		return err
	}
	for i, k := range keys {
		if key.IsValid(i) {
			j.labels.Add(k, times[i])
		}
	}
	j.newest = times[len(times)-1]
	return nil
}
