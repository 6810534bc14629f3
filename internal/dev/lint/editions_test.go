package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// editionTable is the only package that may compare edition numbers.
const editionTable = "internal/rules/edition"

// Code asks the table of editions for a named capability. A comparison of numbers would hide the reason for a
// difference between editions, and an equality would silently stop holding for the next edition.
func TestEditionsAreComparedInOnePlace(t *testing.T) {
	fset, all := sources(t)
	var product []source
	for _, s := range all {
		if !s.test && !generated(s.file) && s.dir != editionTable {
			product = append(product, s)
		}
	}
	for _, m := range editionMisuses(product) {
		t.Errorf("%s: %s; ask %s for a named capability", fset.Position(m.at), m.what, editionTable)
	}
}

func TestEditionMisusesAreFound(t *testing.T) {
	const other = `package q; func Newest() int { return tidemill.RulesNow }; const Old = tidemill.RulesTrees
		func Ask(n int) bool { return n > 2 }; func (T) Set(n int) { _ = n == 3 }`
	for code, want := range map[string]int{
		`func f() { _ = s.Rules >= tidemill.RulesLanes }`:                                    1,
		`func f() { _ = 3 == j.doc.Spec.Rules }`:                                             1,
		`func f() { _ = n < tidemill.RulesNow }`:                                             1,
		`func f() { _ = int64((s.Rules)) != 0 }`:                                             1,
		`func f() { _ = cmp.Or(s.Rules, 4) > 2 }`:                                            1,
		`func f() { _ = s.Rules - 3 }`:                                                       1,
		`func f() { n := s.Rules; n -= 3 }`:                                                  1,
		`func f() { _, _ = min(s.Rules, 2), cmp.Compare(s.Rules, 2) }`:                       2,
		`func f() { _ = slices.Contains([]int{3, 4}, s.Rules) }`:                             1,
		`func f() { switch s.Rules { case 3: } }`:                                            1,
		`func f() { switch n { case tidemill.RulesTrees: } }`:                                1,
		`func f() { _ = hasTrees[s.Rules] }`:                                                 1,
		`func f() { for range s.Rules {} }`:                                                  1,
		`func f() { a, n := 1, s.Rules; m := n; _, _ = a > 2, m > 2 }`:                       1,
		`func f() { _ = n > old }; const old = tidemill.RulesTrees`:                          1,
		`func f() { _ = j.n() > 2 }; func (j J) n() int { return j.Rules }`:                  1,
		`func f() { n, _ := g(); _ = n > 2 }; func g() (int, error) { return s.Rules, nil }`: 1,
		`func f() { g(1, s.Rules) }; func g(a, n int) { _, _ = a > 2, n > 2 }`:               1,
		`func f() { m.knows[id] = s.Rules }; func g() { _ = m.knows[id] < 2 }`:               1,
		`func f() { _ = T{n: s.Rules} }; func g() { _ = t.n < 2 }`:                           1,
		`func f() { _, _ = q.Newest() > 2, n > q.Old }`:                                      2,
		`func f() { q.Ask(s.Rules); x.Set(s.Rules) }`:                                        2,
		`func f() { _ = n >= edition.Trees.Since() }`:                                        1,
		`func f() { _ = n >= int(edition.Trees) }`:                                           1,
		`func f() { _ = edition.Knows(s.Rules, 3) }`:                                         1,
		`func f() { _ = edition.Same(s.Rules, tidemill.RulesLanes) }`:                        1,
		`func f() { _ = edition.Capability(3).In(s.Rules) }`:                                 1,
		`func f() { _ = "write rules: 3, or leave it out" }`:                                 1,

		`func f() { _ = edition.Trees.In(s.Rules) != edition.Trees.In(t.Rules) }`:         0,
		`func f() { _ = edition.Knows(s.Rules, tidemill.RulesNow) }`:                      0,
		`func f() { s.Rules = tidemill.RulesNow; _ = len(fmt.Sprint(s.Rules)) > 1 }`:      0,
		`func f() { _ = "model: m\nrules: 3\n" }`:                                         0,
		`func f() { n := s.Rules; g(n) }; func h(n int, rules []Rule) { _ = rules[n+1] }`: 0,
	} {
		var files []source
		for dir, text := range map[string]string{"p": "package p; " + code, "q": other} {
			f, err := parser.ParseFile(token.NewFileSet(), dir+".go", text, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, source{dir: dir, file: f, imports: []string{module + "/q", module + "/" + editionTable}})
		}
		if got := editionMisuses(files); len(got) != want {
			t.Errorf("%s: found %v, want %d", code, got, want)
		}
	}
}

type misuse struct {
	at   token.Pos
	what string
}

// editionMisuses returns the places that compare an edition number, compute with it, or spell it out in a message.
//
// Edition numbers come from fields named Rules, the Rules constants and the capabilities. They are followed by name,
// without type checking, through variables, constants, fields, int parameters and results.
func editionMisuses(files []source) (found []misuse) {
	f := &editionFlow{holders: map[string]bool{}}
	for known := -1; known < len(f.holders); {
		known = len(f.holders)
		f.walk(files, f.follow)
	}
	f.walk(files, func(n ast.Node) {
		if what := f.misuse(n); what != "" {
			found = append(found, misuse{n.Pos(), what})
		}
	})
	return found
}

// editionFlow tracks the names that hold edition numbers.
type editionFlow struct {
	holders map[string]bool // keys are as the methods name and callee return them; an argument or a result adds a suffix

	dir      string            // folder of the file being walked
	packages map[string]string // folders of the module's packages that the file imports, by their names there
	fn       *ast.FuncDecl     // function being walked; nil at the top level
}

func (f *editionFlow) walk(files []source, visit func(ast.Node)) {
	for _, s := range files {
		f.dir, f.packages = s.dir, map[string]string{}
		for i, p := range s.imports {
			if dir, ok := local(p); ok {
				name := path.Base(p)
				if i < len(s.file.Imports) && s.file.Imports[i].Name != nil {
					name = s.file.Imports[i].Name.Name
				}
				f.packages[name] = dir
			}
		}
		for _, d := range s.file.Decls {
			f.fn, _ = d.(*ast.FuncDecl)
			for n := range ast.Preorder(d) {
				visit(n)
			}
		}
	}
}

// imported returns the folder of the package that e selects from, or "" if e selects from a value.
func (f *editionFlow) imported(e *ast.SelectorExpr) string {
	if x, ok := e.X.(*ast.Ident); ok {
		return f.packages[x.Name]
	}
	return ""
}

// member returns the key of a field or method. An exported name has one key in all packages.
func (f *editionFlow) member(name string) string {
	if ast.IsExported(name) {
		return "." + name
	}
	return f.dir + " ." + name
}

// name returns the key of the variable, constant or field that e denotes, or "". An element has its container's key.
func (f *editionFlow) name(e ast.Expr) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		if e.Name == "_" {
			return ""
		}
		if f.fn != nil && !f.holders[f.dir+" "+e.Name] {
			return fmt.Sprintf("%p %s", f.fn, e.Name)
		}
		return f.dir + " " + e.Name
	case *ast.SelectorExpr:
		if dir := f.imported(e); dir != "" {
			return dir + " " + e.Sel.Name
		}
		return f.member(e.Sel.Name)
	case *ast.IndexExpr:
		return f.name(e.X)
	case *ast.StarExpr:
		return f.name(e.X)
	}
	return ""
}

// callee returns the key of the function or method that is called.
func (f *editionFlow) callee(call *ast.CallExpr) string {
	if id, ok := call.Fun.(*ast.Ident); ok {
		return f.dir + " " + id.Name
	}
	return f.name(call.Fun)
}

// declared returns the key of the function being walked.
func (f *editionFlow) declared() string {
	if f.fn.Recv != nil {
		return f.member(f.fn.Name.Name)
	}
	return f.dir + " " + f.fn.Name.Name
}

func argument(function string, i int) string { return function + " argument " + strconv.Itoa(i) }
func result(function string, i int) string   { return function + " result " + strconv.Itoa(i) }

var (
	editionName = regexp.MustCompile(`^Rules([A-Z]\w*)?$`)
	// passesOn matches the conversions and functions that return one of their arguments.
	passesOn = regexp.MustCompile(`^(u?int\d*|float\d+|cmp\.Or)$`)
	// compares matches the functions of the standard library that compare their arguments.
	compares = regexp.MustCompile(`^(min|max|cmp\.(Compare|Less)|slices\.\w+|reflect\.DeepEqual)$`)
	// spelledOut matches an edition's number in a message. The key at the start of a line of a job file is allowed.
	spelledOut = regexp.MustCompile(`[^\n]\brules: \d`)
)

// spelling returns the source text of a name or a qualified name, or "".
func spelling(e ast.Expr) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return spelling(e.X) + "." + e.Sel.Name
	}
	return ""
}

// holds reports whether the value of e is an edition number.
func (f *editionFlow) holds(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		if editionName.MatchString(e.Name) {
			return true
		}
	case *ast.SelectorExpr:
		if editionName.MatchString(e.Sel.Name) || f.imported(e) == editionTable {
			return true
		}
	case *ast.UnaryExpr:
		return f.holds(e.X)
	case *ast.CallExpr:
		if method, ok := e.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Since" && f.holds(method.X) {
			return true
		}
		return f.holders[result(f.callee(e), 0)] || passesOn.MatchString(spelling(e.Fun)) && slices.ContainsFunc(e.Args, f.holds)
	}
	return f.holders[f.name(e)]
}

func (f *editionFlow) mark(key string, holds bool) {
	if holds && key != "" && key[0] != ' ' {
		f.holders[key] = true
	}
}

// assign marks the i-th target of an assignment if it receives an edition number.
func (f *editionFlow) assign(target ast.Expr, i int, values []ast.Expr) {
	if i < len(values) {
		f.mark(f.name(target), f.holds(values[i]))
	} else if len(values) == 1 {
		call, ok := values[0].(*ast.CallExpr)
		f.mark(f.name(target), ok && f.holders[result(f.callee(call), i)])
	}
}

// follow marks the names to which n passes an edition number.
func (f *editionFlow) follow(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			f.assign(target, i, n.Rhs)
		}
	case *ast.ValueSpec:
		for i, target := range n.Names {
			f.assign(target, i, n.Values)
		}
	case *ast.KeyValueExpr:
		if field, ok := n.Key.(*ast.Ident); ok {
			f.mark(f.member(field.Name), f.holds(n.Value))
		}
	case *ast.ReturnStmt:
		for i, e := range n.Results {
			if f.fn != nil {
				f.mark(result(f.declared(), i), f.holds(e))
			}
		}
	case *ast.CallExpr:
		for i, e := range n.Args {
			if f.holds(e) {
				f.mark(argument(f.callee(n), i), true)
			}
		}
	case *ast.FuncDecl:
		i := 0
		for _, group := range n.Type.Params.List {
			for _, p := range group.Names {
				f.mark(f.name(p), spelling(group.Type) == "int" && f.holders[argument(f.declared(), i)])
				i++
			}
		}
	}
}

// misuse describes how n misuses an edition number, or returns "".
func (f *editionFlow) misuse(n ast.Node) string {
	var operands []ast.Expr
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if spelling(n.Y) != "nil" {
			operands = []ast.Expr{n.X, n.Y}
		}
	case *ast.AssignStmt:
		if n.Tok != token.ASSIGN && n.Tok != token.DEFINE {
			operands = slices.Concat(n.Lhs, n.Rhs)
		}
	case *ast.IncDecStmt:
		operands = []ast.Expr{n.X}
	case *ast.SwitchStmt:
		operands = []ast.Expr{n.Tag}
	case *ast.CaseClause:
		operands = n.List
	case *ast.IndexExpr:
		operands = []ast.Expr{n.Index}
	case *ast.RangeStmt:
		operands = []ast.Expr{n.X}
	case *ast.CallExpr:
		if compares.MatchString(spelling(n.Fun)) {
			operands = n.Args
		}
		if strings.HasPrefix(f.callee(n), editionTable+" ") && slices.ContainsFunc(n.Args, fixedEdition) {
			return "a fixed edition is passed to " + spelling(n.Fun)
		}
	case *ast.BasicLit:
		if text, ok := literal(n); ok && spelledOut.MatchString(text) {
			return "a message spells out an edition's number"
		}
	}
	if slices.ContainsFunc(operands, f.holds) {
		return "an edition's number is compared or computed with"
	}
	return ""
}

// fixedEdition reports whether e is a literal or the constant of a particular edition.
func fixedEdition(e ast.Expr) bool {
	_, isLiteral := ast.Unparen(e).(*ast.BasicLit)
	name := strings.TrimPrefix(path.Ext("."+spelling(e)), ".")
	return isLiteral || editionName.MatchString(name) && name != "Rules" && name != "RulesNow"
}
