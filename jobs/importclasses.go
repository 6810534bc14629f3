package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/evaluate"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/foreign"
)

// This file matches the classes of an imported file with the values of the label.

// scoresOf returns an expression for each output of the imported version, and a note where the match rests on an assumption.
func scoresOf(m *foreign.Model, o *Import, l *tidemill.LabelSpec) (scores []string, note string, err error) {
	switch l.Type {
	case tidemill.Multiclass:
		return classScores(m, o, l)
	case tidemill.Regression:
		if m.Predicts != foreign.Number {
			return nil, "", misfit(o, "import a regressor", "it predicts %s, and column %s is a number", m.Says(), l.Column)
		}
		if l.Offset != 0 { // a version computes differences from it
			return []string{fmt.Sprintf("%s - (%.17e)", expr.Score(o.File, o.Positive, o.Columns), l.Offset)}, "", nil
		}
	default:
		if note, err = positiveClass(m, o, l); err != nil {
			return nil, "", err
		}
	}
	return []string{expr.Score(o.File, o.Positive, o.Columns)}, note, nil
}

// positiveClass asks which of a file's two classes is the label's positive one, where their names do not say so.
func positiveClass(m *foreign.Model, o *Import, l *tidemill.LabelSpec) (note string, err error) {
	if m.Predicts != foreign.Binary || o.Positive != "" {
		return "", nil
	}
	if len(m.Classes) == 0 {
		return fmt.Sprintf("the file has no class names: its class 1 is taken for %s = %s; --positive 0 takes the other class", l.Column, evaluate.Positive(*l)), nil
	}
	for _, c := range m.Classes {
		_, notNumber := strconv.ParseFloat(c, 64)
		_, notBool := strconv.ParseBool(strings.ToLower(c))
		if notNumber == nil || notBool == nil || slices.Contains(l.Positive, c) || slices.Contains(l.Negative, c) {
			return "", nil
		}
	}
	return "", misfit(o, "say which one is the positive label: --positive "+m.Classes[0],
		"its classes are %s, and no label of column %s is called so", strings.Join(m.Classes, " and "), l.Column)
}

// classScores returns the logarithm of each class's probability, or the logits of a network: the softmax of either gives the probabilities.
func classScores(m *foreign.Model, o *Import, l *tidemill.LabelSpec) (scores []string, note string, err error) {
	if n := max(m.Outputs, 2); n != len(l.Classes) || m.Predicts == foreign.Number && m.Outputs == 1 {
		return nil, "", misfit(o, "import a model of these classes", "it predicts %s, and column %s has %d classes: %s", m.Says(), l.Column, len(l.Classes), strings.Join(l.Classes, ", "))
	}
	if o.Positive != "" {
		return nil, "", misfit(o, "leave --positive out", "column %s has several classes, and no positive one", l.Column)
	}
	sorted := sortedClasses(l.Classes)
	byName := len(m.Classes) > 0 && !slices.ContainsFunc(l.Classes, func(c string) bool { return !slices.Contains(m.Classes, c) })
	for _, class := range l.Classes {
		if !byName {
			class = strconv.Itoa(slices.Index(sorted, class))
			if len(m.Classes) > 0 && !slices.Contains(m.Classes, class) {
				return nil, "", misfit(o, "train it on the label's own values", "its classes are %s, and those of column %s are %s", strings.Join(m.Classes, ", "), l.Column, strings.Join(sorted, ", "))
			}
			note = fmt.Sprintf("the file numbers its classes from 0: they are taken for the values of %s in sorted order, %s", l.Column, strings.Join(sorted, ", "))
		}
		score := expr.Score(o.File, class, o.Columns)
		if m.Predicts != foreign.Number { // log-odds
			score = "-LN(1 + EXP(-" + score + "))"
		}
		scores = append(scores, score)
	}
	return scores, note, nil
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

func misfit(o *Import, remedy, format string, args ...any) error {
	return &tidemill.InputError{Place: tidemill.Place{File: o.File}, What: fmt.Sprintf(format, args...), Remedy: remedy}
}
