package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// banned lists the calls that Go code in this repository must not make. Each entry lists the directories that are
// exempt, and states whether test files are exempt too.
var banned = []struct {
	pkg, name string // an empty name bans every function of the package
	dirs      []string
	tests     bool
	why       string
}{
	{"time", "Sleep", nil, false, "wait for a condition, a timer beside ctx.Done(), or testing/synctest"},
	{"os", "Exit", []string{"cmd", "internal/dev/testreport", "internal/dev/fuzz", "internal/dev/gatebench/rules", "internal/dev/sim/mutants", "internal/dev/sim/schedules", "internal/model/engines/tensorflow/setup", "internal/store/snapshot/cloudblob/servers", "internal/dev/cudacheck", "examples"}, true, "return an error; main alone ends the process"},
	// The object store has its own protocol of commits, the check for damage moves folders, and the other two move a directory or a compiler's
	// output into a cache.
	{"os", "Rename", []string{"internal/store/snapshot/fileblob", "internal/stream/source/nats/integrity", "internal/model/engines/tensorflow/setup", "internal/model/engines/cuda/cudatest"}, true, "replace a file with internal/system/atomicfile, which syncs it"},
	{"slog", "Default", nil, false, "loggers come in by constructor"},
	{"slog", "SetDefault", nil, false, "loggers come in by constructor"},
	{"log", "Print", nil, false, "loggers come in by constructor"},
	{"log", "Printf", nil, false, "loggers come in by constructor"},
	{"log", "Println", nil, false, "loggers come in by constructor"},
	{"log", "Fatal", nil, false, "return an error"},
	{"log", "Fatalf", nil, false, "return an error"},
	{"log", "Fatalln", nil, false, "return an error"},
	{"prometheus", "DefaultRegisterer", nil, false, "registries come in by constructor"},
	{"prometheus", "MustRegister", nil, false, "registries come in by constructor"},
	{"context", "TO" + "DO", nil, false, "take a context"},
	{"http", "DefaultServeMux", nil, false, "handlers are returned, and mounted by who listens"},
	{"http", "HandleFunc", nil, false, "handlers are returned, and mounted by who listens"},
}

func TestCodeAvoids(t *testing.T) {
	fset, all := sources(t)
	for _, s := range all {
		if generated(s.file) {
			continue
		}
		imported := map[string]bool{}
		for _, p := range s.imports {
			imported[p[strings.LastIndexByte(p, '/')+1:]] = true
		}
		place := func(n ast.Node) string {
			p := fset.Position(n.Pos())
			return filepath.ToSlash(filepath.Dir(s.name)) + "/" + filepath.Base(p.Filename) + p.String()[len(p.Filename):]
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil && n.Name.Name == "init" {
					t.Errorf("%s: func init: nothing happens before main asks for it", place(n))
				}
			case *ast.IfStmt:
				if hidesStatement(n) {
					t.Errorf("%s: the condition of this if does not use its first clause; give that statement its own line", place(n))
				}
			case *ast.GoStmt:
				if s.dir == "." {
					t.Errorf("%s: a goroutine in the vocabulary", place(n))
				}
			case *ast.SelectorExpr:
				x, ok := n.X.(*ast.Ident)
				if !ok || !imported[x.Name] {
					return true
				}
				for _, b := range banned {
					if b.pkg == x.Name && b.name == n.Sel.Name && !underAny(s.dir, b.dirs) && !(s.test && b.tests) {
						t.Errorf("%s: %s.%s: %s", place(n), b.pkg, b.name, b.why)
					}
				}
			}
			return true
		})
	}
}

// ownLoops lists the files that may open a reader of a partition and compare its position, each with its reason.
var ownLoops = map[string]string{
	"internal/stream/source/scan.go":              "implements source.Scan",
	"internal/stream/source/single_row_reader.go": "keeps one reader between requests for single rows",
	"internal/input/merged/span_fetcher.go":       "keeps one reader between requests for ranges",
	"internal/input/merged/sequencer.go":          "may have no end, and needs the reader's stamps",
	"internal/cli/tableload/append_to_topic.go":   "sizes each read to match a batch of the file that it compares",
	"worker/pipe/waiting_events.go":               "needs the reader's arrival times, and may read beyond its range",
	"worker/pipe/windowed_reader.go":              "wraps the reader of another topic",
	"internal/input/tables/joined_topic.go":       "wraps the reader of another topic",
}

// followers lists the files that may open a reader because they follow a partition that is still growing.
var followers = []string{"trainer/judge/internal/rows/follow_topic.go", "internal/input/tables/follower.go", "worker/pipe/lane.go", "worker/partition_reader.go"}

// A loop that reads until a reader's position passes an offset overshoots where offsets have gaps. source.Scan clips the
// last batch, so other code uses it. Tests and the drivers' conformance suite are exempt.
func TestRangesAreReadWithScan(t *testing.T) {
	fset, all := sources(t)
	opens := map[string]bool{}
	for _, s := range all {
		if s.test || s.dir == "internal/stream/source/sourcetest" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if callsMethod(n, "Reader", 3) {
				opens[s.name] = true
				if ownLoops[s.name] == "" && !slices.Contains(followers, s.name) {
					t.Errorf("%s:%d: opens a reader of a partition: use source.Scan", s.name, fset.Position(n.Pos()).Line)
				}
			}
			if comparesPosition(n) && ownLoops[s.name] == "" {
				t.Errorf("%s:%d: compares a reader's position with an offset: use source.Scan", s.name, fset.Position(n.Pos()).Line)
			}
			return true
		})
	}
	for _, name := range slices.AppendSeq(slices.Clone(followers), maps.Keys(ownLoops)) {
		if !opens[name] {
			t.Errorf("%s opens no reader: remove its exception", name)
		}
	}
}

// comparesPosition reports whether n compares the result of a method Position with anything but a literal.
func comparesPosition(n ast.Node) bool {
	e, ok := n.(*ast.BinaryExpr)
	if !ok || e.Op.Precedence() != token.LSS.Precedence() {
		return false
	}
	_, literal := e.Y.(*ast.BasicLit)
	return !literal && (callsMethod(e.X, "Position", 0) || callsMethod(e.Y, "Position", 0))
}

// callsMethod reports whether n calls a method with the given name and number of arguments.
func callsMethod(n ast.Node, name string, args int) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) != args {
		return false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	return ok && method.Sel.Name == name
}

func generated(f *ast.File) bool { return ast.IsGenerated(f) }

// Every package has a package comment.
func TestPackagesHaveDoc(t *testing.T) {
	_, all := sources(t)
	documented, packages := map[string]bool{}, map[string]bool{}
	for _, s := range all {
		if s.test || under(s.dir, "examples") && s.dir != "examples" {
			continue
		}
		packages[s.dir] = true
		if s.file.Doc != nil && strings.TrimSpace(s.file.Doc.Text()) != "" {
			documented[s.dir] = true
		}
	}
	for dir := range packages {
		if !documented[dir] {
			t.Errorf("package %s has no package comment; write doc.go", dir)
		}
	}
}

// hidesStatement reports whether an if has a first clause that sets nothing which its condition reads.
func hidesStatement(n *ast.IfStmt) bool {
	var results []ast.Expr
	switch s := n.Init.(type) {
	case nil:
		return false
	case *ast.AssignStmt:
		results = s.Lhs
	case *ast.IncDecStmt:
		results = []ast.Expr{s.X}
	}
	for node := range ast.Preorder(n.Cond) {
		read, ok := node.(ast.Expr)
		if ok && slices.ContainsFunc(results, func(r ast.Expr) bool { return types.ExprString(r) == types.ExprString(read) }) {
			return false
		}
	}
	return true
}

func TestHidesStatement(t *testing.T) {
	for clauses, want := range map[string]bool{
		"ok": false, "err := f(); err != nil": false, "s.n++; s.n > 3": false, "_, ok = m[k]; !ok": false,
		"s.reset(); s.n > 3": true, "s.out = nil; len(out) > 0": true, "x := f(); y > 0": true, "s.n++; s.m > 3": true,
	} {
		e, err := parser.ParseExpr("func() { if " + clauses + " {} }")
		if err != nil {
			t.Fatal(err)
		}
		if got := hidesStatement(e.(*ast.FuncLit).Body.List[0].(*ast.IfStmt)); got != want {
			t.Errorf("if %s: got %v", clauses, got)
		}
	}
}
