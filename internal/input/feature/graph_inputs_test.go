package feature

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

func graphJob(features ...tidemill.FeatureSpec) *tidemill.Spec {
	s := job(features...)
	s.Architecture.Kind = tidemill.Graph
	return s
}

// A graph gets every element of a list at its position, and no id for nulls and padding. Former.ListsAsSets removes repeats.
func TestListsOfAGraphKeepTheirPositions(t *testing.T) {
	number := arrow.PrimitiveTypes.Int64
	schema := fields("y", number, "item", number, "seen", arrow.ListOf(number))
	rows := batch(t, schema, `{"item": 5, "seen": [0, 5, 5, null, 7, 8]}`, `{"item": 7, "seen": null}`)
	for name, own := range map[string]tidemill.FeatureSpec{
		"hash":       {Hash: &tidemill.HashSpec{}},
		"buckets":    {Hash: &tidemill.HashSpec{Buckets: 1}},
		"vocabulary": {Vocabulary: &tidemill.Vocabulary{Values: []string{"5"}}},
	} {
		item, seen := own, own
		item.Column = "item"
		seen.Column, seen.IDs, seen.MultiHot = "seen", "item", &tidemill.MultiHot{Max: 5, Padding: "0"}
		in := inputs(t, compile(t, graphJob(item, seen), schema), rows, nil)
		five, seven := one(t, in, 0, 0), one(t, in, 1, 0)
		if got, want := at(in, 0, 1), []uint64{engine.NoID, five, five, engine.NoID, seven}; !slices.Equal(got, want) {
			t.Errorf("%s: the list has the ids %x, want %x", name, got, want)
		}
		if got := one(t, in, 1, 1); got != engine.NoID {
			t.Errorf("%s: a null list has the id %x", name, got)
		}
	}
	asSets := graphJob(tidemill.FeatureSpec{Column: "seen", MultiHot: &tidemill.MultiHot{}})
	asSets.Former.ListsAsSets = true
	in := inputs(t, compile(t, asSets, schema), rows, nil)
	if got := at(in, 0, 0); len(got) != 5 || slices.Contains(got, engine.NoID) {
		t.Errorf("a set has the ids %x", got)
	}
}

func twoLabelJob(features ...tidemill.FeatureSpec) (*tidemill.Spec, *arrow.Schema) {
	s := graphJob(features...)
	s.Label.Missing = tidemill.MissingSkip
	s.MoreLabels = []tidemill.OutputLabel{
		{Name: "bought", Column: "bought", Type: tidemill.Binary},
		{Name: "time", Column: "seconds", Type: tidemill.Regression},
	}
	number := arrow.PrimitiveTypes.Float64
	return s, fields("x", number, "y", number, "bought", number, "seconds", number)
}

// A row is trained on if it has any label, and scored only if it has the job's.
func TestEachLabelMayBeMissing(t *testing.T) {
	s, schema := twoLabelJob(tidemill.FeatureSpec{Column: "x"})
	p := compile(t, s, schema)
	rows := batch(t, schema, `{"y": 1, "bought": 0, "seconds": 2.5}`, `{"y": 0}`, `{"bought": 1}`, `{"x": 1}`, `{"y": 1, "bought": 7}`)
	describe := func(bad []BadRow) (text string) {
		for _, b := range bad {
			text += fmt.Sprintf("%d %s %t;", b.Row, b.Column, b.Cause == tidemill.Unlabelled)
		}
		return text
	}
	if got := describe(p.Check(rows, true)); got != "2 y true;3 y true;4 bought false;" {
		t.Errorf("the rows that cannot be scored are %s", got)
	}
	bad := p.CheckAnyLabel(rows)
	if got := describe(bad); got != "3 y true;4 bought false;" || !strings.Contains(bad[1].Reason, "more_labels[0].positive") {
		t.Errorf("the rows that cannot be trained on are %v", bad)
	}
	kept := DropRows(rows, bad)
	defer kept.Release()
	var in engine.Inputs
	if err := p.Labels(&in, kept); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(in.Labels, in.MoreLabels); got != "[1 0 NaN] [0 2.5 NaN NaN 1 NaN]" {
		t.Errorf("the labels are %s", got)
	}
}

func TestProblemsOfFurtherLabels(t *testing.T) {
	for want, spoil := range map[string]func(*tidemill.Spec){
		`column "bought" is the label`: func(s *tidemill.Spec) { s.Features[0].Column = "bought" },
		`computed from "seconds"`: func(s *tidemill.Spec) {
			s.Columns, s.Features[0].Column = []tidemill.MemorySpec{{Name: "long", Expr: "seconds * 2"}}, "long"
		},
		`has no column "second"`:  func(s *tidemill.Spec) { s.MoreLabels[1].Column = "second" },
		"more_labels[1].at_least": func(s *tidemill.Spec) { s.MoreLabels[1].AtLeast = new(1.0) },
		"has two labels":          func(s *tidemill.Spec) { s.MoreLabels[1].Name = "bought" },
		"only a graph":            func(s *tidemill.Spec) { s.Architecture.Kind = tidemill.MLP },
	} {
		s, schema := twoLabelJob(tidemill.FeatureSpec{Column: "x"})
		spoil(s)
		if _, err := Compile(s, schema); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

// A list and a text give the ids that pad_sequences and TextVectorization give in Keras.
func TestListsOfAGraphAreCutAtEitherEnd(t *testing.T) {
	text := arrow.BinaryTypes.String
	schema := fields("y", arrow.PrimitiveTypes.Int64, "list", arrow.ListOf(text), "text", text)
	rows := batch(t, schema, `{"list": ["d"], "text": "(D)"}`, `{"list": ["a", "bs", "c", "d"], "text": "A, b's\t- c  d!"}`, `{"list": [], "text": "?"}`)
	for _, c := range []struct {
		keepLast, padFront bool
		want               string
	}{{false, false, "d|a bs c|"}, {true, false, "d|bs c d|"}, {false, true, "_ _ d|a bs c|_ _ _"}, {true, true, "_ _ d|bs c d|_ _ _"}} {
		for _, column := range []string{"list", "text"} {
			list := &tidemill.MultiHot{Max: 3, KeepLast: &c.keepLast, PadFront: &c.padFront, StripPunctuation: column == "text"}
			p := compile(t, graphJob(tidemill.FeatureSpec{Column: column, MultiHot: list}), schema)
			keyOf, err := p.KeysOfValues(0)
			if err != nil {
				t.Fatal(err)
			}
			in := inputs(t, p, rows, nil)
			for i, row := range strings.Split(c.want, "|") {
				var want []uint64
				for _, value := range strings.Fields(row) {
					key, _ := keyOf(value)
					if value == "_" {
						key = engine.NoID
					}
					want = append(want, key)
				}
				if got := at(in, i, 0); !slices.Equal(got, want) {
					t.Errorf("%+v: row %d of %s has the ids %x, want %x", c, i, column, got, want)
				}
			}
		}
	}
}

// A reversed history keeps its newest values, and ends with them.
func TestAListIsReversedAfterItIsCut(t *testing.T) {
	schema := fields("y", arrow.PrimitiveTypes.Int64, "list", arrow.ListOf(arrow.BinaryTypes.String))
	ids := func(list tidemill.MultiHot, row string) []uint64 {
		list.Max, list.KeepLast, list.PadFront = 3, new(true), new(true)
		p := compile(t, graphJob(tidemill.FeatureSpec{Column: "list", MultiHot: &list}), schema)
		return at(inputs(t, p, batch(t, schema, `{"list": `+row+`}`), nil), 0, 0)
	}
	for newestFirst, oldestFirst := range map[string]string{`["d", "c", "b", "a"]`: `["a", "b", "c", "d"]`, `["b", "a"]`: `["a", "b"]`} {
		if got, want := ids(tidemill.MultiHot{Reverse: new(true)}, newestFirst), ids(tidemill.MultiHot{}, oldestFirst); !slices.Equal(got, want) {
			t.Errorf("%s has the ids %x, want %x", newestFirst, got, want)
		}
	}
}

func TestWholeNumbersAreExactAndTargetsAreNeeded(t *testing.T) {
	number := arrow.PrimitiveTypes.Float64
	schema := fields("n", number, "goal", number)
	s := graphJob(tidemill.FeatureSpec{Column: "n", Whole: true, Raw: true}, tidemill.FeatureSpec{Column: "goal", Target: true, Raw: true})
	s.Label = tidemill.LabelSpec{}
	p := compile(t, s, schema)
	rows := batch(t, schema, `{"n": 1700000000001, "goal": 1}`, `{"n": 1.5, "goal": 1}`, `{"n": 1e15, "goal": 1}`, `{"n": 1}`)
	var causes []string
	for _, bad := range p.Check(rows, true) {
		causes = append(causes, fmt.Sprint(bad.Row, " ", bad.Column, " ", bad.Cause == tidemill.Unlabelled))
	}
	if got := strings.Join(causes, ";"); got != "1 n false;2 n false;3 goal true" {
		t.Errorf("the unusable rows are %s", got)
	}
	if x := inputs(t, p, batch(t, schema, `{"n": 1700000000001}`), nil).Dense; int64(x[0])+int64(x[1]) != 1700000000001 {
		t.Errorf("the inputs are %v", x)
	}
}
