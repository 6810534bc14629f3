package tidemill

import "slices"

// GraphOutput is one named output of a graph that has several.
type GraphOutput struct {
	Name  string `json:"name"`
	Width int    `json:"width"` // number of values per row
	// OtherLoss is true if the output is trained for another loss than log loss or squared error.
	OtherLoss bool `json:"other_loss,omitempty"`
	// Ignores lists the features on which the output does not depend.
	Ignores []string `json:"ignores,omitempty"`
}

// GraphLoss describes a loss that only the job's graph can compute.
type GraphLoss struct {
	// Formula is equal for two graphs exactly if they give the same losses for some outputs.
	Formula string `json:"formula"`
	Width   int    `json:"width"` // number of the prediction's values
	// Likelihood is true if the loss is a negative log-likelihood, which is in nats and may be negative.
	Likelihood bool `json:"likelihood,omitempty"`
	// ComparesRows is true if a row's loss depends on other rows. It is then measured in blocks of TrainSpec.MinBatch rows.
	ComparesRows bool `json:"compares_rows,omitempty"`
}

// LossBlock returns the number of consecutive rows on which the job's loss is measured together.
func (s *Spec) LossBlock() int {
	if l := s.Architecture.GraphLoss; l != nil && l.ComparesRows {
		return max(1, s.Train.MinBatch)
	}
	return 1
}

// TargetColumns returns the columns of the features that only the job's loss reads.
func (s *Spec) TargetColumns() (columns []string) {
	for i := range s.Features {
		if f := &s.Features[i]; f.Target && !slices.Contains(columns, f.Column) {
			columns = append(columns, f.Column)
		}
	}
	return columns
}

// CrossEntropy holds the settings of a log loss that has the variations of Keras.
type CrossEntropy struct {
	ClassWeights []float64 `json:"class_weights,omitempty"` // factor for the loss of each class; empty if all are 1
	Gamma        float64   `json:"gamma,omitempty"`         // exponent of the focal loss; 0 for no focusing
	Smoothing    float64   `json:"smoothing,omitempty"`     // share of each label that is spread evenly over the classes
}

// OutputLabel describes the label for one additional output of a graph that has several outputs. This label is used only for training. The
// gate, which decides whether a version may serve, uses Spec.Label. A row may lack any of its labels.
type OutputLabel struct {
	// a further output of a [Keras model](docs/guide/keras.md#further-labels). A row may lack any label of such a job
	Name string `json:"name" yaml:"name"`
	// column of that output's label. Default: the output's name
	Column string `json:"column" yaml:"column"`
	// as in `label`. Default: the type that the graph learns
	Type     string   `json:"type,omitempty" yaml:"type"`
	Positive []string `json:"positive,omitempty" yaml:"positive"`
	Negative []string `json:"negative,omitempty" yaml:"negative"`
	AtLeast  *float64 `json:"at_least,omitempty" yaml:"at_least"`
	Classes  []string `json:"classes,omitempty" yaml:"classes"`
}

// Label converts l to a [LabelSpec]. Its field Missing is [MissingSkip], so rows without this label are skipped.
func (l *OutputLabel) Label() LabelSpec {
	return LabelSpec{
		Column: l.Column, Type: l.Type, Positive: l.Positive, Negative: l.Negative, AtLeast: l.AtLeast, Classes: l.Classes,
		Missing: MissingSkip,
	}
}

// OutputIndex returns the index of the named output in a.Outputs, or -1.
func (a *Architecture) OutputIndex(name string) int {
	return slices.IndexFunc(a.Outputs, func(o GraphOutput) bool { return o.Name == name })
}

// LabelColumns returns the columns of all labels of s. The first is that of s.Label, and the last are its TargetColumns.
func (s *Spec) LabelColumns() []string {
	columns := []string{s.Label.Column}
	for i := range s.MoreLabels {
		columns = append(columns, s.MoreLabels[i].Column)
	}
	return append(columns, s.TargetColumns()...)
}
