package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// inferIntegerIDs makes categories of the listed features that hold integer ids and have no transform. A warm start keeps a number that
// its origin has learned. Each gets a note.
func (j *inferredJob) inferIntegerIDs(ctx context.Context) error {
	doc, s := j.doc, j.doc.Spec
	if doc.Open() || !task.Label.In(s) || s.Architecture.Kind == tidemill.Graph {
		return nil
	}
	if _, err := doc.Columns(j.info.Schema); err != nil {
		return nil // compileSpec reports it, together with the other problems
	}
	reasons, err := j.forInference().IntegerIDs(ctx, slices.Concat(s.Stream.Lookups, j.offlineJoins))
	if err != nil {
		return err
	}
	number := "standardize" // the key that states that a feature is a number
	if s.Architecture.Kind == tidemill.Auto {
		number = "raw"
	}
	for i, why := range reasons {
		f := &s.Features[i]
		what := fmt.Sprintf("integer column %q %s", f.Column, why)
		switch {
		case why == "":
		case j.origin != nil && readsAsNumber(&j.origin.Spec, s, f):
			j.addUserNote(what + ", but stays a number, as in the job that this one starts from")
			if s.Architecture.Kind == tidemill.Auto { // so that the job's printed statement also has a number
				doc.Change(func(s *tidemill.Spec) { s.Features[i].Raw = true })
			}
		default:
			remedy := fmt.Sprintf("add %s: true to its feature", number)
			if doc.IsStatement {
				remedy = fmt.Sprintf("write WITH (features.%s.%s = TRUE)", expr.QuoteIdentifier(f.Name), number)
			}
			j.addUserNote(what + ", so it is used as a category; for a number, " + remedy)
			doc.Change(func(s *tidemill.Spec) { s.Features[i].Hash = &tidemill.HashSpec{} })
		}
	}
	return nil
}

// readsAsNumber reports whether the job was has the feature f of the job s, on the same values and as a number.
func readsAsNumber(was, s *tidemill.Spec, f *tidemill.FeatureSpec) bool {
	return sourceOfColumn(was, f.Column) == sourceOfColumn(s, f.Column) && slices.ContainsFunc(was.Features, func(o tidemill.FeatureSpec) bool {
		return o.Name == f.Name && o.Column == f.Column && o.Hash == nil && o.Vocabulary == nil
	})
}

// sourceOfColumn returns the expression of a computed column, or the quoted name of any other column.
func sourceOfColumn(s *tidemill.Spec, name string) string {
	if at := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name }); at >= 0 {
		return s.Columns[at].Expr
	}
	return expr.QuoteIdentifier(name)
}
