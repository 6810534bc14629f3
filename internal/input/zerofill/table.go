package zerofill

import (
	"cmp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// ZerosOfTable returns the rows of 0 that a table lacks, in time order. The table's rows may have any order. The caller
// releases the result, also after an error. now is as for Filler.Add. With series.sum, the result is the whole output. strayNote is
// as from Progress.StrayNote.
//
// history, unless it is nil, passes on the rows of the job's topic. The series that it has before the table's first label get
// rows of 0 from that step on.
func ZerosOfTable(d Definition, tables Tables, table []arrow.RecordBatch, history func(visit func(arrow.RecordBatch) error) error, now int64) (zeros []arrow.RecordBatch, strayNote string, err error) {
	f, err := New(d, func(batch arrow.RecordBatch) error {
		batch.Retain()
		zeros = append(zeros, batch)
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	defer f.Release()
	f.OnlyZeros, f.Tables = !d.Sum, tables
	var all []row
	for k, batch := range table {
		read, err := f.in.read(batch, k)
		if err != nil {
			return nil, "", err
		}
		all = append(all, slices.DeleteFunc(read, func(r row) bool { return r.step == noStep })...)
	}
	slices.SortStableFunc(all, func(a, b row) int { return cmp.Compare(a.step, b.step) })
	first := slices.IndexFunc(all, hasLabel)
	if first < 0 {
		return nil, "", nil
	}
	if history != nil {
		if err := f.continueHistory(history, all[first], d.Schema(table[0].Schema())); err != nil {
			return nil, "", err
		}
	}
	for part := range slices.Chunk(all, batchRows) {
		refs := make([]rows.RowRef, len(part))
		for i, r := range part {
			refs[i] = r.ref
		}
		batch, err := rows.GatherFromBatches(table, refs, nil)
		if err != nil {
			return zeros, "", err
		}
		err = f.Add(batch, now)
		batch.Release()
		if err != nil {
			return zeros, "", err
		}
	}
	err = f.End(now)
	return zeros, f.StrayNote(), err
}

// continueHistory learns the series that precede a table with the given first row and schema. The steps between the two stay unknown.
func (f *Filler) continueHistory(history func(visit func(arrow.RecordBatch) error) error, first row, schema *arrow.Schema) error {
	f.Closed, f.Sample = first.step-1, first.local
	err := history(func(batch arrow.RecordBatch) error {
		var step []row // consecutive rows of one step
		restore := func() {
			f.observeStep(noStep, step)
			for _, r := range step {
				f.record(r)
			}
			step, f.others.groups = step[:0], nil
		}
		return f.each(batch, func(r row) {
			if len(step) > 0 && r.step != step[0].step {
				restore()
			}
			if r.step != noStep && r.step <= f.Closed {
				step = append(step, r)
			}
			if int64(r.ref.Row) == batch.NumRows()-1 {
				restore()
			}
		})
	})
	if err != nil {
		return err
	}
	for _, s := range f.order {
		s.last = f.Closed
	}
	if err := f.compact(); err != nil {
		return err
	}
	return f.out.convert(schema)
}
