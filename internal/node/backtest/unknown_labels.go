package backtest

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/rowset"
)

// A row whose joined label is unknown counts in the windows of later rows. It has no rank, so no position or count of a backtest includes it.

// withoutUntimed returns the joined rows, except those for which the label join has found no time.
func withoutUntimed(joined *rowset.Prepared) rowset.Set {
	if joined.Verdicts == nil {
		return joined.Set
	}
	return joined.Map(joined.Schema, func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		verdicts, err := joined.Verdicts(batch)
		if err != nil {
			return nil, err
		}
		var untimed []feature.BadRow
		for row, v := range verdicts {
			if v == join.Untimed {
				untimed = append(untimed, feature.BadRow{Row: row})
			}
		}
		return feature.DropRows(batch, untimed), nil
	})
}

// judgedRows is consecutive rows of the history, with those whose label is unknown.
type judgedRows struct {
	rows     arrow.RecordBatch
	times    []int64
	verdicts []join.EventVerdict // nil if no label is unknown
}

func (j *judgedRows) isUnknown(row int) bool {
	return j.verdicts != nil && j.verdicts[row] != join.Write
}

// labelled returns the rows that have a rank, and their times.
func (j *judgedRows) labelled() (_ arrow.RecordBatch, times []int64) {
	var unknown []feature.BadRow
	for row, t := range j.times {
		if j.isUnknown(row) {
			unknown = append(unknown, feature.BadRow{Row: row})
		} else {
			times = append(times, t)
		}
	}
	return feature.DropRows(j.rows, unknown), times
}

// appendRanks appends the rank of each row, or -1 if it has none. next is the first rank.
func (j *judgedRows) appendRanks(ranks []int64, next int64) []int64 {
	for row := range j.times {
		if j.isUnknown(row) {
			ranks = append(ranks, -1)
		} else {
			ranks, next = append(ranks, next), next+1
		}
	}
	return ranks
}

// setAsideUnknown takes the ranks from the rows whose label is unknown. verdicts is nil without a label join.
func (h *pastRows) setAsideUnknown(ctx context.Context, verdicts func(arrow.RecordBatch) ([]join.EventVerdict, error)) error {
	if verdicts == nil {
		return nil
	}
	h.all, h.verdicts, h.Sorter = h.Sorter, verdicts, rowset.NewSorter()
	err := h.scanWithUnknown(ctx, h.all.Rows(), func(all judgedRows) error {
		if rec, times := all.labelled(); len(times) > 0 {
			return h.Add(rec, times)
		}
		return nil
	})
	if err != nil || h.Rows() == 0 {
		return err
	}
	return h.Flush()
}

// scanWithUnknown calls f with the rows up to the n-th that has a rank. f returns io.EOF to stop early.
func (h *pastRows) scanWithUnknown(ctx context.Context, n int64, f func(judgedRows) error) (err error) {
	for reader := cmp.Or(h.all, h.Sorter).Reader(); n > 0 && err == nil; {
		var j judgedRows
		if j.rows, j.times, err = reader.Next(); err == nil && h.all != nil {
			j.verdicts, err = h.verdicts(j.rows)
		}
		if err != nil {
			break
		}
		k := 0
		for ; k < len(j.times) && n > 0; k++ {
			if !j.isUnknown(k) {
				n--
			}
		}
		err = cmp.Or(ctx.Err(), f(judgedRows{j.rows.NewSlice(0, int64(k)), j.times[:k], j.verdicts[:min(k, len(j.verdicts))]}))
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Close deletes the temporary files.
func (h *pastRows) Close() {
	h.Sorter.Close()
	if h.all != nil {
		h.all.Close()
	}
}
