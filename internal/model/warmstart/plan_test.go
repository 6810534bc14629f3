package warmstart

import (
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/jobs"
)

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "user", Type: arrow.BinaryTypes.String},
	{Name: "item", Type: arrow.PrimitiveTypes.Int64},
	{Name: "tags", Type: arrow.BinaryTypes.String},
	{Name: "price", Type: arrow.PrimitiveTypes.Float64},
	{Name: "age", Type: arrow.PrimitiveTypes.Float64},
	{Name: "score", Type: arrow.PrimitiveTypes.Float32},
	{Name: "label", Type: arrow.PrimitiveTypes.Int64},
	{Name: "other_label", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// base returns a spec with a feature of every kind.
func base() *tidemill.Spec {
	return &tidemill.Spec{
		Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "label", Positive: []string{"1"}},
		Time: tidemill.TimeSpec{Column: "ts"},
		Features: []tidemill.FeatureSpec{
			{Name: "user", Column: "user", Hash: &tidemill.HashSpec{}},
			{Name: "item", Column: "item", Hash: &tidemill.HashSpec{Buckets: 100}},
			{Name: "word", Column: "user", Vocabulary: &tidemill.Vocabulary{Values: []string{"a", "b"}}},
			{Name: "learned", Column: "user", Vocabulary: &tidemill.Vocabulary{LearnRows: 100}},
			{Name: "tags", Column: "tags", MultiHot: &tidemill.MultiHot{Separator: ","}},
			{Name: "bucket", Column: "price", Clip: []float64{0, 9}, Bucketize: &tidemill.Bucketize{Edges: []float64{1, 2, 3}}},
			{Name: "quantile", Column: "price", Bucketize: &tidemill.Bucketize{Quantiles: 4}},
			{Name: "age", Column: "age", Standardize: &tidemill.Standardize{}},
			{Name: "score", Column: "score"},
			{Cross: []string{"user", "bucket"}},
		},
		Architecture: tidemill.Architecture{Kind: tidemill.WideDeep, Dim: 2, Hidden: []int{3}},
		Optimizer: tidemill.OptimizerSpec{
			Sparse: tidemill.OptimizerChoice{Kind: tidemill.FTRL, Alpha: 0.1}, Dense: tidemill.OptimizerChoice{Kind: tidemill.Adam},
			Average: &tidemill.AverageSpec{Decay: 0.9},
		},
		Train: tidemill.TrainSpec{MaxRows: 1000}, Shards: 8,
	}
}

func compile(t testing.TB, s *tidemill.Spec) *model.Model {
	t.Helper()
	spec.ApplyDefaults(s)
	m, err := model.Compile(s, schema)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func source(m *model.Model) Source {
	return Source{Model: m, Topic: "t", Identity: "one", Cut: tidemill.Cut{10, 20}}
}

func target(m *model.Model) TargetJob {
	return TargetJob{
		Model: m, Topic: "t", Identity: "one", First: tidemill.Cut{5, 5}, Next: tidemill.Cut{100, 100},
		Begin: tidemill.Cut{5, 5}, Says: true,
	}
}

// With an identical spec, all state is carried over.
func TestSameSpec(t *testing.T) {
	p := New(source(compile(t, base())), target(compile(t, base())))
	for _, i := range p.Items {
		if i.Action != jobs.Carried || i.Trained || i.Why != "" && strings.Contains(i.Why, "other") {
			t.Errorf("%v", i)
		}
	}
	if p.Err() != nil || len(p.Losses()) != 0 || !slices.Equal(p.Begin(), tidemill.Cut{10, 20}) || len(p.RemovedFeatures()) != 0 {
		t.Errorf("%v, losses %v, begins at %v, retired %v", p.Err(), p.Losses(), p.Begin(), p.RemovedFeatures())
	}
}

// rule is a test case: a change to the spec, the source or the target, and the plan items that it must produce. All
// other items must be carried over without loss.
type rule struct {
	name   string
	change func(s *tidemill.Spec, from *Source, to *TargetJob)
	want   []jobs.Item // expected items; each Why is matched as a substring
}

func at(s *tidemill.Spec, name string) *tidemill.FeatureSpec {
	for i := range s.Features {
		if s.Features[i].Name == name {
			return &s.Features[i]
		}
	}
	panic(name)
}

func only(f func(*tidemill.Spec)) func(*tidemill.Spec, *Source, *TargetJob) {
	return func(s *tidemill.Spec, _ *Source, _ *TargetJob) { f(s) }
}

func rules() []rule {
	gone := func(what string) jobs.Item { return jobs.Item{What: what, Action: jobs.Dropped, Trained: true} }
	fresh := func(what string) jobs.Item { return jobs.Item{What: what, Action: jobs.Initialised} }
	no := func(what, why string) jobs.Item { return jobs.Item{What: what, Action: jobs.Refused, Why: why} }
	yes := func(what, why string) jobs.Item { return jobs.Item{What: what, Action: jobs.Carried, Why: why} }
	left := func(what, why string) jobs.Item { return jobs.Item{What: what, Action: jobs.Dropped, Why: why} }
	return []rule{
		// Changes to features.
		{"hash buckets", only(func(s *tidemill.Spec) { at(s, "item").Hash.Buckets = 200 }), []jobs.Item{no("feature item", "hash into 100 buckets before, hash into 200 buckets now")}},
		{"column", only(func(s *tidemill.Spec) { at(s, "user").Column = "tags" }), []jobs.Item{no("feature user", "column user of text before, column tags of text now")}},
		{"column of another type", only(func(s *tidemill.Spec) { at(s, "user").Column = "item" }), []jobs.Item{no("feature user", "column item of numbers now")}},
		{"bucket edges", only(func(s *tidemill.Spec) { at(s, "bucket").Bucketize.Edges = []float64{1, 2.5, 3} }), []jobs.Item{no("feature bucket", "3 bucket edges from 1 to 3")}},
		{"clip", only(func(s *tidemill.Spec) { at(s, "bucket").Clip = []float64{0, 8} }), []jobs.Item{no("feature bucket", "clip: [0, 9] before, clip: [0, 8] now")}},
		{"log1p", only(func(s *tidemill.Spec) { at(s, "score").Log1p = true }), []jobs.Item{no("feature score", "log1p now")}},
		{"impute", only(func(s *tidemill.Spec) { x := 3.0; at(s, "score").Impute = &x }), []jobs.Item{no("feature score", "impute: 0 before, impute: 3 now")}},
		{"standardize", only(func(s *tidemill.Spec) { at(s, "age").Standardize = nil }), []jobs.Item{no("feature age", "standardize before")}},
		{"role", only(func(s *tidemill.Spec) { at(s, "score").Bucketize = &tidemill.Bucketize{Edges: []float64{1}} }), []jobs.Item{
			no("feature score", "was a dense number and becomes categories"),
			yes("tensor dense", "1 carried, 0 initialised, 1 gone"), yes("tensor hidden1", "15 carried, 2 initialised, 1 gone")}},
		{"learned to fixed edges", only(func(s *tidemill.Spec) { at(s, "quantile").Bucketize = &tidemill.Bucketize{Edges: []float64{1}} }),
			[]jobs.Item{no("feature quantile", "learned buckets before, 1 bucket edges")}},
		{"cross", only(func(s *tidemill.Spec) {
			s.Features[9].Name = "user_x_bucket"
			s.Features[9].Cross = []string{"item", "bucket"}
		}),
			[]jobs.Item{no("feature user_x_bucket", "cross of user and bucket before, cross of item and bucket now")}},
		{"vocabulary", only(func(s *tidemill.Spec) { at(s, "word").Vocabulary.Values = []string{"a", "b", "c"} }), []jobs.Item{yes("feature word", "keep their ids")}},
		{"multi-hot", only(func(s *tidemill.Spec) { at(s, "tags").MultiHot.Max = 3 }), []jobs.Item{yes("feature tags", "keep their ids")}},
		{"quantiles", only(func(s *tidemill.Spec) { at(s, "quantile").Bucketize.Quantiles = 5 }), []jobs.Item{gone("transform of quantile"), fresh("transform of quantile")}},
		{"learned vocabulary", only(func(s *tidemill.Spec) { at(s, "learned").Vocabulary.MaxSize = 5 }), []jobs.Item{gone("transform of learned"), fresh("transform of learned")}},
		{"feature removed", only(func(s *tidemill.Spec) { s.Features = s.Features[1:9] }), []jobs.Item{
			gone("feature user"), gone("feature user_x_bucket"), yes("tensor hidden1", "14 carried, 0 initialised, 2 gone")}},
		{"number removed", only(func(s *tidemill.Spec) { s.Features = append(s.Features[:8:8], s.Features[9]) }), []jobs.Item{
			gone("feature score"), yes("tensor dense", "1 carried, 0 initialised, 1 gone"), yes("tensor hidden1", "15 carried, 0 initialised, 1 gone")}},
		{"features added", only(func(s *tidemill.Spec) {
			s.Features = append([]tidemill.FeatureSpec{{Name: "price", Column: "price"}, {Name: "id", Column: "item", Hash: &tidemill.HashSpec{}}}, s.Features...)
		}), []jobs.Item{
			fresh("feature price"), fresh("feature id"),
			yes("tensor dense", "2 carried, 1 initialised, 0 gone"), yes("tensor hidden1", "16 carried, 3 initialised, 0 gone")}},
		{"order of features", only(func(s *tidemill.Spec) { s.Features[7], s.Features[8] = s.Features[8], s.Features[7] }), []jobs.Item{
			yes("tensor dense", "2 carried, 0 initialised, 0 gone"), yes("tensor hidden1", "16 carried")}},
		{"a retired name with another meaning", func(s *tidemill.Spec, from *Source, _ *TargetJob) {
			s.Features = append(s.Features, tidemill.FeatureSpec{Name: "city", Column: "item", Hash: &tidemill.HashSpec{}})
			from.Retired = []jobs.RetiredFeature{{Name: "city", Means: []string{"column city of text"}}}
		}, []jobs.Item{no("feature city", "an earlier spec had a feature of this name"), yes("tensor hidden1", "16 carried, 2 initialised, 0 gone")}},

		// Changes to the architecture.
		{"dim", only(func(s *tidemill.Spec) { s.Architecture.Dim = 4 }), []jobs.Item{
			no("table embeddings", "its rows had 2 values and would have 4"), yes("tensor hidden1", "")}},
		{"hidden", only(func(s *tidemill.Spec) { s.Architecture.Hidden = []int{4} }), []jobs.Item{
			gone("tensor hidden1"), fresh("tensor hidden1"), gone("tensor hidden1_bias"), fresh("tensor hidden1_bias"), gone("tensor head"), fresh("tensor head")}},
		{"another layer", only(func(s *tidemill.Spec) { s.Architecture.Hidden = []int{3, 3} }), []jobs.Item{
			fresh("tensor hidden2"), fresh("tensor hidden2_bias")}},
		{"architecture", only(func(s *tidemill.Spec) { s.Architecture = tidemill.Architecture{Kind: tidemill.Logistic} }), []jobs.Item{
			gone("table wide"), gone("table embeddings"), fresh("table weights"), gone("tensor hidden1"), gone("tensor hidden1_bias"), gone("tensor head")}},
		{"seed", only(func(s *tidemill.Spec) { s.Seed = 9 }), []jobs.Item{yes("table wide", "begin with other values"), yes("table embeddings", "begin with other values")}},
		{"max rows", only(func(s *tidemill.Spec) { s.Train.MaxRows = 10 }), []jobs.Item{yes("table wide", "no row is admitted"), yes("table embeddings", "no row is admitted")}},
		{"shards", only(func(s *tidemill.Spec) { s.Shards = 3 }), []jobs.Item{yes("table wide", "dropped with the shard"), yes("table embeddings", "dropped with the shard")}},

		// Changes to the label.
		{"label type", only(func(s *tidemill.Spec) { s.Label = tidemill.LabelSpec{Column: "label", Type: tidemill.Regression} }), []jobs.Item{no("label", "its type was binary and is regression")}},
		{"label column", only(func(s *tidemill.Spec) { s.Label.Column = "other_label" }), []jobs.Item{no("label", "its column was label")}},
		{"label values", only(func(s *tidemill.Spec) { s.Label.Positive = []string{"2"} }), []jobs.Item{no("label", "other values are positive")}},
		{"loss", only(func(s *tidemill.Spec) { s.Architecture.Loss = "squared" }), []jobs.Item{no("label", "the loss was logistic and is squared")}},

		// Changes to optimizers.
		{"learning rate", only(func(s *tidemill.Spec) { s.Optimizer.Dense.LR = 0.5 }), []jobs.Item{yes("dense optimizer", "new parameters apply")}},
		{"FTRL's alpha", only(func(s *tidemill.Spec) { s.Optimizer.Sparse.Alpha = 0.2 }), []jobs.Item{gone("sparse optimizer state")}},
		{"a table's own optimizer", only(func(s *tidemill.Spec) {
			s.Optimizer.Tables = map[string]tidemill.OptimizerChoice{"wide": {Kind: tidemill.Adagrad}}
		}), []jobs.Item{gone("optimizer of table wide state"), yes("optimizer of table embeddings", "")}},
		{"FTRL's schedule", only(func(s *tidemill.Spec) { s.Optimizer.Sparse.Schedule = &tidemill.Schedule{Kind: "warmup", Warmup: 5} }), nil},
		{"optimizers", only(func(s *tidemill.Spec) {
			s.Optimizer.Sparse, s.Optimizer.Dense = tidemill.OptimizerChoice{Kind: tidemill.Adagrad}, tidemill.OptimizerChoice{Kind: tidemill.SGD}
		}), []jobs.Item{gone("sparse optimizer state"), gone("dense optimizer state")}},
		{"no averages", only(func(s *tidemill.Spec) { s.Optimizer.Average = nil }), []jobs.Item{gone("averaged weights")}},
		{"decay", only(func(s *tidemill.Spec) { s.Optimizer.Average = &tidemill.AverageSpec{Decay: 0.5} }), []jobs.Item{yes("averaged weights", "with decay 0.9, then 0.5")}},

		// Changes to the stream.
		{"time column", only(func(s *tidemill.Spec) { s.Time.Column = "" }), []jobs.Item{fresh("watermark")}},
		{"another stream", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Topic = "u" }, []jobs.Item{fresh("position"), fresh("progressive metrics")}},
		{"made again", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Identity = "two" }, []jobs.Item{fresh("position"), fresh("progressive metrics")}},
		{"another stream, not said", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Topic, to.Says = "u", false }, []jobs.Item{no("position", "say with stream.from"), fresh("progressive metrics")}},
		{"offsets", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Offsets = true }, []jobs.Item{no("position", "stream.offsets begins partition 0 at 5, but the snapshot includes the rows before 10: rows would be trained twice")}},
		{"the cut as offsets", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Offsets, to.Begin = true, tidemill.Cut{10, 20} }, nil},
		{"later offsets", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Offsets, to.Begin = true, tidemill.Cut{12, 20} }, []jobs.Item{
			left("rows of partition 0", "offsets 10 to 11 follow the snapshot and are never trained: stream.offsets leaves them out"), yes("position", "resumes at offsets [12 20]")}},
		{"rows dropped", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.First = tidemill.Cut{5, 30} }, []jobs.Item{
			left("rows of partition 1", "offsets 20 to 29 follow the snapshot and are never trained: the stream no longer holds them"), yes("position", "resumes at offsets [10 30]")}},
		{"rows dropped, and offsets", func(_ *tidemill.Spec, _ *Source, to *TargetJob) {
			to.First, to.Offsets, to.Begin = tidemill.Cut{5, 30}, true, tidemill.Cut{10, 30}
		}, []jobs.Item{left("rows of partition 1", "the stream no longer holds them"), yes("position", "resumes at offsets [10 30]")}},
		{"rows lost", func(_ *tidemill.Spec, _ *Source, to *TargetJob) { to.Next = tidemill.Cut{9, 100} }, []jobs.Item{no("position", "partition 0 ends at 9, before the snapshot's 10")}},
		{"fewer partitions", func(_ *tidemill.Spec, _ *Source, to *TargetJob) {
			to.First, to.Next = tidemill.Cut{5}, tidemill.Cut{100}
		}, []jobs.Item{no("position", "2 partitions and the topic 1")}},
		{"partitions added", func(_ *tidemill.Spec, _ *Source, to *TargetJob) {
			to.First, to.Next = tidemill.Cut{5, 5, 7}, tidemill.Cut{100, 100, 100}
		}, []jobs.Item{yes("position", "resumes at offsets [10 20 7]")}},
	}
}

func TestRules(t *testing.T) {
	for _, r := range rules() {
		t.Run(r.name, func(t *testing.T) {
			s := base()
			from := source(compile(t, base()))
			to := target(nil)
			r.change(s, &from, &to)
			to.Model = compile(t, s)
			p := New(from, to)
			left := slices.Clone(p.Items)
			for _, w := range r.want {
				i := slices.IndexFunc(left, func(i jobs.Item) bool {
					return i.What == w.What && i.Action == w.Action && i.Trained == w.Trained && strings.Contains(i.Why, w.Why)
				})
				if i < 0 {
					t.Errorf("nothing like %+v in\n%v", w, p.Items)
					continue
				}
				left = slices.Delete(left, i, i+1)
			}
			for _, i := range left {
				if i.Action != jobs.Carried || i.Trained {
					t.Errorf("also: %+v", i)
				}
			}
			if refused := len(p.DecisionsWithAction(jobs.Refused)) > 0; refused != (p.Err() != nil) {
				t.Errorf("refused %v, error %v", refused, p.Err())
			}
			order := []string{jobs.Refused, jobs.Dropped, jobs.Initialised, jobs.Carried}
			if !slices.IsSortedFunc(p.Items, func(a, b jobs.Item) int { return slices.Index(order, a.Action) - slices.Index(order, b.Action) }) {
				t.Errorf("order %v", p.Items)
			}
		})
	}
}

// A removed feature whose rows remain is listed as retired until a later spec adds it again.
func TestRetired(t *testing.T) {
	less := base()
	less.Features = less.Features[1:9]
	p := New(source(compile(t, base())), target(compile(t, less)))
	names := func(p *Plan) (out []string) {
		for _, r := range p.RemovedFeatures() {
			out = append(out, r.Name)
		}
		slices.Sort(out)
		return out
	}
	if got := names(p); !slices.Equal(got, []string{"user", "user_x_bucket"}) {
		t.Fatalf("retired %v", got)
	}
	from := source(compile(t, less))
	from.Retired = p.RemovedFeatures()
	same := New(from, target(compile(t, less)))
	if got := names(same); !slices.Equal(got, []string{"user", "user_x_bucket"}) {
		t.Errorf("retired still %v", got)
	}
	back := New(from, target(compile(t, base())))
	if back.Err() != nil || len(names(back)) != 0 {
		t.Errorf("back with the same meaning: %v, retired %v", back.Err(), names(back))
	}
	moved := base()
	moved.Features[0].Column = "tags"
	if err := New(from, target(compile(t, moved))).Err(); err == nil || !strings.Contains(err.Error(), "feature user") {
		t.Errorf("back with another meaning: %v", err)
	}
}
