package feature

import (
	"cmp"
	"fmt"

	"github.com/tidemill/tidemill"
)

// checkLabel validates the label that the job file has at path.
func (c *specChecker) checkLabel(path string, l *tidemill.LabelSpec) {
	var cl columnTypeClass
	ok := false
	if l.Column == "" {
		c.addProblem(path+".column", "name the column to predict, or write anomalies: {} to find unusual rows without a label", "the label has no column")
	} else {
		cl, ok = c.columnTypeClass(path+".column", l.Column)
	}
	if ok && (cl == classList || cl == classVector || cl == classOther || cl == classTime) {
		remedy := ""
		if c.s.Architecture.Kind == tidemill.Graph && cl != classTime {
			remedy = "export the model with some labels of several numbers as targets="
		}
		c.addProblem(path+".column", remedy, "column %q is %s and cannot be a label", l.Column, cl)
		ok = false
	}
	ok = ok && cl != classUnknown
	if l.Missing != "" && l.Missing != tidemill.MissingSkip {
		c.addProblem(path+".missing", "write skip, or leave it out", "unknown choice %q for rows without a label", l.Missing)
	}
	kind := l.Type
	if kind == "" {
		kind = tidemill.Binary
	}
	if kind != tidemill.Binary {
		for _, k := range []struct {
			key string
			set bool
		}{{"positive", len(l.Positive) > 0}, {"negative", len(l.Negative) > 0}, {"at_least", l.AtLeast != nil}} {
			if k.set {
				c.addProblem(path+"."+k.key, "leave it out, or set type: binary", "%s has no meaning for a %s label", k.key, kind)
			}
		}
	}
	if kind != tidemill.Multiclass && len(l.Classes) > 0 {
		c.addProblem(path+".classes", "leave it out, or set type: multiclass", "classes has no meaning for a %s label", kind)
	}
	if kind != tidemill.Regression && l.Offset != 0 {
		c.addProblem(path+".offset", "leave it out, or set type: regression", "offset has no meaning for a %s label", kind)
	} else if !isFinite(l.Offset) {
		c.addProblem(path+".offset", "", "offset must be a finite number")
	}
	switch kind {
	case tidemill.Binary:
		if l.AtLeast != nil {
			if len(l.Positive)+len(l.Negative) > 0 {
				c.addProblem(path+".at_least", "keep one of them", "at_least and lists of values exclude each other")
			}
			if !isFinite(*l.AtLeast) {
				c.addProblem(path+".at_least", "", "at_least must be a finite number")
			}
			if ok && !cl.isNumeric() {
				c.addProblem(path+".at_least", "list positive values instead", "column %q is %s, at_least needs a number", l.Column, cl)
			}
		} else if ok && cl == classText && len(l.Positive)+len(l.Negative) == 0 {
			c.addProblem(path, "add positive: [values]", "column %q is text, so the positive values must be listed", l.Column)
		}
		seen := c.checkLabelValues(path+".positive", l.Positive, l.Column, cl, ok, nil)
		c.checkLabelValues(path+".negative", l.Negative, l.Column, cl, ok, seen)
	case tidemill.Regression:
		if ok && !cl.isNumeric() && cl != classBool {
			c.addProblem(path+".column", "use a numeric column, or type: multiclass", "column %q is %s, regression needs a number", l.Column, cl)
		}
	case tidemill.Multiclass:
		if len(l.Classes) < 2 {
			c.addProblem(path+".classes", "list them in output order", "a multiclass label needs at least two classes")
		}
		c.checkLabelValues(path+".classes", l.Classes, l.Column, cl, ok, nil)
	default:
		c.addProblem(path+".type", suggestName(kind, []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass}), "unknown label type %q", kind)
	}
}

// checkMaxClasses checks label.max_classes.
func (c *specChecker) checkMaxClasses() {
	kind := cmp.Or(c.s.Label.Type, tidemill.Binary)
	const path = "label.max_classes"
	switch l := &c.s.Label; {
	case l.MaxClasses == 0:
	case kind != tidemill.Multiclass:
		c.addProblem(path, "leave it out, or set type: multiclass", "max_classes has no meaning for a %s label", kind)
	case c.s.Architecture.Kind == tidemill.Graph:
		c.addProblem(path, "leave it out", "a graph has a fixed number of outputs, so classes cannot be added")
	case l.MaxClasses < max(2, len(l.Classes)):
		c.addProblem(path, fmt.Sprintf("give at least %d", max(2, len(l.Classes))), "max_classes is %d, which is less than the number of classes", l.MaxClasses)
	}
}

// checkLabelValues checks a list of label values against the column's class and each other.
func (c *specChecker) checkLabelValues(path string, values []string, column string, cl columnTypeClass, known bool, seen map[string]bool) map[string]bool {
	if seen == nil {
		seen = make(map[string]bool, len(values))
	}
	for i, v := range values {
		at := fmt.Sprintf("%s[%d]", path, i)
		key := v
		if known {
			canon, ok := canonicalLabelString(v, cl)
			if !ok {
				c.addProblem(at, "", "%q can never occur in column %q, which is %s", v, column, cl)
				continue
			}
			key = canon
		}
		if seen[key] {
			c.addProblem(at, "keep one of them", "value %q is listed twice", v)
		}
		seen[key] = true
	}
	return seen
}

// canonicalLabelString returns the same string for label values that are equal in a column of class cl.
func canonicalLabelString(v string, cl columnTypeClass) (string, bool) {
	if cl == classText {
		return v, true
	}
	n, ok := canonicalLabelBits(v, cl)
	return fmt.Sprint(n), ok
}
