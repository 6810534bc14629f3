package lint

import (
	"go/ast"
	"slices"
	"testing"
)

// tableReaders lists the folders that read tables outside a running job.
var tableReaders = []string{"cmd", "internal/cli", "internal/node/backtest", "internal/quality/evaluator", "serving/modelfile"}

// preparingSteps lists the functions that start a step of rowset.Prepare, each with the files in tableReaders that may call it.
var preparingSteps = map[string][]string{
	"Pages": {
		"internal/quality/evaluator/window_backfill.go", // reads the topic's rows before a table
		"internal/cli/demo/ungated_predictor.go",        // follows a stream
	},
	"FollowerPages":     nil,
	"NewPagesWithLimit": nil,
	"NewJoiner":         nil,
	"WithLabels":        nil,
	"ZerosOfTable":      nil,
	"zerofill.New":      nil,
	"WithZeroRows":      {"internal/node/backtest/zero_rows.go"},     // all contenders share the rows of 0 of one of them
	"NewWindows":        {"internal/node/backtest/contender_run.go"}, // each contender has its own windows
}

// A command that assembled the joins, the rows of 0 and the windows itself would come to see other rows than the job and the other commands.
func TestTablesArePreparedInOnePlace(t *testing.T) {
	fset, all := sources(t)
	for _, s := range all {
		if s.test || !underAny(s.dir, tableReaders) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			callee, ok := call.Fun.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			names := []string{callee.Sel.Name}
			if owner, ok := callee.X.(*ast.Ident); ok {
				names = append(names, owner.Name+"."+callee.Sel.Name)
			}
			for _, name := range names {
				if allowed, isStep := preparingSteps[name]; isStep && !slices.Contains(allowed, s.name) {
					t.Errorf("%s:%d calls %s: get the rows of a table from rowset.Prepare", s.name, fset.Position(n.Pos()).Line, name)
				}
			}
			return true
		})
	}
}
