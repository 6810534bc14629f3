package rowset

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// WithZeroRows returns the rows of s, plus a row with the label 0 for each time step in which a series has no row. A running job with
// series.missing gets the same rows. A scan fails unless s is in time order. The first complete scan calls notef with the notes for the user.
func (s Set) WithZeroRows(def zerofill.Definition, tables zerofill.Tables, notef func(format string, args ...any)) Set {
	now, noted := time.Now().UnixMilli(), false
	return Set{s.Name, def.Schema(s.Schema), func(ctx context.Context, visit Visitor) error {
		var given, all int64
		f, err := zerofill.New(def, func(batch arrow.RecordBatch) error {
			all += batch.NumRows()
			return visit(batch)
		})
		if err != nil {
			return err
		}
		defer f.Release()
		f.Tables = tables
		if err := s.counting(&given).Scan(ctx, func(batch arrow.RecordBatch) error { return f.Add(batch, now) }); err != nil {
			return err
		}
		if err := f.End(now); err != nil {
			return err
		}
		if note := f.StrayNote(); note != "" && !noted {
			notef("%s", note)
		}
		if !noted {
			noteZeroRows(def, s.Name, given, all, notef)
		}
		noted = true
		return f.CheckOrder(s.Name)
	}}
}

// appendZeroRows returns a table with the rows of t, followed by the rows of 0 that it lacks, and the number of the former. With
// series.sum, the sums and their rows of 0 take the place of the rows of t.
// The table is held in memory until the caller calls release, also after an error.
func (p *Prepared) appendZeroRows(ctx context.Context, t Set) (_ Set, given int64, release func(), err error) {
	var batches []arrow.RecordBatch
	release = func() { rows.ReleaseAll(batches) }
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
	if p.History != nil {
		history = func(visit func(arrow.RecordBatch) error) error { return p.History.Topic.Scan(ctx, visit) }
	}
	def := zerofill.DefinitionOf(p.job)
	zeros, strayNote, err := zerofill.ZerosOfTable(def, p.Tables, batches, history, time.Now().UnixMilli())
	if strayNote != "" {
		p.Report.AddNote("%s", strayNote)
	}
	var added int64
	for _, batch := range zeros {
		added += batch.NumRows()
	}
	if def.Sum && added > 0 {
		noteZeroRows(def, t.Name, given, added, p.Report.AddNote)
		rows.ReleaseAll(batches)
		batches, given, t.Schema = nil, added, zeros[0].Schema()
	} else {
		noteZeroRows(def, t.Name, given, given+added, p.Report.AddNote)
	}
	batches = append(batches, zeros...)
	t.Scan = func(_ context.Context, f Visitor) error {
		for _, batch := range batches {
			if err := f(batch); err != nil {
				return err
			}
		}
		return nil
	}
	return t, given, release, err
}

// noteZeroRows says how many rows the given ones have become, unless nothing has changed.
func noteZeroRows(def zerofill.Definition, name string, given, all int64, notef func(format string, args ...any)) {
	switch {
	case all == given:
	case def.Sum:
		notef("the %d rows of %s were summed to %d, one for each series and complete step (series.sum)", given, name, all)
	default:
		notef("%d rows of 0 were added for the steps in which a series has no row in %s (series.missing)", all-given, name)
	}
}
