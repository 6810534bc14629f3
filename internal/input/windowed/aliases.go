package windowed

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// NameInfix stands between the name of an expression and the number of a window that is part of it, as in unusual_window_1.
const NameInfix = "_window_"

// IndexOfAliased returns the index in s.Columns of the window whose alias m is, or -1. An alias is an expression that consists of
// one window. It lets the window have the name of a column of the topic (spec.Document.SeparateWindowNames).
func IndexOfAliased(s *tidemill.Spec, m *tidemill.MemorySpec) int {
	if !strings.Contains(m.Expr, NameInfix) {
		return -1
	}
	return slices.IndexFunc(s.Columns, func(w tidemill.MemorySpec) bool {
		return w.Expr == "" && strings.HasPrefix(w.Name, m.Name+NameInfix) && expr.QuoteIdentifier(w.Name) == m.Expr
	})
}

// IsAlias reports whether the named column of s is the alias of a window.
func IsAlias(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name && IndexOfAliased(s, &m) >= 0 })
}

// WithoutGainedColumns returns a topic's schema without the columns that it has gained under the name of a window of s. Compile would
// take them for the window's values. computes reports whether the job computes a window; one of an earlier release may read it instead.
func WithoutGainedColumns(s *tidemill.Spec, topic *arrow.Schema, computes func(window string) bool) *arrow.Schema {
	fields := slices.DeleteFunc(topic.Fields(), func(f arrow.Field) bool { return IsAggregate(s, f.Name) && computes(f.Name) })
	if len(fields) == topic.NumFields() {
		return topic
	}
	return arrow.NewSchema(fields, new(topic.Metadata()))
}
