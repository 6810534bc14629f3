package graphfile

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file validates the outputs and labels of a manifest. An error names the fault, and the caller adds the remedy.

var outputNames = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

// checkOutputs validates the graph's main prediction, its other outputs, and the inputs that carry their labels.
func checkOutputs(m *Manifest) error {
	if err := checkOutput(m.Prediction, &m.Label); err != nil {
		return err
	}
	if (m.Prediction.Name != "") != (len(m.Outputs) > 0) {
		return fmt.Errorf("the prediction has the name %.100q, and there are %d further outputs", m.Prediction.Name, len(m.Outputs))
	}
	labelled := map[string]bool{"": true} // the names of the outputs that have a label; "" stands for the main prediction
	names := map[string]bool{}
	for _, o := range m.NamedOutputs() {
		if !outputNames.MatchString(o.Name) || names[o.Name] {
			return fmt.Errorf("the output name %.200q is invalid, or appears twice", o.Name)
		}
		names[o.Name] = true
	}
	for _, o := range m.Outputs {
		if err := checkOutput(o.Prediction, o.Label); err != nil {
			return fmt.Errorf("output %s: %w", o.Name, err)
		}
		if o.Label != nil {
			labelled[o.Name] = true
		}
	}
	return checkLabelInputs(m.Inputs, labelled)
}

// checkOutput checks that an output fits its label, which is nil if the output has none.
func checkOutput(p Prediction, l *LabelType) error {
	switch {
	case p.Width < 1 || p.Width > maxWidth:
		return fmt.Errorf("a prediction of width %d", p.Width)
	case p.Objective != nil && !p.Objective.fits(p):
		return fmt.Errorf("the objective does not fit a prediction of kind %.100q and width %d", p.Kind, p.Width)
	case l == nil && p.Kind != Value:
		return fmt.Errorf("a prediction of kind %.100q without a label", p.Kind)
	case l == nil:
	case !slices.Contains([]string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass}, l.Type):
		return fmt.Errorf("unknown label type %.100q", l.Type)
	case (l.Type == tidemill.Multiclass) != (l.Classes > 0) || l.Classes == 1 || l.Classes < 0:
		return fmt.Errorf("a %s label with %d classes", l.Type, l.Classes)
	case p.Kind == Classes && p.Width == l.Classes && l.Type == tidemill.Multiclass:
	case p.Kind == Probability && p.Width == 1 && l.Type == tidemill.Binary:
	case p.Kind == Value && p.Width == 1 && l.Type != tidemill.Multiclass:
	default:
		return fmt.Errorf("a prediction of kind %.100q and width %d does not fit a %s label", p.Kind, p.Width, l.Type)
	}
	return nil
}

// fits reports whether the settings of a cross-entropy suit an output. The job's own checks cover the other members.
func (o *Objective) fits(p Prediction) bool {
	c := o.CrossEntropy
	if c == nil {
		return true
	}
	hasWeights := len(c.ClassWeights) == 0 || (len(c.ClassWeights) == max(2, p.Width) && slices.Min(c.ClassWeights) >= 0)
	isLogLoss := (p.Kind == Probability && o.Loss == engine.LossLogistic) || (p.Kind == Classes && o.Loss == engine.LossSoftmax)
	return isLogLoss && hasWeights && c.Gamma >= 0 && c.Smoothing >= 0 && c.Smoothing <= 1
}

// checkLabelInputs checks that each labelled output has one graph input for its label. If there are several labels, each label also needs a
// mask input (kind Known), which marks the examples that have a value for that label.
func checkLabelInputs(inputs []Input, labelled map[string]bool) error {
	type inputRole struct{ inputKind, labelledOutputName string }
	counts := map[inputRole]int{}
	for i := range inputs {
		in := &inputs[i]
		if in.Name != "" && (!labelled[in.Name] || (in.Kind != Label && in.Kind != Known)) {
			return fmt.Errorf("input %.200q belongs to the label of %.200q, which does not exist", in.Tensor, in.Name)
		}
		counts[inputRole{in.Kind, in.Name}]++
	}
	for name := range labelled {
		if n := counts[inputRole{Label, name}]; n != 1 {
			return fmt.Errorf("there are %d inputs of kind %s", n, Label)
		}
		if n := counts[inputRole{Known, name}]; n > 1 || (n == 0 && len(labelled) > 1) {
			return fmt.Errorf("there are %d inputs of kind %s", n, Known)
		}
	}
	for _, kind := range []string{Weight, Keys} {
		if n := counts[inputRole{inputKind: kind}]; n > 1 {
			return fmt.Errorf("there are %d inputs of kind %s", n, kind)
		}
	}
	return nil
}

// NamedOutputs returns all outputs of a graph that has several, beginning with the prediction. Otherwise it returns nil.
func (m *Manifest) NamedOutputs() []tidemill.GraphOutput {
	if len(m.Outputs) == 0 {
		return nil
	}
	all := []tidemill.GraphOutput{{Name: m.Prediction.Name, Width: m.Prediction.Width}}
	for _, o := range m.Outputs {
		all = append(all, tidemill.GraphOutput{Name: o.Name, Width: o.Width, OtherLoss: o.Objective != nil})
	}
	return all
}
