package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// ownNodes lists the folders whose tests may start a node without package launch.
var ownNodes = []string{
	"internal/node",      // tests the node itself
	"internal/cli/start", // tests the start command
	"deploy/check",       // a module of its own, which runs the shipped command lines in containers
}

// Tests and benchmarks start nodes only through internal/dev/launch, so that all of them wait for a node, and notice its
// end, in the same way. The scripts of cmd/tidemill test the start command itself; they are not Go code.
func TestNodesAreStartedByLaunch(t *testing.T) {
	fset, all := sources(t)
	for _, s := range all {
		if !s.test && !under(s.dir, "bench") || underAny(s.dir, ownNodes) {
			continue
		}
		for _, pos := range nodeStarts(s.file) {
			t.Errorf("%s:%d starts a node: use internal/dev/launch", s.name, fset.Position(pos).Line)
		}
	}
}

// nodeStarts returns the places at which a file refers to node.New or spells out a command line of `tidemill start`.
func nodeStarts(f *ast.File) []token.Pos {
	name := ""
	for _, i := range f.Imports {
		if i.Path.Value == `"`+module+`/internal/node"` {
			name = "node"
			if i.Name != nil {
				name = i.Name.Name
			}
		}
	}
	var found []token.Pos
	ast.Inspect(f, func(n ast.Node) bool {
		starts := false
		switch n := n.(type) {
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			starts = ok && x.Name == name && n.Sel.Name == "New"
		case *ast.CallExpr:
			starts = hasStartCommand(n.Args)
		case *ast.CompositeLit:
			starts = hasStartCommand(n.Elts)
		}
		if starts {
			found = append(found, n.Pos())
		}
		return true
	})
	return found
}

// hasStartCommand reports whether a list has the string "start" and, after it, a flag other than --help. A test cannot
// start a node without flags, because it needs its own directory and ports.
func hasStartCommand(list []ast.Expr) bool {
	var words []string
	for _, e := range list {
		if lit, ok := e.(*ast.BasicLit); ok {
			words = append(words, strings.Trim(lit.Value, "\"`"))
		}
	}
	i := slices.Index(words, "start")
	return i >= 0 && slices.ContainsFunc(words[i:], func(w string) bool { return strings.HasPrefix(w, "--") && w != "--help" })
}

func TestNodeStartsAreRecognized(t *testing.T) {
	for code, want := range map[string]int{
		`n.New(cfg)`:     1,
		`other.New(cfg)`: 0,
		`exec.Command(program, "start", "--json")`:   1,
		`run([]string{"start", dir, "--listen", a})`: 1,
		`run("start", "--help")`:                     0,
		`draw(t, "start")`:                           0,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", `package p; import n "`+module+`/internal/node"; var _ = `+code, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(nodeStarts(f)); got != want {
			t.Errorf("%s: %d starts, want %d", code, got, want)
		}
	}
}
