package feature

import (
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
)

// This file puts the columns that a job computes of each row before those that the topic has. Whoever makes inputs of rows does
// so through a Plan, so training, judging and serving compute the same.

// Extend returns the schema of a topic's rows with the columns that s computes of each, as far as they can be.
func Extend(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
	if schema == nil {
		return nil
	}
	return expr.Sound(s, schema).Schema(schema)
}

// expressions adds what is wrong with those of the job, and has the checker know the columns that they make.
func (c *checker) expressions() {
	c.broken = map[string]bool{}
	for _, p := range expr.Problems(c.s, c.schema) {
		c.problems = append(c.problems, Problem{Path: p.Path, What: p.What, Remedy: p.Remedy, Line: p.Line, Column: p.Column})
		if p.Name != "" {
			c.broken[p.Name] = true
		}
	}
	if c.schema != nil {
		c.made = expr.Sound(c.s, c.schema)
		c.schema = c.made.Schema(c.schema)
	}
}

// answers reports which column that the label is read from a made column reads.
func (c *checker) answers(column string) bool {
	reads, made := c.made.Reads(column)
	if !made {
		return false
	}
	_, too := c.made.Reads(c.s.Label.Column)
	return !too && slices.Contains(reads, c.s.Label.Column)
}

// excluded appends the rows that the job's condition leaves out.
func (w *Workspace) excluded(bad []BadRow, rows arrow.RecordBatch) []BadRow {
	out, err := w.maker.Excluded(rows)
	if err != nil {
		return bad // Labels reports it
	}
	for _, i := range out {
		bad = append(bad, BadRow{Row: i, Column: "where", Reason: "the condition is not true", Cause: tidemill.Excluded})
	}
	return bad
}

// Expressions returns what each column that s computes is made of, by the column's name.
func Expressions(s *tidemill.Spec) map[string]string {
	out := map[string]string{}
	for i := range s.Columns {
		if m := &s.Columns[i]; m.Expr != "" && out[m.Name] == "" {
			out[m.Name] = m.Expr
			if n, err := expr.Parse(m.Expr, s.Stream.Topic); err == nil {
				out[m.Name] = n.Meaning()
			}
		}
	}
	return out
}

// sources returns the topic's columns that the plan needs for one of its own.
func (p *Plan) sources(c *planColumn) []Column {
	names, made := p.made.Reads(c.Name)
	if !made {
		return []Column{c.Column}
	}
	var out []Column
	for _, name := range names {
		out = append(out, Column{Name: name, Type: p.topic.Field(findColumn(p.topic, name, 0)).Type})
	}
	return out
}

// Sources returns the topic's columns that a column of the job is made of: itself, unless the job computes it.
func (p *Plan) Sources(name string) []string {
	if names, made := p.made.Reads(name); made {
		return names
	}
	return []string{name}
}

// Computed returns the columns that the job computes of each row and a prediction reads, in the job's order.
func (p *Plan) Computed() []Column {
	var out []Column
	for _, name := range p.made.Names() {
		if at, ok := p.used[name]; ok && p.columns[at].feature {
			out = append(out, p.columns[at].Column)
		}
	}
	return out
}

// Compute returns one of them for rows. The caller releases it.
func (p *Plan) Compute(rows arrow.RecordBatch, name string) (arrow.Array, error) {
	w := p.borrow()
	defer p.pool.Put(w)
	return w.maker.One(rows, name)
}

// located joins problems to one error; each names its part of the spec.
func located(problems []Problem) error {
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

// Rows makes columns of the rows of a topic before there is a Plan: who chooses features looks at them.
type Rows struct {
	made  *expr.Columns
	maker *expr.Maker
}

// NewRows returns Rows for the columns of s that can be computed.
func NewRows(s *tidemill.Spec, schema *arrow.Schema) *Rows {
	made := expr.Sound(s, schema)
	return &Rows{made, made.NewMaker()}
}

// Of returns the rows that the job's condition is true for, with the columns. The caller releases them, and still owns rows.
func (r *Rows) Of(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	out, err := r.maker.Excluded(rows)
	if err != nil {
		return nil, err
	}
	bad := make([]BadRow, len(out))
	for i, row := range out {
		bad[i].Row = row
	}
	kept := Drop(rows, bad)
	defer kept.Release()
	columns, _, err := r.maker.Made(kept)
	if err != nil {
		return nil, err
	}
	return r.made.Join(kept, columns), nil
}

// Excluded returns the rows that the job's condition leaves out, rising. Check returns them too; columns that remember are made
// without them, as SQL filters before it looks at windows.
func (p *Plan) Excluded(rows arrow.RecordBatch) []BadRow {
	w := p.borrow()
	defer p.pool.Put(w)
	return w.excluded(nil, rows)
}

// NotNumbers counts by column the values that are missing in rows of the topic because what is computed is no number, or cannot be
// read. Rows that the job's condition leaves out are not looked at.
func (p *Plan) NotNumbers(rows arrow.RecordBatch) map[string]int {
	if len(p.made.Names()) == 0 {
		return nil
	}
	w := p.borrow()
	defer p.pool.Put(w)
	kept := Drop(rows, w.excluded(nil, rows))
	defer kept.Release()
	columns, none, err := w.maker.Made(kept)
	if err != nil {
		return nil // whoever trains the rows reports it
	}
	out := map[string]int{}
	for i, name := range p.made.Names() {
		columns[i].Release()
		if none[i] > 0 {
			out[name] = none[i]
		}
	}
	return out
}
