package warmstart

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Label values may be added if the existing values keep their meaning.
func TestLabelWidened(t *testing.T) {
	label := func(positive, negative []string) tidemill.LabelSpec {
		return tidemill.LabelSpec{Column: "y", Positive: positive, Negative: negative}
	}
	yes, no, both := []string{"yes"}, []string{"no"}, []string{"yes", "perhaps"}
	half := 0.5
	for _, c := range []struct {
		name string
		a, b tidemill.LabelSpec
		want bool
	}{
		{"one more positive", label(yes, no), label(both, no), true},
		{"one more negative", label(yes, no), label(yes, []string{"perhaps", "no"}), true},
		{"the same", label(yes, no), label(yes, no), false},
		{"one less", label(both, no), label(yes, no), false},
		{"moved", label(yes, no), label([]string{"yes", "no"}, []string{"never"}), false},
		{"others were negative", label(yes, nil), label(both, nil), false},
		{"others become negative", label(yes, no), label(both, nil), false},
		{"a threshold", label(yes, no), tidemill.LabelSpec{Column: "y", Positive: both, Negative: no, AtLeast: &half}, false},
	} {
		if got := (labelValues{arrow.BinaryTypes.String}).acceptsMore(c.a, c.b); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// Labels are compared by the rows that they make positive, and not by how they are written.
func TestSamePositives(t *testing.T) {
	label := func(values string) tidemill.LabelSpec {
		positive, negative, _ := strings.Cut(values, "/")
		return tidemill.LabelSpec{Positive: strings.Fields(positive), Negative: strings.Fields(negative)}
	}
	number, text, boolean := arrow.PrimitiveTypes.Float64, arrow.BinaryTypes.String, arrow.FixedWidthTypes.Boolean
	for _, c := range []struct {
		columnType arrow.DataType
		a, b       string
		want       bool
	}{
		{number, "/", "1/0", true},
		{number, "/", "1.0/", true},
		{number, "/", "/0", true},
		{number, "/", "0/1", false},
		{number, "1/", "/0", false},
		{boolean, "/", "true/false", true},
		{boolean, "true/", "/false", true},
		{boolean, "true/", "/true", false},
		{text, "a b/c", "b a/c", true},
		{text, "a/", "a/c", true},
		{text, "a b/c", "a/c", false},
		{text, "1/", "1.0/", false},
	} {
		v, a, b := labelValues{c.columnType}, label(c.a), label(c.b)
		if v.samePositives(a, b) != c.want || v.samePositives(b, a) != c.want {
			t.Errorf("%s and %s in a column of type %s: want %v", c.a, c.b, c.columnType, c.want)
		}
	}
}

// Only the state of architecture auto depends on the share of negatives that it was trained on.
func TestAnotherShareOfNegatives(t *testing.T) {
	for kind, refused := range map[string]bool{tidemill.Auto: true, tidemill.DeepFM: false} {
		job := func(negatives tidemill.OneIn) *tidemill.Spec {
			s := base()
			return &tidemill.Spec{
				Model: s.Model, Stream: s.Stream, Label: s.Label, Features: []tidemill.FeatureSpec{*at(s, "user")},
				Architecture: tidemill.Architecture{Kind: kind}, Train: tidemill.TrainSpec{Negatives: negatives},
			}
		}
		if err := New(source(compile(t, job(0))), target(compile(t, job(1)))).Err(); err != nil {
			t.Errorf("%s with all negatives: %v", kind, err)
		}
		if err := New(source(compile(t, job(0))), target(compile(t, job(20)))).Err(); (err != nil) != refused {
			t.Errorf("%s with 1 in 20: %v", kind, err)
		}
	}
}
