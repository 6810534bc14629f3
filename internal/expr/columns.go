package expr

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/zone"
)

// Problem is one thing wrong with the expressions of a job.
type Problem struct {
	Path         string // of the spec, such as columns[2].expr
	Line, Column int    // in the expression at Path, from 1; 0: the whole of it
	What, Remedy string
	Name         string // of the column that cannot be made because of it
}

// Columns are what a job computes of each row by itself: the columns with an expression, and whether the row counts.
type Columns struct {
	where *Program // nil: all rows do
	made  []made
	index map[string]int // of the first column of each name in made
	// shared has the rows that somebody computed last, where that takes long; nil: each Maker computes its own.
	shared *shared
}

type made struct {
	name string
	*Program
}

// add appends a column.
func (c *Columns) add(m made) {
	if c.index == nil {
		c.index = map[string]int{}
	}
	if _, twice := c.index[m.name]; !twice {
		c.index[m.name] = len(c.made)
	}
	c.made = append(c.made, m)
}

// MaxProblems is the number of problems after which a check of a job stops. Describing one can cost as much as reading the whole job.
const MaxProblems = 100

const maxName = 128 // bytes of a column's name

// Problems returns what is wrong with the expressions of s, up to about MaxProblems. Without a schema (nil) that is what the texts say
// by themselves.
func Problems(s *tidemill.Spec, schema *arrow.Schema) []Problem {
	_, problems := compile(s, schema, true)
	return problems
}

// Sound compiles the expressions of s that have no problem. It is nil where there are none.
func Sound(s *tidemill.Spec, schema *arrow.Schema) *Columns {
	c, _ := compile(s, schema, false)
	return c
}

// Of compiles the expressions of s for a topic's rows. It is nil where s has none.
func Of(s *tidemill.Spec, schema *arrow.Schema) (*Columns, error) {
	c, problems := compile(s, schema, true)
	if len(problems) == 0 {
		return c, nil
	}
	var errs []error
	for _, p := range problems {
		errs = append(errs, &tidemill.InputError{What: fmt.Sprintf("%s:%d:%d: %s", p.Path, p.Line, p.Column, p.What), Remedy: p.Remedy})
	}
	return nil, errors.Join(errs...)
}

// compile compiles the expressions of s. With report it describes their problems and stops after MaxProblems; without, it passes
// over all that have one.
func compile(s *tidemill.Spec, schema *arrow.Schema, report bool) (*Columns, []Problem) {
	var (
		c        Columns
		problems []Problem
	)
	add := func(path, remedy, what string, args ...any) {
		problems = append(problems, Problem{Path: path, What: fmt.Sprintf(what, args...), Remedy: remedy})
	}
	schema = given(s, schema)
	named := make(map[string]int, len(s.Columns)) // the first column of each name
	for i := range slices.Backward(s.Columns) {
		named[s.Columns[i].Name] = i
	}
	scored := filesOf(s)
	program := func(path, name, text string, f *files) *Program {
		n, err := Parse(text, s.Stream.Topic)
		var p *Program
		if err == nil && schema != nil {
			p, err = compileFor(n, schema, f, report)
		}
		if e := (*Error)(nil); report && errors.As(err, &e) {
			remedy := e.Remedy
			if n != nil && strings.HasPrefix(e.What, "there is no column") {
				names := n.Columns()
				if at := slices.IndexFunc(names, func(name string) bool { _, own := named[name]; return own }); at >= 0 {
					remedy = fmt.Sprintf("%s is made by this job: an expression reads the topic's own columns", names[at])
				}
			}
			line, column := Position(text, e.At)
			problems = append(problems, Problem{path, line, column, e.What, remedy, name})
		}
		return p
	}
	for i := range s.Columns {
		m := &s.Columns[i]
		if m.Expr == "" {
			continue
		}
		if report && len(problems) >= MaxProblems {
			break
		}
		path, first := fmt.Sprintf("columns[%d]", i), named[m.Name]
		switch {
		case m.Name == "":
			add(path, "add name: amount_log or the like", "the column has no name")
		case len(m.Name) > maxName || !utf8.ValidString(m.Name) || strings.ContainsFunc(m.Name, func(r rune) bool { return r < ' ' }):
			add(path+".name", fmt.Sprintf("use at most %d bytes of plain text", maxName), "invalid column name %q", m.Name)
		case first < i:
			add(path+".name", "give one of them another name", "column %q is there already, as columns[%d]", m.Name, first)
		}
		if len(m.Measures()) > 0 || len(m.By) > 0 || m.Within != 0 || m.Tile != 0 || m.Rows != 0 || m.N != 0 || m.MaxBytes != 0 {
			add(path+".expr", "keep one of them, and give the other a column of its own", "an expression knows its own row alone, and has no count, sum, mean, by, within or tile")
		}
		if p := program(path+".expr", m.Name, m.Expr, scored); p != nil {
			c.add(made{m.Name, p})
			if p.slow && c.shared == nil {
				c.shared = &shared{}
			}
		}
	}
	if s.Where != "" {
		if c.where = program("where", "", s.Where, nil); c.where != nil && c.where.Type != Boolean {
			add("where", "write a comparison, such as amount > 0", "the condition is %s", c.where.Type.words())
		}
	}
	if c.where == nil && len(c.made) == 0 {
		return nil, problems
	}
	return &c, problems
}

// given returns the topic's own columns: schema without what the job remembers.
func given(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
	if schema == nil {
		return nil
	}
	remembered := map[string]bool{}
	for i := range s.Columns {
		if m := &s.Columns[i]; m.Expr == "" && schema.HasField(m.Name) {
			remembered[m.Name] = true
		}
	}
	if len(remembered) == 0 {
		return schema
	}
	return arrow.NewSchema(slices.DeleteFunc(schema.Fields(), func(f arrow.Field) bool { return remembered[f.Name] }), nil)
}

// Schema returns that of rows with the columns: one that has the name of a topic's stands in its place.
func (c *Columns) Schema(schema *arrow.Schema) *arrow.Schema {
	if c == nil || len(c.made) == 0 {
		return schema
	}
	fields, added := schema.Fields(), map[string]int{}
	for _, m := range c.made {
		f := arrow.Field{Name: m.name, Type: m.Type.Arrow(), Nullable: true}
		if m.Type == Timestamp && m.kept != shown {
			f = zone.Moments(f)
		}
		if at := schema.FieldIndices(m.name); len(at) > 0 {
			fields[at[0]] = f
		} else if at, twice := added[m.name]; twice {
			fields[at] = f
		} else {
			added[m.name], fields = len(fields), append(fields, f)
		}
	}
	return arrow.NewSchema(fields, nil)
}

// Names returns the names of the columns.
func (c *Columns) Names() []string {
	if c == nil {
		return nil
	}
	var names []string
	for _, m := range c.made {
		names = append(names, m.name)
	}
	return names
}

// Reads returns the topic's columns that the named one is made of; made is false where the job does not make it.
func (c *Columns) Reads(name string) (columns []string, made bool) {
	if c == nil {
		return nil, false
	}
	if at, ok := c.index[name]; ok {
		return c.made[at].columns, true
	}
	return nil, false
}

// Needs returns an error where rows of a schema lack a column that the condition reads.
func (c *Columns) Needs(schema *arrow.Schema) error {
	if c == nil || c.where == nil {
		return nil
	}
	for _, name := range c.where.columns {
		if !schema.HasField(name) {
			return tidemill.Invalid("column %q is missing", "the job's condition reads it", name)
		}
	}
	return nil
}

// Maker makes columns for one goroutine.
type Maker struct {
	c     *Columns
	evals []*Evaluator // of the columns
	where *Evaluator
	dst   []int

	rows     arrow.RecordBatch // that view was made of
	view     *view
	from, to *arrow.Schema
	part     *Columns // that can be made of rows with the schema from
	places   []int    // in evals
}

// NewMaker returns a Maker of c, which may be nil.
func (c *Columns) NewMaker() *Maker {
	m := &Maker{c: c}
	if c != nil {
		registers := 0 // the columns share one allowance of memory
		for _, col := range c.made {
			registers += col.registers()
		}
		for _, col := range c.made {
			m.evals = append(m.evals, col.evaluator(blockRows(registers)))
		}
		if c.where != nil {
			m.where = c.where.NewEvaluator()
		}
	}
	return m
}

// Excluded returns the numbers of the rows that do not count, rising: the condition is false for them, or null. The slice is valid
// until the next call.
func (m *Maker) Excluded(rows arrow.RecordBatch) ([]int, error) {
	if m.where == nil {
		return nil, nil
	}
	var err error
	m.dst, err = m.where.untrue(m.dst[:0], rows)
	return m.dst, err
}

// Made computes the columns of rows, in the order of Names. none counts by column what is missing because it is not a number, or
// cannot be read.
func (m *Maker) Made(rows arrow.RecordBatch) (columns []arrow.Array, none []int, err error) {
	for i, e := range m.evals {
		col, odd, err := e.Column(rows)
		if err != nil {
			return nil, nil, fmt.Errorf("column %q: %w", m.c.made[i].name, err)
		}
		columns, none = append(columns, col), append(none, odd)
	}
	return columns, none, nil
}

// One computes the column of a name that the job makes.
func (m *Maker) One(rows arrow.RecordBatch, name string) (arrow.Array, error) {
	col, _, err := m.evals[m.c.index[name]].Column(rows)
	if err != nil {
		return nil, fmt.Errorf("column %q: %w", name, err)
	}
	return col, nil
}

// Join returns rows with the columns that Made returned for rows as they were read. The caller releases the result, and still owns
// rows and columns.
func (c *Columns) Join(rows arrow.RecordBatch, columns []arrow.Array) arrow.RecordBatch {
	if len(columns) == 0 {
		rows.Retain()
		return rows
	}
	schema := c.Schema(rows.Schema())
	return array.NewRecordBatch(schema, c.join(schema, rows, columns), rows.NumRows())
}

func (c *Columns) join(schema *arrow.Schema, rows arrow.RecordBatch, columns []arrow.Array) []arrow.Array {
	all := append(make([]arrow.Array, 0, schema.NumFields()), rows.Columns()...)[:schema.NumFields()]
	for i, m := range c.made {
		all[schema.FieldIndices(m.name)[0]] = columns[i]
	}
	return all
}

// View returns rows with the columns, for looking at alone: it holds none of them, and is valid as long as rows are, until the
// next call. A column that is made of one that the rows lack is not there: who predicts has no label. The same rows are not computed
// again, so nobody may write into their memory.
func (m *Maker) View(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if len(m.evals) == 0 {
		return rows, nil
	}
	if m.rows == rows {
		return m.view, nil
	}
	if v := m.c.shared.find(rows); v != nil {
		m.rows, m.view = rows, v
		return v, nil
	}
	if s := rows.Schema(); s != m.from {
		m.from, m.part, m.places = s, &Columns{}, nil
		for i, c := range m.c.made {
			if !slices.ContainsFunc(c.columns, func(name string) bool { return !s.HasField(name) }) {
				m.part.add(c)
				m.places = append(m.places, i)
			}
		}
		m.to = m.part.Schema(s)
	}
	columns := make([]arrow.Array, len(m.places))
	for i, place := range m.places {
		var err error
		if columns[i], _, err = m.evals[place].Column(rows); err != nil {
			return nil, fmt.Errorf("column %q: %w", m.c.made[place].name, err)
		}
	}
	m.rows, m.view = rows, &view{rows, m.to, m.part.join(m.to, rows, columns)}
	m.c.shared.keep(m.view)
	return m.view, nil
}

// view is rows with other columns.
type view struct {
	arrow.RecordBatch
	schema  *arrow.Schema
	columns []arrow.Array
}

func (v *view) Schema() *arrow.Schema    { return v.schema }
func (v *view) NumCols() int64           { return int64(len(v.columns)) }
func (v *view) Columns() []arrow.Array   { return v.columns }
func (v *view) Column(i int) arrow.Array { return v.columns[i] }
func (v *view) ColumnName(i int) string  { return v.schema.Field(i).Name }
