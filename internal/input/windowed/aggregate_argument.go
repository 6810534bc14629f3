package windowed

import (
	"errors"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// ParseArgument parses the argument of an aggregate if it is an expression, such as amount * rate. It returns nil for a
// plain column and for "*". An expression must contain a space or a parenthesis. A column with exactly that name takes
// precedence.
func ParseArgument(of, topic string, schema *arrow.Schema) *expr.Node {
	if !strings.ContainsAny(of, " (") || schema != nil && schema.HasField(of) {
		return nil
	}
	n, err := expr.Parse(of, topic)
	if err != nil || n.Op == expr.OpColumn {
		return nil
	}
	return n
}

// InputColumns returns the topic's columns that a windowed aggregate reads, apart from the time column.
func InputColumns(s *tidemill.Spec, m *tidemill.MemorySpec, schema *arrow.Schema) []string {
	names, topic := KeyColumns(s, m.By, schema), s.Stream.Topic
	for _, x := range m.Measures() {
		if n := ParseArgument(x.Of, topic, schema); n != nil {
			names = append(names, n.Columns()...)
		} else if x.Of != AllRows {
			names = append(names, x.Of)
		}
	}
	return names
}

// compileArgument compiles the argument expression of an aggregate, or returns its problem.
func compileArgument(n *expr.Node, path, text string, schema *arrow.Schema, s *tidemill.Spec) (*expr.Program, *feature.SpecProblem) {
	p, err := expr.Compile(n, schema, s.Former, s.Time.Zone)
	if e := (*expr.Error)(nil); errors.As(err, &e) {
		line, column := expr.LineAndColumn(text, e.At)
		return nil, &feature.SpecProblem{Path: path, What: e.What, Remedy: e.Remedy, Line: line, Column: column}
	} else if err != nil {
		return nil, &feature.SpecProblem{Path: path, What: err.Error()}
	}
	return p, nil
}

// argumentType returns the type of an aggregate's argument, or nil if the column is unknown or the expression is
// invalid. schema is nil while a job file is checked without its topic.
func argumentType(of, topic string, schema *arrow.Schema) arrow.DataType {
	if schema == nil {
		return nil
	}
	if n := ParseArgument(of, topic, schema); n != nil {
		if p, err := expr.Compile(n, schema, tidemill.Former{}, ""); err == nil { // no former meaning changes a type
			return p.Type.ArrowType()
		}
		return nil
	}
	if at := schema.FieldIndices(of); len(at) > 0 {
		return schema.Field(at[0]).Type
	}
	return nil
}

// IsAggregate reports whether s defines the named column as a windowed aggregate.
func IsAggregate(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name && m.Expr == "" })
}
