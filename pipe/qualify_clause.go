package pipe

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file implements QUALIFY, which filters the rows that a pipe has computed. Unlike WHERE, it can read predictions and
// windows, and it removes no row from a window.

// qualifySchema returns the columns that QUALIFY can read: the selected ones, and the other columns of the source.
func qualifySchema(selected, source *arrow.Schema) *arrow.Schema {
	others := slices.DeleteFunc(source.Fields(), func(f arrow.Field) bool { return selected.HasField(f.Name) })
	return arrow.NewSchema(append(selected.Fields(), others...), nil)
}

// qualifySpec returns a partial job spec whose condition is the record's QUALIFY.
func (r *Record) qualifySpec() *tidemill.Spec {
	return &tidemill.Spec{Stream: r.Reads.Stream, Time: tidemill.TimeSpec{Zone: r.Reads.Time.Zone}, Where: r.Qualify, Rules: r.Reads.Rules}
}

// checkQualify checks the statement's QUALIFY against the selected columns, and records it.
func (s *submission) checkQualify(selected *arrow.Schema) error {
	s.rec.Qualify = s.stmt.Qualify
	if s.rec.Qualify == "" {
		return nil
	}
	if problems := expr.Problems(s.rec.qualifySpec(), qualifySchema(selected, s.info.Schema)); len(problems) > 0 {
		return s.stmt.ErrorAt(sql.AtQualify, problems[0].What, problems[0].Remedy)
	}
	return nil
}

// applyQualify removes from m the rows for which QUALIFY is not true. They were computed from the rows kept of source.
func (h *transformer) applyQualify(m *transformedBatch, source arrow.RecordBatch, kept []int) error {
	selected := m.rows
	defer selected.Release()
	m.rows = nil
	few, err := rows.TakeByIndex(source, kept, nil)
	if err != nil {
		return err
	}
	defer few.Release()
	schema, columns := qualifySchema(selected.Schema(), few.Schema()), slices.Clone(selected.Columns())
	for _, f := range schema.Fields()[len(columns):] {
		columns = append(columns, few.Column(few.Schema().FieldIndices(f.Name)[0]))
	}
	all := array.NewRecordBatch(schema, columns, selected.NumRows())
	defer all.Release()
	out, err := h.qualify.Excluded(all)
	if err != nil {
		return err
	}

	var passed []int
	var offsets []int64
	for i, offset := range m.offsets {
		if len(out) > 0 && out[0] == i {
			out = out[1:]
			continue
		}
		passed, offsets = append(passed, i), append(offsets, offset)
	}
	m.offsets = offsets
	if len(passed) > 0 {
		m.rows, err = rows.TakeByIndex(selected, passed, nil)
	}
	return err
}
