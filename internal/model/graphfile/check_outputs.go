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
	if err := checkPrediction(m); err != nil {
		return err
	}
	if (m.Prediction.Name != "") != (len(m.Outputs) > 0) {
		return fmt.Errorf("the prediction has the name %.100q, and there are %d further outputs", m.Prediction.Name, len(m.Outputs))
	}
	labelled := map[string]bool{} // the names of the outputs that have a label; "" stands for the main prediction
	if m.Label.Type != "" {
		labelled[""] = true
	}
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

// checkPrediction checks that the prediction fits the label. With OwnLoss any values do, and the inputs of kind Given must fit the outputs.
func checkPrediction(m *Manifest) error {
	widths := map[string]int{"": m.Prediction.Width}
	for _, o := range m.Outputs {
		widths[o.Name] = o.Width
	}
	var given []string
	for i := range m.Inputs {
		if in := &m.Inputs[i]; in.Kind == Given {
			if widths[in.Name] != in.Shape[1] || slices.Contains(given, in.Name) {
				return fmt.Errorf("input %.200q does not fit output %.200q", in.Tensor, in.Name)
			}
			given = append(given, in.Name)
		}
	}
	switch hasFirst := len(given) > 0 && given[0] == ""; {
	case m.OwnLoss == nil && given == nil:
		return checkOutput(m.Prediction, &m.Label)
	case m.OwnLoss == nil || !hasFirst:
		return fmt.Errorf("own_loss needs inputs of kind %s, beginning with that of the prediction, and nothing else has them", Given)
	case m.Prediction.Kind == Value && m.Label.Type != "":
		if err := checkOutput(Prediction{Kind: Value, Width: m.Prediction.Width}, nil); err != nil {
			return err
		}
		return m.Label.check()
	case m.Label.Type == "":
		return checkOutput(m.Prediction, nil)
	}
	return checkOutput(m.Prediction, &m.Label)
}

// check checks a label's type and its number of classes.
func (l *LabelType) check() error {
	switch {
	case !slices.Contains([]string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass}, l.Type):
		return fmt.Errorf("unknown label type %.100q", l.Type)
	case (l.Type == tidemill.Multiclass) != (l.Classes > 0) || l.Classes == 1 || l.Classes < 0:
		return fmt.Errorf("a %s label with %d classes", l.Type, l.Classes)
	}
	return nil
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
	case l.check() != nil:
		return l.check()
	case p.Objective != nil && p.Objective.Loss == engine.LossOwn && p.Kind == Value:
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
		if isOfLabel := in.Kind == Label || in.Kind == Known; isOfLabel && !labelled[in.Name] || !isOfLabel && in.Kind != Given && in.Name != "" {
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
