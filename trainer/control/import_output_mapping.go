package control

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// This file matches the outputs of an imported file to the label. If the file is ambiguous, the user must set an
// option, or a note states the assumption.

// modelOutputExpr returns the expression for one output or class of the file.
func (c *pendingImport) modelOutputExpr(k int) string {
	class := strconv.Itoa(k)
	if k < len(c.file.Classes) {
		class = c.file.Classes[k]
	}
	return expr.FormatScoreCall(c.o.File, class, c.o.Columns)
}

// classNames returns the names of the file's n classes. Unnamed classes are numbered from 0.
func (c *pendingImport) classNames(n int) ([]string, error) {
	switch {
	case len(c.o.Classes) == n:
		return c.o.Classes, nil
	case len(c.o.Classes) > 0:
		return nil, importError(c.o, "name each class once, in the file's order", "--classes has %d names, and the file predicts %s", len(c.o.Classes), c.file.DescribeOutput())
	case len(c.file.Classes) == n:
		return c.file.Classes, nil
	}
	names := make([]string, n)
	for k := range names {
		names[k] = strconv.Itoa(k)
	}
	return names, nil
}

// outputExprs returns an expression for each output of the imported version, and sets c.outputs.
func (c *pendingImport) outputExprs() ([]string, error) {
	m, o, l := c.file, c.o, &c.spec.Label
	scales := []string{ScaleProbability, ScaleLogOdds}
	if l.Type == tidemill.Regression {
		scales = []string{ScaleValue, ScaleLog}
	}
	switch {
	case o.Scale != "" && !slices.Contains(scales, o.Scale):
		return nil, importError(o, "use "+strings.Join(scales, " or "), "the scale %q does not fit the label in column %s", o.Scale, l.Column)
	case o.Scale == ScaleLogOdds && m.Predicts != foreign.Number:
		return nil, importError(o, "leave --scale out", "it predicts %s", m.DescribeOutput())
	case l.Type == tidemill.Multiclass:
		return c.classScoreExprs()
	case l.Type != tidemill.Regression:
		score, err := c.binaryLogOddsExpr()
		return []string{score}, err
	case m.Predicts != foreign.Number:
		return nil, importError(o, "import a regressor", "it predicts %s, and column %s is a number", m.DescribeOutput(), l.Column)
	case m.Outputs > 1 && o.Positive == "":
		return nil, importError(o, "choose one by its position from 0, as in --positive 0", "it predicts %s", m.DescribeOutput())
	}
	score := expr.FormatScoreCall(o.File, o.Positive, o.Columns)
	k, _ := strconv.Atoi(o.Positive)
	c.outputs = []int{k}
	if o.Scale == ScaleLog {
		score = "EXP(" + score + ")"
	}
	if l.Offset != 0 { // a version predicts the difference from label.offset
		score = fmt.Sprintf("%s - (%.17e)", score, l.Offset)
	}
	return []string{score}, nil
}

const scaleRemedy = "specify their scale: --scale probability or --scale log-odds"

// outputsProbabilities reports whether the file's numeric outputs are probabilities. Otherwise they are log-odds.
func (c *pendingImport) outputsProbabilities() (bool, error) {
	switch {
	case c.o.Scale != "":
		return c.o.Scale == ScaleProbability, nil
	case c.file.Scale == foreign.UnknownScale:
		return false, importError(c.o, scaleRemedy, "column %s has classes, and the file does not specify the scale of its outputs", c.spec.Label.Column)
	case c.file.Scale == foreign.Logits:
		c.assumedLogits = true
		c.addUserNote("the network's outputs are assumed to be logits; --scale probability uses them unchanged")
	}
	return c.file.Scale == foreign.Probability, nil
}

// clampProbabilityExpr returns an expression that limits a probability, so that its logarithm and log-odds are finite.
func clampProbabilityExpr(score string) string {
	return fmt.Sprintf("(CASE WHEN %s < 6e-8 THEN 6e-8 WHEN %[1]s > 1 - 6e-8 THEN 1 - 6e-8 ELSE %[1]s END)", score)
}

// binaryLogOddsExpr returns an expression for the log-odds of the label's positive class.
func (c *pendingImport) binaryLogOddsExpr() (string, error) {
	m := c.file
	k, err := c.positiveClass()
	c.outputs = []int{k}
	if err != nil || m.Predicts != foreign.Number {
		return c.modelOutputExpr(k), err
	}
	probabilities, err := c.outputsProbabilities()
	score := c.modelOutputExpr(min(k, m.Outputs-1))
	switch {
	case probabilities:
		score = "-LN(1 / " + clampProbabilityExpr(score) + " - 1)"
	// The outputs are logits of a softmax. The margins of other classifiers are already log-odds.
	case m.Outputs > 1 && m.Scale == foreign.Logits:
		var others []string
		for j := range m.Outputs {
			if j != k {
				others = append(others, c.modelOutputExpr(j))
			}
		}
		if len(others) == 1 {
			score += " - " + others[0]
		} else {
			score += " - LN(EXP(" + strings.Join(others, ") + EXP(") + "))"
		}
	}
	if m.Outputs == 1 && k == 0 {
		score = "-(" + score + ")"
	}
	return score, err
}

// positiveClass returns the index of the file's class that corresponds to the positive label.
func (c *pendingImport) positiveClass() (int, error) {
	o, l := c.o, &c.spec.Label
	names, err := c.classNames(max(2, c.file.Outputs))
	if err != nil {
		return 0, err
	}
	if o.Positive != "" {
		if k := classIndex(names, o.Positive); k >= 0 {
			return k, nil
		}
		if k, err := strconv.Atoi(o.Positive); err == nil && len(c.file.Classes) == 0 && k >= 0 && k < len(names) {
			return k, nil
		}
		return 0, importError(o, "it has "+strings.Join(names, ", "), "the model has no class %q", o.Positive)
	}
	ask := importError(o, "say which one is the positive label: --positive "+names[0], "its classes are %s, and no label of column %s has one of these names", strings.Join(names, " and "), l.Column)
	if len(names) > 2 {
		return 0, ask
	}
	in := func(values []string, k int) bool { return classIndex(values, names[k]) >= 0 }
	numbered := sameClass(names[0], "0") && sameClass(names[1], "1")
	// If the labels are 1 and 2, the file's class "1" may mean the second label, so names cannot be trusted.
	byName := !numbered || !slices.ContainsFunc(slices.Concat(l.Positive, l.Negative), func(v string) bool { return classIndex(names, v) < 0 })
	for k := range 2 {
		if byName && (in(l.Positive, k) && !in(l.Positive, 1-k) || in(l.Negative, 1-k) && !in(l.Negative, k)) {
			if len(c.file.Classes) == 0 && len(o.Classes) == 0 {
				c.addUserNote("the file does not name its classes: its class %d is taken to mean %s = %s; --positive %d takes the other class", k, l.Column, evalmetrics.Positive(*l), 1-k)
			}
			return k, nil
		}
	}
	if _, number := parseNumericClassName(names[1]); !number {
		return 0, ask
	}
	// scikit-learn's classifiers number the labels in sorted order, while users who encode labels by hand give 1 to the
	// positive label.
	c.assumedPositive = len(l.Positive) > 0 && (len(l.Negative) == 0 || slices.Contains(l.Positive, sortedClasses(slices.Concat(l.Positive, l.Negative))[0]))
	c.addUserNote("the file has only class numbers: its class %s is taken to mean %s = %s; --positive %s takes the other class", names[1], l.Column, evalmetrics.Positive(*l), names[0])
	return 1, nil
}

// classScoreExprs returns one expression per class: the logarithm of its probability, or a network's logit. The softmax of
// either gives the probabilities.
func (c *pendingImport) classScoreExprs() (scores []string, err error) {
	m, o, l := c.file, c.o, &c.spec.Label
	switch {
	case max(m.Outputs, 2) != len(l.Classes) || m.Predicts == foreign.Number && m.Outputs == 1:
		return nil, importError(o, "import a model of these classes", "it predicts %s, and column %s has %d classes: %s", m.DescribeOutput(), l.Column, len(l.Classes), strings.Join(l.Classes, ", "))
	case o.Positive != "":
		return nil, importError(o, "leave --positive out", "column %s has several classes, and no positive one", l.Column)
	case m.OneVersusRest && !o.NoCheck:
		return nil, importError(o, "train with objective='multiclass', or accept normalized probabilities with --no-check", "its probabilities do not add up to 1, and those of a version do")
	}
	names, err := c.classNames(len(l.Classes))
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(l.Classes, func(class string) bool { return classIndex(names, class) < 0 }) {
		sorted := sortedClasses(l.Classes)
		for k, name := range names {
			if !sameClass(name, strconv.Itoa(k)) {
				return nil, importError(o, "name the label's values in the file's order with --classes", "its classes are %s, and those of column %s are %s", strings.Join(names, ", "), l.Column, strings.Join(sorted, ", "))
			}
		}
		names = sorted
		c.addUserNote("the file numbers its classes from 0: they are taken to mean the values of %s in sorted order, %s; --classes gives another order", l.Column, strings.Join(sorted, ", "))
	}
	probabilities := false
	if m.Predicts == foreign.Number {
		probabilities, err = c.outputsProbabilities()
	}
	for _, class := range l.Classes {
		k := classIndex(names, class)
		score := c.modelOutputExpr(k)
		if m.Predicts != foreign.Number { // convert the log-odds to a log-probability
			score = "-LN(1 + EXP(-" + score + "))"
		} else if probabilities {
			score = "LN(" + clampProbabilityExpr(score) + ")"
		}
		scores, c.outputs = append(scores, score), append(c.outputs, k)
	}
	return scores, err
}

// parseNumericClassName parses a class name that is a number or a boolean.
func parseNumericClassName(name string) (float64, bool) {
	if at := slices.Index([]string{"false", "true"}, strings.ToLower(name)); at >= 0 {
		return float64(at), true
	}
	v, err := strconv.ParseFloat(name, 64)
	return v, err == nil
}

// sameClass reports whether two names mean one class, as 1, 1.0 and True do.
func sameClass(a, b string) bool {
	a, b = strings.TrimSpace(a), strings.TrimSpace(b)
	x, aNumber := parseNumericClassName(a)
	y, bNumber := parseNumericClassName(b)
	return a == b || aNumber && bNumber && x == y
}

// classIndex returns the position of a class among names, or -1.
func classIndex(names []string, class string) int {
	if k := slices.Index(names, class); k >= 0 {
		return k
	}
	return slices.IndexFunc(names, func(name string) bool { return sameClass(name, class) })
}

// sortedClasses orders classes as scikit-learn numbers them: numbers by value, texts by their characters.
func sortedClasses(classes []string) []string {
	out, values := slices.Sorted(slices.Values(classes)), map[string]float64{}
	for _, c := range classes {
		v, err := strconv.ParseFloat(c, 64)
		if err != nil {
			return out
		}
		values[c] = v
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Compare(values[a], values[b]) })
	return out
}

func importError(o *Import, remedy, format string, args ...any) error {
	return &tidemill.InputError{Place: tidemill.Place{File: o.File}, What: fmt.Sprintf(format, args...), Remedy: remedy}
}
