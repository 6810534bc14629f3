package expr

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Program computes an expression. It is immutable and safe for concurrent use.
type Program struct {
	Type      Type
	timeKind  timestampKind
	precision precision
	inputs    []inputColumn
	steps     []instruction
	fixed     []func(v *vector, n int) // for each constant register, the function that fills it; nil for other registers
	result    int                      // index of the register that holds the result
	columns   []string
	node      *Node
	schema    *arrow.Schema
	files     *modelFiles
	former    tidemill.Former
	timeZone  string         // zone of local times; "" means UTC
	list      arrow.DataType // type of the history that the program copies; nil for all other programs
	slow      bool           // true if the program evaluates a model with SCORE, a pattern or a template
}

// recompileForWidenedInts recompiles the program for a schema in which some integer columns have been widened to floats. It returns nil
// if the types differ in any other way.
func (p *Program) recompileForWidenedInts(rows *arrow.Schema) *Program {
	fields := p.schema.Fields()
	for _, name := range p.columns {
		at := rows.FieldIndices(name)
		if len(at) == 0 {
			continue
		}
		i := p.schema.FieldIndices(name)[0]
		f := fields[i]
		was, _ := TypeOf(f.Type)
		if is, _ := TypeOf(rows.Field(at[0]).Type); was != is && !(was == BigInt && is == Double) {
			return nil
		}
		fields[i].Type = rows.Field(at[0]).Type
	}
	again, err := compileWithFiles(p.node, arrow.NewSchema(fields, nil), p.former, p.timeZone, p.files, false)
	if err != nil {
		return nil
	}
	return again
}

// copyOfHistory returns a program that copies a history of the job, if n names nothing else. Otherwise it returns nil. Expressions
// have no other operation on lists.
func copyOfHistory(n *Node, s *tidemill.Spec, schema *arrow.Schema) *Program {
	isHistory := func(m tidemill.MemorySpec) bool { return m.Name == n.Name && m.Recent != "" }
	if n.Op != OpColumn || !schema.HasField(n.Name) || !slices.ContainsFunc(s.Columns, isHistory) {
		return nil
	}
	return &Program{columns: []string{n.Name}, list: schema.Field(schema.FieldIndices(n.Name)[0]).Type}
}

// instruction computes one register from other registers.
type instruction func(e *Evaluator)

// inputColumn is a column that is loaded into a register.
type inputColumn struct {
	name string
	typ  Type
	reg  int
}

// Columns returns the names of the columns that the program reads.
func (p *Program) Columns() []string { return p.columns }

// Compile type-checks an expression against the columns of a topic. The error is an *Error. If a column name in n
// differs from the topic's only in case, Compile changes it to the topic's spelling. former and timeZone are those of the job or pipe.
func Compile(n *Node, schema *arrow.Schema, former tidemill.Former, timeZone string) (p *Program, err error) {
	return compileWithFiles(n, schema, former, timeZone, nil, true)
}

// compileWithFiles is like Compile, but lets SCORE use the model files in f. If f is nil, SCORE is not allowed. Unless
// suggest is set, the error for an unknown column has no remedy, which saves a search of the whole schema.
func compileWithFiles(n *Node, schema *arrow.Schema, former tidemill.Former, timeZone string, f *modelFiles, suggest bool) (p *Program, err error) {
	defer RecoverParseError(&err)
	b := programBuilder{schema: schema, files: f, suggest: suggest, p: &Program{node: n, schema: schema, files: f, former: former, timeZone: timeZone}}
	v := b.compile(n)
	if v.typ == Null {
		fail(n.At, "cast it: CAST(NULL AS DOUBLE)", "%s is always null", truncateForMessage(n.String()))
	}
	b.p.Type, b.p.timeKind, b.p.result = v.typ, v.timeKind, v.reg
	b.p.precision = precision{v.floatKind, v.places}
	for _, in := range b.p.inputs {
		b.p.columns = append(b.p.columns, in.name)
	}
	return b.p, nil
}
