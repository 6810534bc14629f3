package pipe

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// This file drops repeated rows. A row is a repeat if a windowed count of its id is greater than 1.

// repeatReason is the reason under which dropped duplicates are counted in Record.LeftOut.
const repeatReason = tidemill.Repeated

// dedupWindowPlan returns the windowed count per id that detects duplicate rows, or nil if the pipe keeps duplicates.
func (r *Reads) dedupWindowPlan(topic *arrow.Schema) (*windowed.Plan, error) {
	if r.Dedup == nil {
		return nil, nil
	}
	return windowed.CompileDedupPlan(*r.equivalentJobSpec(), tidemill.DedupSpec(*r.Dedup), topic)
}

// checkDedupOptions validates the options that drop repeats, and adds them to the record.
func (s *submission) checkDedupOptions() error {
	if s.stmt.Dedup == "" {
		return nil
	}
	f, remedy := findColumn(s.info.Schema, s.stmt.Dedup)
	if remedy != "" {
		return s.stmt.ErrorAt(sql.AtDedup, fmt.Sprintf("topic %s has no column %q", s.info.Name, s.stmt.Dedup), remedy)
	}
	r := &s.rec.Reads
	if r.Time.Column == "" {
		return s.stmt.ErrorAt(sql.AtDedup, "repeats are detected within a window of event time, and the pipe has no time column", "add time.column = 'ts'")
	}
	r.Dedup = &Dedup{Column: f.Name, Within: s.stmt.DedupWithin, Exact: true}
	if _, err := r.dedupWindowPlan(s.info.Schema); err != nil {
		return s.stmt.ErrorAt(sql.AtDedup, err.Error(), "")
	}
	return nil
}

// excludeNoRows is a row filter for windowed aggregates (windowState.without) that excludes no row.
func excludeNoRows(arrow.RecordBatch) ([]int, error) { return nil, nil }

// findDuplicates counts the ids of the rows of b, and returns the indices of the duplicates in ascending order. m must use
// the plan that dedupWindowPlan returns.
func (m *windowState) findDuplicates(b tidemill.Batch) (repeats []int, err error) {
	columns, err := m.addAndCompute(b, nil)
	if err != nil {
		return nil, err
	}
	defer releaseArrays(columns)
	counts := columns[0].(*array.Int64)
	for i := range counts.Len() {
		if counts.IsValid(i) && counts.Value(i) > 1 {
			repeats = append(repeats, i)
		}
	}
	// Most ids occur only once, so expire old pages now instead of waiting for the table to fill up.
	if m.recent += int(b.Rows.NumRows()); m.recent >= chunkRows {
		m.pages.ExpireBefore(m.plan.Longest())
		m.recent = 0
	}
	return repeats, nil
}
