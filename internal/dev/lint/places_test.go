package lint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// places lists the kinds of extension that contributors are likely to add. For one existing example of each kind, it
// lists the files that mention the example, apart from model.go. A new extension of that kind has to change as many
// files. docs/ARCHITECTURE.md lists them too.
var places = []struct {
	what, name string // name is a field or a constant of the root package
	files      []string
}{
	{"optimizer", "RMSProp", []string{"ps/optim/adagrad_rmsprop_adam.go"}}, // a new optimizer also needs an entry in the list in rule.go
	{"transform of numbers", "Subtract", []string{
		"internal/input/feature/fixed_transforms.go",
		"internal/input/feature/number_transform.go", // this file defines the value that replaces a null
		"internal/input/feature/plan.go",             // this file computes a fingerprint that predates the list of steps
	}},
	{"key of a job", "Parallelism", []string{"internal/job/spec/train.go", "trainer/eligible_owners.go"}},
}

func TestAThingHasFewPlaces(t *testing.T) {
	fset, all := sources(t)
	for _, p := range places {
		found := map[string]bool{}
		for _, s := range all {
			if s.test || s.dir == "." || under(s.dir, "bench") || generated(s.file) {
				continue
			}
			ast.Inspect(s.file, func(n ast.Node) bool {
				if x, ok := n.(*ast.SelectorExpr); ok && x.Sel.Name == p.name {
					found[s.name] = true
					if !slices.Contains(p.files, s.name) {
						t.Errorf("%s:%d names the %s %s: who adds another would have to find this place too; ask the list of them instead",
							s.name, fset.Position(n.Pos()).Line, p.what, p.name)
					}
				}
				return true
			})
		}
		if len(found) < len(p.files) {
			t.Errorf("the %s %s is named in %d files, not in %s: mend the rule", p.what, p.name, len(found), strings.Join(p.files, ", "))
		}
	}
}
