package evaluator

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// shuffledColumns returns the names under which the importance of a model's inputs is reported, and for each the other inputs that
// are shuffled with it. A column takes along the windows that read it. The windows within an expression are reported under its name.
func shuffledColumns(s *tidemill.Spec, schema *arrow.Schema, inputs []string) (names []string, derived map[string][]string) {
	names, derived = slices.Clone(inputs), map[string][]string{}
	for _, m := range windowed.Columns(s) {
		if m.Expr != "" || !slices.Contains(inputs, m.Name) {
			continue
		}
		for _, name := range windowed.InputColumns(s, &m, schema) {
			derived[name] = append(derived[name], m.Name)
		}
		owner := m.Name[:max(0, strings.LastIndex(m.Name, windowed.NameInfix))]
		if slices.ContainsFunc(s.Columns, func(c tidemill.MemorySpec) bool { return c.Name == owner }) {
			derived[owner] = append(derived[owner], m.Name)
			names = append(slices.DeleteFunc(names, func(name string) bool { return name == m.Name || name == owner }), owner)
		}
	}
	return names, derived
}
