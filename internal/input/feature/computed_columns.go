package feature

import (
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// This file adds a job's computed columns to the columns of its topic. All model inputs are made through a Plan, so
// training, evaluation and serving compute the same values.
//
// # Expressions
//
// Workers, the judge, replicas and tools all turn rows into inputs through a feature.Plan. The plan evaluates the job's expressions itself,
// so no caller can forget them.
//
//   - A non-finite result becomes null, which transforms impute, whereas an infinity would dead-letter the row.
//
// Rejected:
//   - Arrow's compute package. It adds 17 MB, and lacks CASE, COALESCE and the needed text and time functions.

// SchemaWithComputedColumns returns a topic's schema with the computed columns of s added. Columns with invalid expressions are omitted.
func SchemaWithComputedColumns(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
	if schema == nil {
		return nil
	}
	return expr.CompileSkippingInvalid(s, schema).Schema(schema)
}

// checkExpressions records the problems in the job's expressions, and adds the computed columns to the checker's schema.
func (c *specChecker) checkExpressions() {
	c.broken = map[string]bool{}
	for _, p := range expr.Problems(c.s, c.schema) {
		c.problems = append(c.problems, SpecProblem{Path: p.Path, What: p.What, Remedy: p.Remedy, Line: p.Line, Column: p.Column})
		if p.Name != "" {
			c.broken[p.Name] = true
		}
	}
	if c.schema != nil {
		c.computed = expr.CompileSkippingInvalid(c.s, c.schema)
		c.schema = c.computed.Schema(c.schema)
	}
}

// isComputedFromLabel reports whether column is computed from the column label. It returns false if the label is itself a
// computed column.
func (c *specChecker) isComputedFromLabel(column, label string) bool {
	reads, made := c.computed.Reads(column)
	if !made {
		return false
	}
	_, too := c.computed.Reads(label)
	return !too && slices.Contains(reads, label)
}

// appendExcludedRows appends to bad the rows that do not satisfy the job's condition.
func (w *Workspace) appendExcludedRows(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	return AppendExcludedRows(w.maker, bad, rows)
}

// AppendExcludedRows appends to bad the rows that do not satisfy the condition of m.
func AppendExcludedRows(m *expr.Maker, bad []BadRow, rows arrow.RecordBatch) []BadRow {
	out, err := m.Excluded(rows)
	if err != nil {
		return bad // the error is ignored here, because Plan.Labels reports it
	}
	for _, i := range out {
		bad = append(bad, BadRow{Row: i, Column: "where", Reason: "the condition is not true", Cause: tidemill.Excluded})
	}
	return bad
}

// ComputedColumnExprs returns the expression of each computed column of s, in canonical form and keyed by column name.
func ComputedColumnExprs(s *tidemill.Spec) map[string]string {
	out := map[string]string{}
	for i := range s.Columns {
		if m := &s.Columns[i]; m.Expr != "" && out[m.Name] == "" {
			out[m.Name] = m.Expr
			if n, err := expr.Parse(m.Expr, s.Stream.Topic); err == nil {
				out[m.Name] = n.CanonicalForm()
			}
		}
	}
	return out
}

// sourceColumns returns the topic's columns from which the plan column c is derived.
func (p *Plan) sourceColumns(c *planColumn) []Column {
	names, made := p.computed.Reads(c.Name)
	if !made {
		return []Column{c.Column}
	}
	var out []Column
	for _, name := range names {
		out = append(out, Column{Name: name, Type: p.topic.Field(findColumn(p.topic, name, 0)).Type})
	}
	return out
}

// Sources returns the topic's columns from which the named column is computed. For a column that is not computed, it
// returns that column.
func (p *Plan) Sources(name string) []string {
	if names, made := p.computed.Reads(name); made {
		return names
	}
	return []string{name}
}

// TrainingColumns returns the columns that training reads, directly or through the job's expressions. A name may occur twice.
func (p *Plan) TrainingColumns() []string {
	names := p.computed.Inputs()
	for i := range p.columns {
		names = append(names, p.Sources(p.columns[i].Name)...)
	}
	return names
}

// Computed returns the computed columns that a prediction reads, in the job's order.
func (p *Plan) Computed() []Column {
	var out []Column
	for _, name := range p.computed.Names() {
		if at, ok := p.used[name]; ok && p.columns[at].feature {
			out = append(out, p.columns[at].Column)
		}
	}
	return out
}

// Compute evaluates the named computed column for rows. The caller releases the result.
func (p *Plan) Compute(rows arrow.RecordBatch, name string) (arrow.Array, error) {
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	return w.maker.One(rows, name)
}

// joinProblems joins problems into one error, prefixing each with its path in the spec.
func joinProblems(problems []SpecProblem) error {
	errs := make([]error, len(problems))
	for i, p := range problems {
		where := p.Path
		if p.Line > 0 {
			where = fmt.Sprintf("%s:%d:%d", p.Path, p.Line, p.Column)
		}
		errs[i] = &tidemill.InputError{What: where + ": " + p.What, Remedy: p.Remedy}
	}
	return errors.Join(errs...)
}

// Rows evaluates a job's computed columns without a Plan. Feature inference uses it before a Plan can exist.
type Rows struct {
	computed *expr.Columns
	maker    *expr.Maker
}

// NewRows returns Rows for the columns of s that can be computed.
func NewRows(s *tidemill.Spec, schema *arrow.Schema) *Rows {
	made := expr.CompileSkippingInvalid(s, schema)
	return &Rows{made, made.NewMaker()}
}

// FilterAndCompute returns the rows that satisfy the job's condition, with the computed columns added. The caller releases the
// result, and still owns rows.
func (r *Rows) FilterAndCompute(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	out, err := r.maker.Excluded(rows)
	if err != nil {
		return nil, err
	}
	kept := dropRowsAt(rows, out)
	defer kept.Release()
	columns, _, err := r.maker.Made(kept)
	if err != nil {
		return nil, err
	}
	return r.computed.Join(kept, columns), nil
}

// Filter returns the rows that satisfy the job's condition. If the condition cannot be computed, it returns all rows, so that
// FilterAndCompute reports the error. The caller releases the result, and still owns rows.
func (r *Rows) Filter(rows arrow.RecordBatch) arrow.RecordBatch {
	out, err := r.maker.Excluded(rows)
	if err != nil {
		out = nil
	}
	return dropRowsAt(rows, out)
}

// dropRowsAt is like DropRows, for row indices in ascending order.
func dropRowsAt(rows arrow.RecordBatch, indices []int) arrow.RecordBatch {
	bad := make([]BadRow, len(indices))
	for i, row := range indices {
		bad[i].Row = row
	}
	return DropRows(rows, bad)
}

// Excluded returns the rows that do not satisfy the job's condition, in ascending order. Check returns them too.
func (p *Plan) Excluded(rows arrow.RecordBatch) []BadRow {
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	return w.appendExcludedRows(nil, rows)
}

// NotNumbers counts, per computed column, the values in rows that are missing because the result was not a number or
// the input could not be parsed. It ignores rows that do not satisfy the job's condition, and columns whose inputs rows lacks.
func (p *Plan) NotNumbers(rows arrow.RecordBatch) map[string]int {
	if len(p.computed.Names()) == 0 {
		return nil
	}
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	kept := DropRows(rows, w.appendExcludedRows(nil, rows))
	defer kept.Release()
	return w.maker.CountInvalid(kept)
}
