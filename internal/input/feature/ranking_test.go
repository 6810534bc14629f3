package feature

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

func rankingSchema() *arrow.Schema {
	return fields("item", arrow.BinaryTypes.String, "seen", arrow.ListOf(arrow.BinaryTypes.String), "sku", arrow.PrimitiveTypes.Int32,
		"skus", arrow.ListOf(arrow.PrimitiveTypes.Int64), "v", arrow.ListOf(arrow.PrimitiveTypes.Float32),
		"fixed", arrow.FixedSizeListOf(2, arrow.PrimitiveTypes.Float64), "a", arrow.PrimitiveTypes.Float32, "b", arrow.PrimitiveTypes.Float32,
		"y", arrow.PrimitiveTypes.Int8)
}

func deepJob(features ...tidemill.FeatureSpec) *tidemill.Spec {
	s := job(features...)
	s.Architecture.Kind = tidemill.DeepFM
	return s
}

func TestSharedIDsAndAttention(t *testing.T) {
	p := compile(t, deepJob(
		tidemill.FeatureSpec{Column: "item"},
		tidemill.FeatureSpec{Column: "seen", IDs: "item", MultiHot: &tidemill.MultiHot{Attend: "item", Max: 3}},
		tidemill.FeatureSpec{Column: "sku", IDs: "article", Hash: &tidemill.HashSpec{Buckets: 1000}},
		tidemill.FeatureSpec{Column: "skus", IDs: "article", Hash: &tidemill.HashSpec{Buckets: 1000}, MultiHot: &tidemill.MultiHot{}},
		tidemill.FeatureSpec{Name: "own", Column: "item"},
	), rankingSchema())
	if want := []engine.Attended{{Field: 1, Target: 0, Strength: 5, Max: 3}}; !slices.Equal(p.Shape().Attended, want) || p.Shape().Fields != 6 {
		t.Fatalf("shape %+v", p.Shape())
	}
	in := inputs(t, p, batch(t, rankingSchema(), `{"item":"a","seen":["b","a","a","c"],"sku":7,"skus":[7,7]}`, `{"item":"b","seen":[],"sku":1}`), nil)
	a, b := one(t, in, 0, 0), one(t, in, 1, 0)
	if got := at(in, 0, 1); !slices.Equal(got, []uint64{b, a, a}) {
		t.Errorf("the history has ids %x; want those of the items, with repeats, up to max", got)
	}
	if one(t, in, 0, 2) != one(t, in, 0, 3) {
		t.Error("an int32 and an int64 of the same value have different ids")
	}
	if one(t, in, 0, 4) == a {
		t.Error("a feature without ids shares them")
	}
	if len(at(in, 1, 1)) != 0 || one(t, in, 0, 5) != one(t, in, 1, 5) {
		t.Error("an empty history has ids, or the strength's id is not constant")
	}
}

// A list that is equal in all rows is hashed only once. The ids must equal those from hashing each row separately.
func TestEqualListsHaveTheIDsOfSingleRows(t *testing.T) {
	p := compile(t, deepJob(
		tidemill.FeatureSpec{Column: "item"},
		tidemill.FeatureSpec{Column: "seen", MultiHot: &tidemill.MultiHot{Attend: "item"}},
		tidemill.FeatureSpec{Column: "skus", MultiHot: &tidemill.MultiHot{Max: 2}},
	), rankingSchema())
	rapid.Check(t, func(r *rapid.T) {
		row := rapid.Custom(func(r *rapid.T) string {
			text, _ := json.Marshal(map[string]any{
				"seen": rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "aa"}), 2, 3).Draw(r, "seen"),
				"skus": rapid.SliceOfN(rapid.IntRange(0, 1), 0, 3).Draw(r, "skus"),
			})
			return string(text)
		})
		rows := slices.Repeat([]string{row.Draw(r, "common")}, 4)
		rows[rapid.IntRange(0, 3).Draw(r, "place")] = row.Draw(r, "other")
		part := batch(t, rankingSchema(), rows...).NewSlice(1, 4)
		defer part.Release()
		together := inputs(t, p, part, nil)
		for i, text := range rows[1:] {
			alone := inputs(t, p, batch(t, rankingSchema(), text), nil)
			if lo, hi := together.Span(i); !slices.Equal(together.IDs[lo:hi], alone.IDs) {
				r.Fatalf("row %d has other ids by itself", i)
			}
		}
	})
}

func TestVectorEqualsAColumnPerElement(t *testing.T) {
	number := func(column string, length int) tidemill.FeatureSpec {
		return tidemill.FeatureSpec{Column: column, Length: length, Clip: []float64{-3, 9}, Standardize: &tidemill.Standardize{}}
	}
	rows := batch(t, rankingSchema(), `{"v":[0,0],"fixed":[0,0],"skus":[0,0],"y":0}`, `{"v":[1,20],"fixed":[1,20],"skus":[1,20],"a":1,"b":20,"y":0}`,
		`{"y":1}`, `{"v":[-5,3],"fixed":[-5,3],"skus":[-5,3],"a":-5,"b":3,"y":1}`, `{"v":[2,2],"fixed":[2,2],"skus":[2,2],"a":2,"b":2,"y":1}`).NewSlice(1, 5)
	defer rows.Release()
	dense := func(features ...tidemill.FeatureSpec) []float32 {
		p := compile(t, job(features...), rankingSchema())
		st := p.NewState()
		learn(t, p, st, rows)
		carried, _, err := p.CarryState(st, func(string) bool { return true })
		if err != nil || len(p.Check(rows, true)) > 0 {
			t.Fatal(err, p.Check(rows, true))
		}
		return inputs(t, p, rows, carried).Dense
	}
	want := dense(number("a", 0), number("b", 0))
	for _, column := range []string{"v", "fixed", "skus"} {
		if got := dense(number(column, 2)); !slices.Equal(got, want) {
			t.Errorf("vector %s gives %v, and its elements as columns %v", column, got, want)
		}
	}
}

func TestBadVectors(t *testing.T) {
	p := compile(t, job(tidemill.FeatureSpec{Column: "v", Length: 2}), rankingSchema())
	rows := batch(t, rankingSchema(), `{"v":[1,2]}`, `{"v":[1]}`, `{}`, `{"v":[]}`, `{"v":[1,null]}`, `{"v":["NaN",2]}`, `{"v":[1,2,3]}`, `{"v":[3,4]}`)
	var got []string
	for _, b := range p.Check(rows, false) {
		got = append(got, fmt.Sprint(b.Row, " ", b.Reason))
	}
	want := []string{"1 the list has 1 numbers", "3 the list has 0", "4 element 1 is missing", "5 element 0, NaN,", "6 the list has 3"}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("bad rows %q, want %q", got, want)
	}
	if err := p.Numeric(p.NewWorkspace(), new(engine.Inputs), rows, nil); err == nil || !strings.Contains(err.Error(), "row 1") {
		t.Errorf("rows that were not checked give the error %v", err)
	}
	if length, same := MostCommonVectorLength([]arrow.Array{rows.Column(4)}); length != 2 || same {
		t.Errorf("MostCommonVectorLength = %d, %v", length, same)
	}
}

// A job keeps its ids when a topic's lists of integers become lists of floats.
func TestWidenedListsKeepTheirIDs(t *testing.T) {
	s := deepJob(
		tidemill.FeatureSpec{Column: "sku", IDs: "article", Hash: &tidemill.HashSpec{}},
		tidemill.FeatureSpec{Column: "skus", IDs: "article", MultiHot: &tidemill.MultiHot{}},
		tidemill.FeatureSpec{Name: "known", Column: "skus", Vocabulary: &tidemill.Vocabulary{Values: []string{"7"}}, MultiHot: &tidemill.MultiHot{}},
	)
	wide := fields("sku", arrow.PrimitiveTypes.Int32, "skus", arrow.ListOf(arrow.PrimitiveTypes.Float64), "y", arrow.PrimitiveTypes.Int8)
	const row = `{"sku":7,"skus":[7,8]}`
	want := inputs(t, compile(t, s, rankingSchema()), batch(t, rankingSchema(), row), nil)
	for _, compiled := range []*arrow.Schema{rankingSchema(), wide} {
		got := inputs(t, compile(t, s, compiled), batch(t, wide, row), nil)
		for field := range s.Features {
			if !slices.Equal(at(got, 0, field), at(want, 0, field)) {
				t.Errorf("field %d has other ids", field)
			}
		}
	}
}

func TestProblemsOfRankingFeatures(t *testing.T) {
	type f = tidemill.FeatureSpec
	attend := func(target string) *tidemill.MultiHot { return &tidemill.MultiHot{Attend: target} }
	item, list := f{Column: "item"}, &tidemill.MultiHot{}
	for want, features := range map[string][]f{
		`unknown feature "itme"`:       {item, {Column: "seen", MultiHot: attend("itme")}},
		"attention needs a category":   {{Column: "a"}, {Column: "seen", MultiHot: attend("a")}},
		"is a list or a cross":         {{Column: "seen", MultiHot: attend("seen")}},
		"no value would match":         {item, {Column: "skus", IDs: "item", MultiHot: list}},
		"different numbers of buckets": {item, {Column: "seen", IDs: "item", MultiHot: list, Hash: &tidemill.HashSpec{Buckets: 9}}},
		"cannot share the ids":         {{Column: "a", IDs: "item"}},
		"no row shows its length":      {{Column: "v"}},
		"used as a vector":             {{Column: "v", MultiHot: list}},
		"cannot become categories":     {{Column: "v", Length: 2, Bucketize: &tidemill.Bucketize{Quantiles: 4}}},
		"is a list of numbers":         {{Column: "seen", Length: 2}},
		"2 numbers in each row, not 3": {{Column: "fixed", Length: 3}},
		"length must be 1 to 4096":     {{Column: "v", Length: 1 << 30}},
		"as a vector of 2 numbers":     {{Column: "v", Length: 2}, {Name: "w", Column: "v", Length: 3}},
	} {
		if got := FindSpecProblems(deepJob(features...), rankingSchema()); len(got) != 1 || !strings.Contains(got[0].What, want) {
			t.Errorf("problems %+v, want one with %q", got, want)
		}
	}
	for kind, want := range map[string]int{tidemill.Logistic: 1, tidemill.Auto: 2, tidemill.DCN: 0} {
		s := job(item, f{Column: "seen", IDs: "item", MultiHot: attend("item")})
		s.Architecture.Kind = kind
		if got := FindSpecProblems(s, rankingSchema()); len(got) != want {
			t.Errorf("%s has the problems %+v, want %d", kind, got, want)
		}
	}
}
