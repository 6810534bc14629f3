package feature

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file has the features of a job with task.ValueCounts.

// maxKeyColumns is the largest number of columns in anomalies.by.
const maxKeyColumns = 8

// keyFeatures returns a category for each column of anomalies.by.
func keyFeatures(s *tidemill.Spec) (all []tidemill.FeatureSpec) {
	for _, name := range task.Key(s) {
		all = append(all, tidemill.FeatureSpec{Name: name + " (key)", Column: name, Hash: &tidemill.HashSpec{}})
	}
	return all
}

// NullID returns the id that the named field has for a missing value.
func NullID(field string) uint64 { return newCategoryEncoder(featureHashSeed(field)).null }

// TimePartID returns the id that the named field has for the n-th value of its part of a time.
func TimePartID(field string, n int) uint64 { return hashNumber(featureHashSeed(field), uint64(n)) }

// checkCountedFeatures checks the key and the features of a job without a label, and that no other job has steps.
func (c *specChecker) checkCountedFeatures() {
	s := c.s
	for i := range s.Features {
		f, at := &s.Features[i], fmt.Sprintf("features[%d].", i)
		switch {
		case !task.ValueCounts.In(s) && f.Steps != nil:
			c.addProblem(at+"steps", "leave it out", "steps has no meaning for a job with a label")
		case !task.ValueCounts.In(s):
		case f.MultiHot != nil:
			c.addProblem(at+"multi_hot", "leave the feature out, or use hash: {} for a text", "a job with anomalies cannot count lists or words")
		case f.Length != 0:
			c.addProblem(at+"length", "leave the feature out", "a job with anomalies cannot count vectors")
		}
	}
	if !task.ValueCounts.In(s) {
		return
	}
	by := task.Key(s)
	if len(by) > maxKeyColumns {
		c.addProblem("anomalies.by", fmt.Sprintf("name %d columns or fewer", maxKeyColumns), "a key of %d columns is too long", len(by))
		return
	}
	for i, name := range by {
		at := fmt.Sprintf("anomalies.by[%d]", i)
		cl, ok := c.columnTypeClass(at, name)
		switch {
		case slices.Contains(by[:i], name):
			c.addProblem(at, "name it once", "column %q is in the key twice", name)
		case ok && (cl == classList || cl == classVector || cl == classOther):
			c.addProblem(at, "name a column with one value in each row", "column %q is %s and cannot be a key", name, cl)
		}
	}
}
