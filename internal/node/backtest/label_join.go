package backtest

import (
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// A Join describes how a SQL job gets its labels. A row's label comes from the rows of another topic that have the same
// key and lie within a time interval.
type Join struct {
	Rows   string // name of the topic with the events
	Labels string // name of the topic with the labels

	column                     string // name of the label column
	key, time, rowKey, rowTime string
	within                     time.Duration
	window                     join.Window
	query                      join.Query
	warning                    string // says that each row matches itself; "" if it does not
}

// labelJoinOf returns the label join in the query of a SQL job.
func labelJoinOf(rows *sql.Rows) (*Join, error) {
	pipe, err := rows.Pipe()
	if err != nil {
		return nil, err
	}
	return JoinOfPipe(pipe, rows.Topic, tidemill.Former{}), nil
}

// JoinOfPipe returns the label join of a pipe that reads the topic events, or nil if it has none. former is that of the job.
func JoinOfPipe(pipe *sql.Pipe, events string, former tidemill.Former) *Join {
	at := slices.IndexFunc(pipe.Items, func(it sql.PipeSelectItem) bool { return it.Later != nil })
	if at < 0 {
		return nil
	}
	l := pipe.Items[at].Later
	j := &Join{
		Rows: events, Labels: l.Topic, column: pipe.Items[at].Name, key: l.Key, time: l.Time, rowKey: l.RowKey, rowTime: l.RowTime,
		within: l.Within, window: l.Window(events), query: l.Query, warning: l.SelfMatchWarning(events),
	}
	j.query.Former = former
	return j
}

// A joiner adds labels to rows that arrive in time order. It keeps the labels of one join interval in memory.
type joiner struct {
	reader   *rowset.SortedReader // reads the label topic; nil after the last label
	newest   int64                // the time of the last label that was read
	key      int                  // index of the key column in the labels
	rowKey   string               // name of the key column in the rows
	labels   join.Set
	query    *join.Query
	schema   *arrow.Schema // the schema of the joined rows; the label is its last column
	labeller *join.Reader
}

func newJoiner(j *Join, events rowset.Set, labels *pastRows) (*joiner, error) {
	key, err := findColumn(labels.Schema(), labels.source.Name, j.key)
	if err != nil {
		return nil, err
	}
	rowKey, err := findColumn(events.Schema, events.Name, j.rowKey)
	if err != nil {
		return nil, err
	}
	a, _ := expr.TypeOf(key.Type)
	if b, _ := expr.TypeOf(rowKey.Type); a != b {
		return nil, tidemill.Invalid("column %q of %s is %s, and column %q of %s is %s, so no label would be found", "give both the same type",
			key.Name, labels.source.Name, a, rowKey.Name, events.Name, b)
	}
	out := &joiner{
		reader: labels.Reader(), newest: math.MinInt64, labels: join.Set{Window: j.window, Function: j.query.Function}, query: &j.query,
		key: labels.Schema().FieldIndices(key.Name)[0], rowKey: rowKey.Name,
	}
	if out.labeller, err = join.NewReader(&j.query, labels.Schema()); err != nil {
		return nil, err
	}
	var fields []arrow.Field
	for _, f := range events.Schema.Fields() {
		if f.Name != j.column {
			fields = append(fields, f)
		}
	}
	out.schema = arrow.NewSchema(append(fields, arrow.Field{Name: j.column, Type: j.query.Function.Type(), Nullable: true}), nil)
	return out, nil
}

// join returns rec with the label column added. The label is null where unknown is true; unknown may be nil.
func (j *joiner) join(rec arrow.RecordBatch, times []int64, unknown []bool) (arrow.RecordBatch, error) {
	for j.reader != nil && j.newest <= times[len(times)-1]+j.labels.Within {
		if err := j.readLabels(); err != nil {
			return nil, err
		}
		j.labels.DropLabelsBefore(times[0])
	}
	column := func(name string) arrow.Array { return rec.Column(rec.Schema().FieldIndices(name)[0]) } // joined columns may come in another order
	results, err := j.labels.EventLabels(column(j.rowKey), times)
	if err != nil {
		return nil, err
	}
	var columns []arrow.Array
	for i := range j.schema.NumFields() - 1 {
		columns = append(columns, column(j.schema.Field(i).Name))
	}
	return array.NewRecordBatch(j.schema, append(columns, j.query.ColumnWithNulls(results, unknown)), rec.NumRows()), nil
}

func (j *joiner) readLabels() error {
	rec, times, err := j.reader.Next()
	if errors.Is(err, io.EOF) {
		j.reader = nil
		return nil
	}
	if err != nil {
		return err
	}
	labels, err := j.labeller.Labels(rec, rec.Column(j.key), times)
	if err != nil {
		return err
	}
	for _, l := range labels {
		j.labels.Add(l)
	}
	j.newest = times[len(times)-1]
	return nil
}

// minMissedLabels is the number of labels that the last rows must be expected to have, for their absence to be noted.
// By chance they are all absent once in e^12 histories.
const minMissedLabels = 12

// labelsSeemCutOff reports whether too many rows are bare, that is, come after the last label. covered is the number of rows before it.
func labelsSeemCutOff(bare, covered, labels int64) bool {
	return bare > 0 && float64(bare)*float64(labels) >= minMissedLabels*float64(max(1, covered))
}

// noteLabelsEndEarly adds a note if the labels end so long before the rows that they seem to have been cut off. The
// arguments are the times of the last row and the last label.
func (r *backtestRun) noteLabelsEndEarly(lastRow, lastLabel int64) error {
	covered, err := r.history.CountOlderThan(lastLabel + 1)
	if err != nil {
		return err
	}
	settled, err := r.history.CountOlderThan(lastRow - r.join.within.Milliseconds() + 1)
	if err != nil {
		return err
	}
	if bare := min(settled, r.until) - covered; labelsSeemCutOff(bare, covered, r.labels.Rows()) {
		r.note("the labels end early, at %s: the %d later rows count as having none. If their labels are only missing from %s, end the backtest with --until %s",
			unixMilliToUTC(lastLabel).Format(time.RFC3339), bare, r.cfg.Labels.Name, unixMilliToUTC(lastLabel-r.join.within.Milliseconds()).Format(time.RFC3339))
	}
	return nil
}
