package serving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// This file adds the columns that a version looks up in other topics to a request.

// versionLookups describes the look-ups of a version.
type versionLookups struct {
	all    []tidemill.Lookup
	tables *tables.Set // nil if the server has no tables, so that requests must send the columns
	// outputs and keys hold, for each look-up, the indices of its columns and of its keys in version.columns.
	outputs, keys [][]int
}

// openTables returns the tables that a version's requests need, or nil. The caller must close the Set.
func (s *Server) openTables(m *predict.Model) *tables.Set {
	if s.cfg.Lookups == nil || len(m.Lookups()) == 0 {
		return nil
	}
	return s.cfg.Lookups.Open(m.Lookups())
}

// loadTables is like openTables, and waits until the tables have been read to their ends. A table that is half read would give plausible
// and wrong answers.
func (s *Server) loadTables(ctx context.Context, m *predict.Model) (*tables.Set, error) {
	set := s.openTables(m)
	if set == nil {
		return nil, nil
	}
	for _, f := range set.Followers {
		if t, _ := f.Current(); t != nil {
			continue
		}
		if _, err := f.Sync(ctx); err != nil {
			set.Close()
			if errors.Is(err, tables.ErrTooLarge) || s.standalone {
				return nil, err
			}
			return nil, fmt.Errorf("%v: %w", err, tidemill.ErrUnavailable) // a missing topic does not mean that the version is missing
		}
	}
	return set, nil
}

// newVersionLookups returns the look-ups of a version whose columns are set, or nil if it has none.
func newVersionLookups(v *version, set *tables.Set) *versionLookups {
	j := &versionLookups{all: v.model.Lookups(), tables: set}
	if len(j.all) == 0 {
		return nil
	}
	for i := range j.all {
		l := &j.all[i]
		var outputs, keys []int
		for _, c := range l.Columns {
			outputs = append(outputs, v.columnIndex(c.Name))
		}
		for _, name := range l.By {
			keys = append(keys, v.columnIndex(name))
		}
		j.outputs, j.keys = append(j.outputs, outputs), append(j.keys, keys)
	}
	return j
}

// plan marks in needed the keys of the look-ups that a request needs, and returns the other look-ups. place is as in
// matchedInputs, and needed is indexed like it.
func (j *versionLookups) plan(place []int, needed []bool) (skip []bool) {
	skip = make([]bool, len(j.all))
	for i := range slices.Backward(j.all) {
		skip[i] = !slices.ContainsFunc(j.outputs[i], func(c int) bool { return place[c] == 0 && needed[c] })
		for _, c := range j.keys[i] {
			needed[c] = needed[c] || !skip[i]
		}
	}
	return skip
}

// errMissingJoinedColumns returns the error for a request that lacks columns which the server cannot look up.
func (v *version) errMissingJoinedColumns(place []int, needed []bool) error {
	var names []string
	for c, p := range place {
		if p == 0 && needed[c] && v.columns[c].joined && v.columns[c].role != roleKey {
			names = append(names, v.columns[c].name)
		}
	}
	return tidemill.Invalid("joined columns are missing: %s; an exported model holds no table",
		"give them as columns, or give the files of "+strings.Join(lookup.Topics(v.lookups.all), ", ")+" with --join, in Python with join=", jsonread.TruncateForMessage(strings.Join(names, ", ")))
}

// addJoinedColumns returns a request's rows with the joined columns that they lack, and with the nulls of the partial columns filled in.
// The caller releases both rows and the result.
func (v *version) addJoinedColumns(h *requestBuffers, rows arrow.RecordBatch, nulls *nullInputs, now time.Time) (arrow.RecordBatch, error) {
	if len(nulls.partial) == 0 {
		return v.lookUp(h, lookup.Events{Rows: rows, Now: now, Skip: nulls.skippedLookups}, nil)
	}
	rows.Retain()
	for i := range v.lookups.all { // one at a time, because a partial column may be the key of a later look-up
		l := v.lookups.all[i : i+1]
		own := slices.DeleteFunc(slices.Clone(nulls.partial), func(name string) bool { return lookup.Giving(l, name) == nil })
		skip := slices.Repeat([]bool{true}, len(v.lookups.all))
		skip[i] = nulls.skippedLookups[i]
		joined, err := addAndFillColumns(rows, own, func(in arrow.RecordBatch) (arrow.RecordBatch, error) {
			return v.lookUp(h, lookup.Events{Rows: in, Now: now, Skip: skip}, func(row int) bool { return bringsColumns(rows, row, l[0].Columns) })
		})
		rows.Release()
		if err != nil {
			return nil, err
		}
		rows = joined
	}
	return rows, nil
}

// lookUp joins events with the current tables. It fails if a table has dropped the history that a row needs. needsNone reports the rows
// that need no look-up, and may be nil.
func (v *version) lookUp(h *requestBuffers, e lookup.Events, needsNone func(row int) bool) (arrow.RecordBatch, error) {
	if h.joiner == nil {
		h.joiner = lookup.NewJoiner(v.lookups.all, v.model.Schema())
	}
	var few [4]*lookup.Table
	joined, gaps, err := h.joiner.Join(v.lookups.tables.AppendCurrent(few[:0]), e)
	for _, gap := range gaps {
		if needsNone == nil || !needsNone(gap.Row) {
			joined.Release()
			return nil, gap.Err()
		}
	}
	return joined, err
}

// bringsColumns reports whether a row has a value in each of the columns.
func bringsColumns(rows arrow.RecordBatch, row int, columns []tidemill.LookupColumn) bool {
	return !slices.ContainsFunc(columns, func(c tidemill.LookupColumn) bool {
		at := rows.Schema().FieldIndices(c.Name)
		return len(at) == 0 || rows.Column(at[0]).IsNull(row)
	})
}
