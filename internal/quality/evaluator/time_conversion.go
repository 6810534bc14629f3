package evaluator

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// withTopicTimeFormat returns t with its times written as the job's topic writes them.
func withTopicTimeFormat(t rowset.Set, s *tidemill.Spec, topic *arrow.Schema) rowset.Set {
	times := NewTimeConverter(s, topic, t.Schema)
	if times == nil {
		return t
	}
	return t.Map(times.convertedSchema(t.Schema), func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		out, err := times.Convert(batch)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.Name, err)
		}
		return out, nil
	})
}

// TimeConverter converts the times in the rows of one schema to the way in which a job's topic holds them: as local times of
// the job's zone, or as instants. A nil Times converts nothing.
type TimeConverter struct {
	spec    *tidemill.Spec
	columns map[string]arrow.Field // the topic's field for each column that must be converted
}

// NewTimeConverter returns the conversion for rows of a schema, or nil if they need none.
func NewTimeConverter(s *tidemill.Spec, topic, rows *arrow.Schema) *TimeConverter {
	t := &TimeConverter{s, map[string]arrow.Field{}}
	for _, f := range rows.Fields() {
		want, _ := topic.FieldsByName(f.Name)
		if len(want) == 0 || want[0].Type.ID() != arrow.TIMESTAMP {
			continue
		}
		if id := f.Type.ID(); id == arrow.STRING || id == arrow.TIMESTAMP && zone.IsLocalTimeColumn(f) != zone.IsLocalTimeColumn(want[0]) {
			t.columns[f.Name] = want[0]
		}
	}
	if len(t.columns) == 0 {
		return nil
	}
	return t
}

func (t *TimeConverter) convertedSchema(rows *arrow.Schema) *arrow.Schema {
	fields := rows.Fields()
	for i := range fields {
		if want, ok := t.columns[fields[i].Name]; ok {
			fields[i] = want
		}
	}
	return arrow.NewSchema(fields, nil)
}

// Convert returns the converted rows. The caller releases them, and still owns batch.
func (t *TimeConverter) Convert(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	if t == nil {
		batch.Retain()
		return batch, nil
	}
	columns := slices.Clone(batch.Columns())
	for i := range columns {
		want, ok := t.columns[batch.ColumnName(i)]
		if !ok {
			continue
		}
		converted, err := convertTimes(columns[i], want, feature.TimeConversionForColumn(t.spec, want))
		if err != nil {
			return nil, err
		}
		defer converted.Release()
		columns[i] = converted
	}
	return array.NewRecordBatch(t.convertedSchema(batch.Schema()), columns, batch.NumRows()), nil
}

// convertTimes converts texts or timestamps to the timestamps of a topic's column. Timestamps must be instants if that
// column holds local times, and the reverse. The caller releases the result.
func convertTimes(a arrow.Array, to arrow.Field, times zone.Column) (arrow.Array, error) {
	typ := to.Type.(*arrow.TimestampType) //nolint:forcetypeassert // the caller has checked the type
	b := array.NewTimestampBuilder(memory.DefaultAllocator, typ)
	defer b.Release()
	parse := file.ValueParser(typ, times)
	for i := range a.Len() {
		v, problem := file.Value{Null: true}, ""
		switch a := a.(type) {
		case *array.String:
			v, problem = parse([]byte(a.Value(i)))
		case *array.Timestamp:
			at, _ := arrow.TimestampFromTime(a.Value(i).ToTime(a.DataType().(*arrow.TimestampType).Unit), typ.Unit) //nolint:forcetypeassert // the array has this type
			v = file.Value{Int: times.ToStoredTime(int64(at), typ.Unit, times.Local)}
		}
		switch {
		case v.Null || a.IsNull(i):
			b.AppendNull()
		case problem != "":
			return nil, tidemill.Invalid("column %q: %s", "write it as 2006-01-02T15:04:05Z", to.Name, problem)
		default:
			b.Append(arrow.Timestamp(v.Int))
		}
	}
	return b.NewArray(), nil
}
