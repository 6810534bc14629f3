package lint

import (
	"go/ast"
	"go/token"
	"strconv"
	"strings"
	"testing"
)

// tidemill.Invalid formats its first argument, but not the remedy. A format verb in the remedy, or an extra argument,
// would be shown to users. go vet cannot check this, because the format is not directly followed by its arguments.
func TestRemediesAreNotFormatted(t *testing.T) {
	fset, all := sources(t)
	for _, s := range all {
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 || call.Ellipsis != token.NoPos {
				return true
			}
			name := ""
			switch f := call.Fun.(type) {
			case *ast.SelectorExpr:
				if x, ok := f.X.(*ast.Ident); ok && x.Name == "tidemill" {
					name = f.Sel.Name
				}
			case *ast.Ident:
				if s.dir == "." {
					name = f.Name
				}
			}
			if name != "Invalid" {
				return true
			}
			if what, ok := literal(call.Args[0]); ok && verbs(what) != len(call.Args)-2 {
				t.Errorf("%s: %q has %d verbs and %d arguments", fset.Position(call.Pos()), what, verbs(what), len(call.Args)-2)
			}
			if remedy, ok := literal(call.Args[1]); ok && verbs(remedy) > 0 {
				t.Errorf("%s: the remedy %q is shown as it is: format it with fmt.Sprintf", fset.Position(call.Pos()), remedy)
			}
			return true
		})
	}
}

func literal(e ast.Expr) (string, bool) {
	l, ok := e.(*ast.BasicLit)
	if !ok || l.Kind != token.STRING {
		return "", false
	}
	s, err := strconv.Unquote(l.Value)
	return s, err == nil
}

// verbs returns the number of arguments that a format needs: one for each verb, and one for each * in a verb.
func verbs(format string) int {
	n := 0
	for i := 0; i < len(format); i++ {
		if format[i] != '%' {
			continue
		}
		for i++; i < len(format) && strings.IndexByte("+-# 0123456789.*[]", format[i]) >= 0; i++ {
			if format[i] == '*' {
				n++
			}
		}
		if i < len(format) && (format[i] >= 'a' && format[i] <= 'z' || format[i] >= 'A' && format[i] <= 'Z') {
			n++
		}
	}
	return n
}
