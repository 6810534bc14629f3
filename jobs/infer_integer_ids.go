package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// inferIntegerIDs decides how to read the listed features that hold integer ids and have no transform. A new statement reads them as
// categories. A job file, and a job whose predecessor read numbers, keep the numbers. Each gets a note.
func (j *pendingJob) inferIntegerIDs(ctx context.Context) error {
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
	was, err := j.previousSpec(ctx)
	if err != nil {
		return err
	}
	number := "standardize" // the key that states that a feature is a number
	if s.Architecture.Kind == tidemill.Auto {
		number = "raw"
	}
	for i, why := range reasons {
		f := &s.Features[i]
		what, name := fmt.Sprintf("integer column %q %s", f.Column, why), expr.QuoteIdentifier(f.Name)
		switch {
		case why == "":
			continue
		case !doc.IsStatement:
			j.addUserNote(fmt.Sprintf("%s, but is used as a number; add hash: {} to its feature for a category, or %s: true to confirm the number", what, number))
		case readsAsNumber(was, s, f):
			j.addUserNote(fmt.Sprintf("%s, but is still used as a number; for a category, write CAST(%s AS VARCHAR) AS %s", what, sourceOfColumn(s, f.Column), name))
		case hasLateLabelsByKey(s, f.Column):
			j.addUserNote(fmt.Sprintf("%s over late labels, and is used as a number; leave it out of the SELECT list, "+
				"or write CAST(%s AS VARCHAR) AS %s for a category, and compare them with tidemill backtest", what, sourceOfColumn(s, f.Column), name))
		default:
			j.addUserNote(fmt.Sprintf("%s, so it is used as a category; for a number, write WITH (features.%s.%s = TRUE)", what, name, number))
			doc.Change(func(s *tidemill.Spec) { s.Features[i].Hash = &tidemill.HashSpec{} })
			continue
		}
		if s.Architecture.Kind == tidemill.Auto { // so that the job's printed statement also has a number
			doc.Change(func(s *tidemill.Spec) { s.Features[i].Raw = true })
		}
	}
	return nil
}

// hasLateLabelsByKey reports whether a job classifies with a label delay, and has a window over the label by a key. As a category, that
// key would compete with the window, and can make the model worse (docs/guide/sql.md#integer-ids).
func hasLateLabelsByKey(s *tidemill.Spec, key string) bool {
	return !s.Label.Delay.IsZero() && s.Label.Type != tidemill.Regression && slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool {
		return slices.Contains(m.By, key) && windowed.DependsOnLabel(s, &m)
	})
}

// previousSpec returns the spec of the job that this one starts from, or else of the earlier job with its name. It is empty if there is neither.
func (j *pendingJob) previousSpec(ctx context.Context) (*tidemill.Spec, error) {
	if j.origin != nil {
		return &j.origin.Spec, nil
	}
	a, err := jobrecord.Read(ctx, j.svc.cfg.Records, j.doc.Spec.Model)
	if errors.Is(err, tidemill.ErrNotFound) {
		err = nil
	}
	return &a.Spec, err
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
