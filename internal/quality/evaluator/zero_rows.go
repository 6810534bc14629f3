package evaluator

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// appendZeroRows returns a table with the rows of t, followed by the rows of 0 that it lacks, and the number of the former. With
// series.sum, the sums and their rows of 0 take the place of the rows of t.
// own is the job's topic, or nil. The table is held in memory until the caller calls release, also after an error.
func (r *Replay) appendZeroRows(ctx context.Context, t rowset.Set, own *OpenedTopic) (_ rowset.Set, given int64, release func(), err error) {
	var batches []arrow.RecordBatch
	release = func() { releaseBatches(batches) }
	err = t.Scan(ctx, func(batch arrow.RecordBatch) error {
		kept, err := rows.Copy(batch, nil)
		if err == nil {
			batches, given = append(batches, kept), given+kept.NumRows()
		}
		return err
	})
	if err != nil {
		return t, 0, release, err
	}
	var history func(visit func(arrow.RecordBatch) error) error
	if own != nil {
		history = func(visit func(arrow.RecordBatch) error) error { return r.Table(own).Scan(ctx, visit) }
	}
	def := zerofill.DefinitionOf(r.Spec)
	zeros, strayNote, err := zerofill.ZerosOfTable(def, r.Tables, batches, history, time.Now().UnixMilli())
	if strayNote != "" {
		r.AddNote("%s", strayNote)
	}
	var added int64
	for _, batch := range zeros {
		added += batch.NumRows()
	}
	if def.Sum && added > 0 {
		r.AddNote("the %d rows of %s were summed to %d, one for each series and complete step (series.sum)", given, t.Name, added)
		releaseBatches(batches)
		batches, given, added, t.Schema = nil, added, 0, zeros[0].Schema()
	}
	batches = append(batches, zeros...)
	if added > 0 {
		r.AddNote("%d rows of 0 were added for the steps in which a series of the model has no row in %s (series.missing)", added, t.Name)
	}
	t.Scan = func(_ context.Context, f rowset.Visitor) error {
		for _, batch := range batches {
			if err := f(batch); err != nil {
				return err
			}
		}
		return nil
	}
	return t, given, release, err
}

// visitFirstRows returns a rowset.Visitor that passes on batches until they have had n rows.
func visitFirstRows(n int64, next rowset.Visitor) rowset.Visitor {
	return func(batch arrow.RecordBatch) error {
		if n <= 0 {
			return nil
		}
		n -= batch.NumRows()
		return next(batch)
	}
}
