package zerofill

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// farMillis bounds the times of a series: about 30,000 years from 1970.
const farMillis = 1 << 50

// rowReader reads the keys, times and labels of a Filler's input.
type rowReader struct {
	filler  *Filler
	schema  *arrow.Schema // the schema for which the following fields are compiled
	clock   *feature.Clock
	labels  *feature.LabelReader
	where   *expr.Maker
	keys    feature.Reader
	column  string               // the stored column that holds the times
	periods *series.PeriodFormat // nil unless that column names periods
	unit    time.Duration        // unit of the time column if it holds numbers; otherwise 0
}

func (x *rowReader) compile(schema *arrow.Schema) (err error) {
	d := &x.filler.def
	x.column, x.periods = d.storedTime()
	for _, name := range append([]string{d.Label, x.column}, d.By...) {
		if !schema.HasField(name) {
			return tidemill.Invalid("series.missing needs the column %q, which the rows do not have", "add it", name)
		}
	}
	s := d.spec()
	where, err := expr.CompileSpec(&tidemill.Spec{Time: d.Time, Where: d.Where, Former: d.Former}, schema)
	if err != nil {
		return err
	}
	s.Where = ""
	x.schema, x.clock, x.where = schema, feature.NewEventTimeReader(s, schema), where.NewMaker()
	x.labels, err = feature.NewLabelReader(s, schema)
	return err
}

// read returns the rows of a batch. Their references name it by the given index.
func (x *rowReader) read(batch arrow.RecordBatch, index int) ([]row, error) {
	f, schema := x.filler, batch.Schema()
	if x.schema == nil || !rows.Same(x.schema, schema) {
		if err := x.compile(schema); err != nil {
			return nil, err
		}
	}
	labels, _, err := x.labels.Read(batch)
	if err != nil {
		return nil, err
	}
	times := x.clock.Times(nil, batch)
	if len(times) != len(labels) {
		return nil, tidemill.Invalid("column %q holds no times", "write them as 2026-01-31", f.def.Time.Column)
	}
	all := make([]row, len(times))
	for i, ms := range times {
		all[i] = row{ref: ref(index, i), step: noStep, label: labels[i]}
		if ms != feature.NoTime && ms > -farMillis && ms < farMillis {
			all[i].local = f.localTime(ms)
			all[i].since = series.ToLocalMillis(f.zone, ms) - all[i].local
			all[i].step = series.StepNumberAt(f.def.Step, all[i].local)
		}
	}
	if i := slices.IndexFunc(all, func(r row) bool { return r.step != noStep }); i >= 0 {
		x.unit = unitOfNumber(batch.Column(schema.FieldIndices(x.column)[0]).ValueStr(i), times[i])
	}
	ids := make([]uint64, len(all))
	for _, name := range slices.Sorted(slices.Values(f.def.By)) {
		if err := x.keys.Keys(ids, 1, batch.Column(schema.FieldIndices(name)[0])); err != nil {
			return nil, err
		}
		for i, id := range ids {
			all[i].id = tidemill.Mix(all[i].id ^ id)
		}
	}
	excluded, err := x.where.Excluded(batch)
	for _, i := range excluded {
		all[i].step = noStep
	}
	return all, err
}

func ref(batch, row int) rows.RowRef { return rows.RowRef{Batch: int32(batch), Row: int32(row)} }
