package pipe

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// This file implements QUALIFY, which filters the rows that a pipe has computed. Unlike WHERE, it can read predictions
// and windows, and it removes no row from a window.

// selectedForQualify returns the selected columns that QUALIFY can read. As in DuckDB, a column of the source hides a
// selected column of the same name. source is the schema at submit, so a column that the topic gains later hides none.
func (r *Record) selectedForQualify(selected, source *arrow.Schema) *arrow.Schema {
	return arrow.NewSchema(slices.DeleteFunc(selected.Fields(), func(f arrow.Field) bool {
		_, inSource := colname.Field(source, f.Name)
		return inSource && r.QualifyPrefersSource
	}), nil)
}

// qualifySchema returns the result of selectedForQualify, followed by the other columns of the source.
func qualifySchema(selected, source *arrow.Schema) *arrow.Schema {
	others := slices.DeleteFunc(source.Fields(), func(f arrow.Field) bool { return selected.HasField(f.Name) })
	return arrow.NewSchema(append(selected.Fields(), others...), nil)
}

// qualifySpec returns a partial job spec whose condition is the record's QUALIFY.
func (r *Record) qualifySpec() *tidemill.Spec {
	return &tidemill.Spec{Stream: r.Reads.Stream, Time: tidemill.TimeSpec{Zone: r.Reads.Time.Zone}, Where: r.Qualify, Former: r.Reads.Former}
}

// checkQualify checks the statement's QUALIFY against the selected columns, and records it.
func (s *submission) checkQualify(selected *arrow.Schema) error {
	s.rec.Qualify = s.stmt.Qualify
	if s.rec.Qualify == "" {
		return nil
	}
	s.rec.QualifyPrefersSource = true
	source := s.info.Schema
	if problems := expr.Problems(s.rec.qualifySpec(), qualifySchema(s.rec.selectedForQualify(selected, source), source)); len(problems) > 0 {
		return s.stmt.ErrorAt(sql.AtQualify, problems[0].What, problems[0].Remedy)
	}
	for _, name := range expr.ReferencedColumns(s.rec.Qualify) {
		read, inSource := colname.Field(source, name)
		hidden, isSelected := colname.Field(selected, name)
		isCopy := func(it Item) bool { return it.Name == hidden.Name && it.Column == read.Name }
		if inSource && isSelected && !slices.ContainsFunc(s.rec.Select, isCopy) {
			s.notes = append(s.notes, fmt.Sprintf("QUALIFY reads column %q of topic %s; to filter by the selected column, give it another name", read.Name, s.info.Name))
		}
	}
	return nil
}

// applyQualify removes from m the rows for which QUALIFY is not true. They were computed from the rows kept of source. The
// deletes of a copied table stay.
func (h *transformer) applyQualify(m *transformedBatch, source arrow.RecordBatch, kept []int, deletes func(row int) bool) error {
	selected := m.rows
	defer selected.Release()
	m.rows = nil
	few, err := rows.TakeByIndex(source, kept, nil)
	if err != nil {
		return err
	}
	defer few.Release()
	visible := h.q.rec.selectedForQualify(selected.Schema(), h.q.input)
	schema := qualifySchema(visible, few.Schema())
	columns := make([]arrow.Array, schema.NumFields())
	for i, f := range schema.Fields() {
		from := few
		if i < visible.NumFields() {
			from = selected
		}
		columns[i] = from.Column(from.Schema().FieldIndices(f.Name)[0])
	}
	all := array.NewRecordBatch(schema, columns, selected.NumRows())
	defer all.Release()
	out, err := h.qualify.Excluded(all)
	if err != nil {
		return err
	}
	out = slices.DeleteFunc(slices.Clone(out), func(i int) bool { return deletes(kept[i]) })

	var passed []int
	var offsets []int64
	for i, offset := range m.offsets {
		if len(out) > 0 && out[0] == i {
			out = out[1:]
			m.leftOut[tidemill.Excluded]++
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
