package graphfile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// This file completes a job whose graph computes its own loss.

// useOwnLoss makes the graph's loss the job's, unless the job names a formula. Such a formula needs a prediction that fits the label.
func (f *File) useOwnLoss(s *tidemill.Spec) error {
	m, a := &f.Manifest, &s.Architecture
	a.GraphLoss = nil
	switch {
	case m.OwnLoss == nil && a.Loss == engine.LossOwn:
		return tidemill.Invalid("architecture.loss is own, and the job has a formula for the graph's loss", "leave the key out")
	case m.OwnLoss == nil:
	case cmp.Or(a.Loss, engine.LossOwn) == engine.LossOwn:
		a.Loss = engine.LossOwn
		a.GraphLoss = &tidemill.GraphLoss{
			Formula: m.OwnLoss.Formula, Width: m.Prediction.Width, Likelihood: m.OwnLoss.Likelihood, ComparesRows: m.ComparesRows,
		}
	case checkOutput(m.Prediction, &m.Label) != nil:
		return tidemill.Invalid("the loss %s cannot judge a prediction of %d values by the graph's targets", "leave architecture.loss out", a.Loss, m.Prediction.Width)
	}
	return nil
}

// moveLabelToTarget checks that the job names a label if the graph has one. If the graph reads LabelFeature instead, as it does for a
// label of several numbers, the label's column becomes that feature.
func (f *File) moveLabelToTarget(s *tidemill.Spec) error {
	column, hasLabel := s.Label.Column, f.Manifest.Label.Type != ""
	targets := f.targets()
	switch {
	case hasLabel && column == "":
		return tidemill.Invalid("the graph learns a label, and the job names none", "add label: {column: COLUMN}")
	case hasLabel || column == "":
		return nil
	case slices.Contains(targets, LabelFeature):
		if featureIndex(s, LabelFeature) < 0 {
			s.Features = append(s.Features, tidemill.FeatureSpec{Name: LabelFeature, Column: column})
		}
	case !slices.Contains(targets, column):
		return tidemill.Invalid("the job has the label %q, and the graph's loss reads %s", "leave label.column out",
			column, cmp.Or(strings.Join(targets, ", "), "only the model's inputs"))
	}
	if l := &s.Label; len(l.Positive)+len(l.Negative)+len(l.Classes) > 0 || l.AtLeast != nil {
		return tidemill.Invalid("the graph's loss takes the numbers of column %q as they are", "compute other values in a column of the job", column)
	}
	s.Label = tidemill.LabelSpec{Delay: s.Label.Delay}
	return nil
}

// targets returns the features that only the graph's own loss reads.
func (f *File) targets() []string {
	if f.Manifest.OwnLoss == nil {
		return nil
	}
	return f.featuresNotIn(f.readByOutput...)
}

// featuresNotIn returns the job's features that no input reads which one of the lists marks.
func (f *File) featuresNotIn(lists ...[]bool) (names []string) {
	var read []string
	for i := range f.Manifest.Inputs {
		in := &f.Manifest.Inputs[i]
		for _, number := range append(slices.Clone(in.Features), in.Feature) {
			name := featureOfNumber(number)
			if slices.ContainsFunc(lists, func(marked []bool) bool { return marked[i] }) {
				read = append(read, name)
			} else if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(read, name) })
}

// featureOfNumber returns the name of the feature that gives one of an input's numbers.
func featureOfNumber(name string) string {
	name = strings.TrimSuffix(name, feature.RestSuffix)
	if at := strings.LastIndexByte(name, '['); at > 0 && strings.HasSuffix(name, "]") {
		return name[:at]
	}
	return name
}

// HasOneConstant reports whether the constant baseline must give all outputs the same value. That is so if the loss reads no numbers. It
// then tells the outputs apart by their position, as with the scores of a chosen and another item, and separate constants would be perfect.
func (f *File) HasOneConstant() bool {
	for i := range f.Manifest.Inputs {
		if kind := f.Manifest.Inputs[i].Kind; f.readByOwnLoss[i] && (kind == Numbers || kind == Label) {
			return false
		}
	}
	return true
}
