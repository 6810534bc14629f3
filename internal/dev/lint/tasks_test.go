package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// taskHomes lists the folders that may know particular tasks: the table, and the tasks' own code. The benchmarks of one task
// name it too.
var taskHomes = []string{"internal/rules/task", "internal/tasks", "bench"}

// maxTaskTests is the number of places elsewhere that may test for a particular task.
const maxTaskTests = 15

// maxSingleTaskTests is the number of places elsewhere that may ask for a capability or a loss that only one task has.
const maxSingleTaskTests = 67

// Shared code asks the table of tasks for a capability, or calls the task's code through an interface. A test for one task
// would be wrong for the next task without a word. Comparisons of a label's type are the arithmetic of labels, and do not count.
func TestFewPlacesTestForATask(t *testing.T) {
	fset, all := sources(t)
	var places []string
	for _, s := range all {
		if s.test || generated(s.file) || underAny(s.dir, taskHomes) {
			continue
		}
		for _, at := range taskTests(s.file) {
			places = append(places, fmt.Sprintf("%s:%d", s.name, fset.Position(at).Line))
		}
	}
	t.Logf("%d places test for a task:\n%s", len(places), strings.Join(places, "\n"))
	if len(places) > maxTaskTests {
		t.Errorf("the limit is %d: ask internal/rules/task for a capability, or move the code under internal/tasks", maxTaskTests)
	}
}

// A capability that only one task has is that task under another name.
func TestFewPlacesAskForTheCapabilityOfOneTask(t *testing.T) {
	fset, all := sources(t)
	names := namesOfSingleTasks(all)
	if !slices.Contains(names, "task.Catalogue") || !slices.Contains(names, "task.OutcomeLogLoss") || slices.Contains(names, "task.Gate") {
		t.Fatalf("the table of tasks was misread: only one task has %v", names)
	}
	var places []string
	for _, s := range all {
		if s.test || generated(s.file) || underAny(s.dir, taskHomes) {
			continue
		}
		for n := range ast.Preorder(s.file) {
			if e, ok := n.(*ast.SelectorExpr); ok && slices.Contains(names, spelling(e)) {
				places = append(places, fmt.Sprintf("%s:%d: %s", s.name, fset.Position(e.Pos()).Line, spelling(e)))
			}
		}
	}
	t.Logf("%d places ask for what only one task has:\n%s", len(places), strings.Join(places, "\n"))
	if len(places) > maxSingleTaskTests {
		t.Errorf("the limit is %d: let the task supply a value, as task.Objective does, or move the code under internal/tasks", maxSingleTaskTests)
	}
}

// namesOfSingleTasks returns the capabilities and the losses that the table of tasks gives to exactly one task.
func namesOfSingleTasks(all []source) (names []string) {
	tasks := map[string]int{}
	for _, s := range all {
		if s.dir != "internal/rules/task" {
			continue
		}
		for n := range ast.Preorder(s.file) {
			var value ast.Expr
			weight := 1
			switch n := n.(type) {
			case *ast.KeyValueExpr:
				if key := spelling(n.Key); key == "has" || key == "loss" {
					value = n.Value
				}
			case *ast.ValueSpec:
				if n.Names[0].Name == "supervised" { // several tasks have these
					value, weight = n.Values[0], 2
				}
			}
			if value == nil {
				continue
			}
			for part := range ast.Preorder(value) {
				if name, ok := part.(*ast.Ident); ok {
					tasks["task."+name.Name] += weight
				}
			}
		}
	}
	for name, n := range tasks {
		if n == 1 {
			names = append(names, name)
		}
	}
	return names
}

func TestTaskTestsAreFound(t *testing.T) {
	for code, want := range map[string]int{
		`_ = !s.HasLabel() || s.Series.On()`:        2,
		`_ = s.Anomalies != nil`:                    1,
		`if l.Job.Anomalies {}`:                     1,
		`switch { case a && !j.Anomalies: }`:        1,
		`_ = task.Of(s) == task.Forecast`:           1,
		`switch kind { case progress.Anomalies: }`:  1,
		`_ = task.Of(s).Name == "forecast"`:         1,
		`_ = task.Gate.In(s) && s.Anomalies.By > 0`: 0,
		`_ = s.Label.Type == tidemill.Regression`:   0,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+code+"}", parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(taskTests(f)); got != want {
			t.Errorf("%s: found %d, want %d", code, got, want)
		}
	}
}

var (
	// taskQuestion matches the methods of a spec that tell its task.
	taskQuestion = regexp.MustCompile(`\.(HasLabel|Series\.On)$`)
	// taskMark matches the rows of the table, and the fields and constants that stand for one task.
	taskMark = regexp.MustCompile(`(^|\.)Anomalies$|^task\.(Classify|Regress|Forecast|Recommend)$`)
)

// taskTests returns the places that call a taskQuestion, or that have a taskMark or a task's name as a condition or an operand.
func taskTests(f *ast.File) (found []token.Pos) {
	for n := range ast.Preorder(f) {
		var operands []ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			if taskQuestion.MatchString(spelling(n.Fun)) {
				found = append(found, n.Pos())
			}
		case *ast.BinaryExpr:
			operands = []ast.Expr{n.X, n.Y}
		case *ast.UnaryExpr:
			if n.Op == token.NOT {
				operands = []ast.Expr{n.X}
			}
		case *ast.IfStmt:
			operands = []ast.Expr{n.Cond}
		case *ast.CaseClause:
			operands = n.List
		}
		for _, e := range operands {
			name, _ := literal(e)
			if taskMark.MatchString(spelling(e)) || name == "forecast" || name == "anomalies" {
				found = append(found, e.Pos())
			}
		}
	}
	return found
}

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
