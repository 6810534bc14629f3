package expr

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Problem is one error in the expressions of a job.
type Problem struct {
	Path         string // path in the spec, such as columns[2].expr
	Line, Column int    // position in the expression at Path, counting from 1; 0 for the whole expression
	What, Remedy string
	Name         string // name of the column that cannot be computed because of the problem
}

// Columns holds a job's compiled per-row expressions: its computed columns and its filter.
type Columns struct {
	where    *Program // the job's filter; nil if all rows are used
	computed []computedColumn
	index    map[string]int // for each name, the index of the first computed column that has it
	// shared caches the computed columns of recent batches for all of the job's Makers. It is set only if an expression
	// is slow; if it is nil, each Maker computes its own results.
	shared *columnCache
}

type computedColumn struct {
	name string
	*Program
}

// add appends a column.
func (c *Columns) add(m computedColumn) {
	if c.index == nil {
		c.index = map[string]int{}
	}
	if _, twice := c.index[m.name]; !twice {
		c.index[m.name] = len(c.computed)
	}
	c.computed = append(c.computed, m)
}

// MaxProblems is the number of problems after which the check of a job stops. Describing one problem can cost as much
// as reading the whole job.
const MaxProblems = 100

const maxName = 128 // maximum length of a column's name, in bytes

// Problems returns the problems in the expressions of s, up to about MaxProblems. If schema is nil, it skips the checks
// that need column types.
func Problems(s *tidemill.Spec, schema *arrow.Schema) []Problem {
	_, problems := compileSpecExpressions(s, schema, true)
	return problems
}

// CompileSkippingInvalid compiles the valid expressions of s and skips the others. It returns nil if none is valid.
func CompileSkippingInvalid(s *tidemill.Spec, schema *arrow.Schema) *Columns {
	c, _ := compileSpecExpressions(s, schema, false)
	return c
}

// CompileSpec compiles the expressions of s. schema holds the topic's columns, and the windowed aggregates that the expressions read. It
// returns nil if s has no expressions.
func CompileSpec(s *tidemill.Spec, schema *arrow.Schema) (*Columns, error) {
	c, problems := compileSpecExpressions(s, schema, true)
	if len(problems) == 0 {
		return c, nil
	}
	var errs []error
	for _, p := range problems {
		errs = append(errs, &tidemill.InputError{What: fmt.Sprintf("%s:%d:%d: %s", p.Path, p.Line, p.Column, p.What), Remedy: p.Remedy})
	}
	return nil, errors.Join(errs...)
}

// compileSpecExpressions compiles the expressions of s. If report is set, it describes their problems and stops after MaxProblems.
// Otherwise it skips invalid expressions.
func compileSpecExpressions(s *tidemill.Spec, schema *arrow.Schema, report bool) (*Columns, []Problem) {
	var (
		c        Columns
		problems []Problem
	)
	add := func(path, remedy, what string, args ...any) {
		problems = append(problems, Problem{Path: path, What: fmt.Sprintf(what, args...), Remedy: remedy})
	}
	topic := schemaWithoutAggregates(s, schema)
	if slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Expr != "" }) {
		schema = markPrecisionOfWindows(s, schema)
	}
	named := make(map[string]int, len(s.Columns)) // index of the first column with each name
	for i := range slices.Backward(s.Columns) {
		named[s.Columns[i].Name] = i
	}
	scored := modelFilesOf(s)
	beforeWindows := append(s.LabelColumns(), s.Time.Column, s.Weight, "") // "" stands for the filter
	program := func(path, name, text string, f *modelFiles) *Program {
		inputs := schema
		if slices.Contains(beforeWindows, name) {
			inputs = topic
		}
		n, err := Parse(text, s.Stream.Topic)
		var p *Program
		if err == nil && inputs != nil {
			if p = copyOfHistory(n, s, inputs); p == nil {
				p, err = compileWithFiles(n, inputs, s.Former, s.Time.Zone, f, report)
			}
		}
		if e := (*Error)(nil); report && errors.As(err, &e) {
			remedy := e.Remedy
			if n != nil && strings.HasPrefix(e.What, "there is no column") {
				remedy = cmp.Or(adviceForDerivedInput(s, named, n, inputs), remedy)
			}
			line, column := LineAndColumn(text, e.At)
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
			add(path, "add a name, such as name: amount_log", "the column has no name")
		case len(m.Name) > maxName || !utf8.ValidString(m.Name) || strings.ContainsFunc(m.Name, func(r rune) bool { return r < ' ' }):
			add(path+".name", fmt.Sprintf("use at most %d bytes of plain text", maxName), "invalid column name %q", m.Name)
		case first < i:
			add(path+".name", "give one of them another name", "column %q is already defined, as columns[%d]", m.Name, first)
		}
		if len(m.Measures()) > 0 || len(m.By) > 0 || m.Within != 0 || m.Tile != 0 || m.Period != 0 || m.Rows != 0 || m.N != 0 || m.MaxBytes != 0 || m.ExcludeCurrent {
			add(path+".expr", "keep one of them, and give the other a column of its own", "an expression cannot have count, sum, mean, by, within or tile, but it can read a column that has them")
		}
		if p := program(path+".expr", m.Name, m.Expr, scored); p != nil {
			c.add(computedColumn{m.Name, p})
			if p.slow && c.shared == nil {
				c.shared = &columnCache{}
			}
		}
	}
	if s.Where != "" {
		if c.where = program("where", "", s.Where, nil); c.where != nil && c.where.Type != Boolean {
			add("where", "write a comparison, such as amount > 0", "the condition is %s", c.where.Type.describe())
		}
	}
	if c.where == nil && len(c.computed) == 0 {
		return nil, problems
	}
	return &c, problems
}

// adviceForDerivedInput returns a remedy if n reads a column of the job that is not among its inputs, and otherwise "". named holds the
// index of each of the job's columns.
func adviceForDerivedInput(s *tidemill.Spec, named map[string]int, n *Node, inputs *arrow.Schema) string {
	for _, name := range n.Columns() {
		at, own := named[name]
		switch {
		case !own || inputs.HasField(name):
		case s.Columns[at].Expr != "":
			return fmt.Sprintf("%s is computed by this job: write (%s) in its place", name, s.Columns[at].Expr)
		default:
			return name + " is a window, which the label, the time, the weight and the condition cannot read; compute it in a pipe"
		}
	}
	return ""
}

// schemaWithoutAggregates returns schema without the job's windowed aggregates.
func schemaWithoutAggregates(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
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

// Schema returns schema with the computed columns added. A computed column replaces a column of the topic with the same
// name.
func (c *Columns) Schema(schema *arrow.Schema) *arrow.Schema {
	if c == nil || len(c.computed) == 0 {
		return schema
	}
	fields, added := schema.Fields(), map[string]int{}
	for _, m := range c.computed {
		f := arrow.Field{Name: m.name, Type: cmp.Or(m.list, m.Type.ArrowType()), Nullable: true}
		if m.Type == Timestamp && (m.timeKind.isInstant() || (m.timeKind == dateOnly && m.former.UTCDates)) {
			f = zone.MarkColumnAsInstants(f)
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

// Names returns the names of the computed columns.
func (c *Columns) Names() []string {
	if c == nil {
		return nil
	}
	var names []string
	for _, m := range c.computed {
		names = append(names, m.name)
	}
	return names
}

// Reads returns the topic's columns and the windowed aggregates from which the named column is computed. It also reports whether the job
// computes that column at all.
func (c *Columns) Reads(name string) (columns []string, made bool) {
	if c == nil {
		return nil, false
	}
	if at, ok := c.index[name]; ok {
		return c.computed[at].columns, true
	}
	return nil, false
}

// Inputs returns the topic's columns that the filter or any computed column reads. A name may occur twice.
func (c *Columns) Inputs() (names []string) {
	if c == nil {
		return nil
	}
	if c.where != nil {
		names = append(names, c.where.columns...)
	}
	for _, m := range c.computed {
		names = append(names, m.columns...)
	}
	return names
}

// Needs returns an error if schema lacks a column that the job's filter reads.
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

// Maker evaluates a job's computed columns and filter. It is not safe for concurrent use.
type Maker struct {
	c     *Columns
	evals []*Evaluator // one evaluator per computed column
	where *Evaluator
	dst   []int

	rows     arrow.RecordBatch // the batch for which the cached view was computed
	view     *recordBatchView
	from, to *arrow.Schema
	part     *Columns // the subset of the computed columns that can be computed from the cached batch schema, Maker.from
	places   []int    // for each column of Maker.part, the index of its evaluator
}

// NewMaker returns a Maker for c. c may be nil.
func (c *Columns) NewMaker() *Maker {
	m := &Maker{c: c}
	if c != nil {
		registers := 0 // all columns share one memory budget
		for _, col := range c.computed {
			registers += col.allocatedRegisterCount()
		}
		for _, col := range c.computed {
			m.evals = append(m.evals, col.newBlockEvaluator(rowsPerBlock(registers)))
		}
		if c.where != nil {
			m.where = c.where.NewEvaluator()
		}
	}
	return m
}

// Excluded returns the indexes of the rows for which the filter is false or null, in ascending order. The slice is
// valid until the next call.
func (m *Maker) Excluded(rows arrow.RecordBatch) ([]int, error) {
	if m.where == nil {
		return nil, nil
	}
	var err error
	m.dst, err = m.where.appendFalseOrNullRows(m.dst[:0], rows)
	return m.dst, err
}

// Made evaluates the computed columns for rows, in the order of Names. The second result counts, for each column, the
// values that are null because the result was invalid or the input could not be parsed.
func (m *Maker) Made(rows arrow.RecordBatch) (columns []arrow.Array, none []int, err error) {
	for i, e := range m.evals {
		col, odd, err := e.Column(rows)
		if err != nil {
			return nil, nil, fmt.Errorf("column %q: %w", m.c.computed[i].name, err)
		}
		columns, none = append(columns, col), append(none, odd)
	}
	return columns, none, nil
}

// CountInvalid returns the counts of Made that are not 0, by column. It omits the columns that cannot be computed from rows.
func (m *Maker) CountInvalid(rows arrow.RecordBatch) map[string]int {
	counts := map[string]int{}
	for i, e := range m.evals {
		col, invalid, err := e.Column(rows)
		if err != nil {
			continue
		}
		col.Release()
		if invalid > 0 {
			counts[m.c.computed[i].name] = invalid
		}
	}
	return counts
}

// One evaluates the named column, which must be one that the job computes.
func (m *Maker) One(rows arrow.RecordBatch, name string) (arrow.Array, error) {
	col, _, err := m.evals[m.c.index[name]].Column(rows)
	if err != nil {
		return nil, fmt.Errorf("column %q: %w", name, err)
	}
	return col, nil
}

// Join returns rows extended by columns, which Made must have returned for the same rows. The caller releases the
// result, and still owns rows and columns.
func (c *Columns) Join(rows arrow.RecordBatch, columns []arrow.Array) arrow.RecordBatch {
	if len(columns) == 0 {
		rows.Retain()
		return rows
	}
	schema := c.Schema(rows.Schema())
	return array.NewRecordBatch(schema, c.mergeWithRowColumns(schema, rows, columns), rows.NumRows())
}

func (c *Columns) mergeWithRowColumns(schema *arrow.Schema, rows arrow.RecordBatch, columns []arrow.Array) []arrow.Array {
	all := append(make([]arrow.Array, 0, schema.NumFields()), rows.Columns()...)[:schema.NumFields()]
	for i, m := range c.computed {
		all[schema.FieldIndices(m.name)[0]] = columns[i]
	}
	return all
}

// View returns a read-only view of rows with the computed columns added. The view retains nothing, and is valid as long
// as rows is, until the next call. A column is omitted if rows lacks one of its inputs, as a request lacks the label.
// Results are cached by batch, so the memory of rows must not be modified.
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
		for i, c := range m.c.computed {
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
			return nil, fmt.Errorf("column %q: %w", m.c.computed[place].name, err)
		}
	}
	m.rows, m.view = rows, &recordBatchView{rows, m.to, m.part.mergeWithRowColumns(m.to, rows, columns)}
	m.c.shared.store(m.view)
	return m.view, nil
}

// recordBatchView is a record batch with its schema and columns replaced.
type recordBatchView struct {
	arrow.RecordBatch
	schema  *arrow.Schema
	columns []arrow.Array
}

func (v *recordBatchView) Schema() *arrow.Schema    { return v.schema }
func (v *recordBatchView) NumCols() int64           { return int64(len(v.columns)) }
func (v *recordBatchView) Columns() []arrow.Array   { return v.columns }
func (v *recordBatchView) Column(i int) arrow.Array { return v.columns[i] }
func (v *recordBatchView) ColumnName(i int) string  { return v.schema.Field(i).Name }
