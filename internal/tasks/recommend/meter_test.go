package recommend

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// The items of the rows are integers and the answers are texts, as when a file is read with other types than the topic has.
func TestMetricsOfFourAnswers(t *testing.T) {
	texts := arrow.ListOf(arrow.BinaryTypes.String)
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "item", Type: arrow.PrimitiveTypes.Int64},
		{Name: task.HistoryColumn, Type: texts, Nullable: true},
		{Name: "model", Type: texts, Nullable: true},
		{Name: "popular", Type: texts, Nullable: true},
		{Name: "size", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[
		{"item": 1, "history": ["5"], "model": ["1", "2", "3"], "popular": ["2", "3"], "size": 19},
		{"item": 3, "history": [], "model": ["1", "2", "3"], "popular": ["3", "2"], "size": 20},
		{"item": 11, "history": ["5"], "model": ["1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"], "popular": ["2"], "size": 20},
		{"item": 4, "history": null, "model": null, "popular": [], "size": 20}
	]`))
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Release()
	m := measure{&tidemill.Spec{Recommend: &tidemill.RecommendSpec{Column: "item"}}}
	observations, err := m.Observe(rows, rows.Columns()[2:])
	if err != nil {
		t.Fatal(err)
	}

	want := map[string][3]float64{ // rows, model, baseline
		"hit_rate_at_10":                 {4, 0.5, 0.25},
		"ndcg_at_10":                     {4, (1 + 0.5) / 4, 0.25},
		"catalogue_coverage":             {4, 0.5, 0.1},
		"hit_rate_at_10_without_history": {2, 0.5, 0.5},
	}
	got := evalmetrics.SumObservations(m, observations).Values
	if len(got) != len(want) {
		t.Fatalf("got the metrics %+v", got)
	}
	for _, v := range got {
		if figures := [3]float64{float64(v.Rows), v.Value, v.Baseline}; figures != want[v.Name] {
			t.Errorf("%s: got %v, want %v", v.Name, figures, want[v.Name])
		}
	}
	if got := evalmetrics.SumObservations(m, observations[:1]).Values; len(got) != len(want)-1 {
		t.Errorf("a row with a history has the metrics %+v", got)
	}
}

func TestDistinctCountIsExactOrCloseInBoundedMemory(t *testing.T) {
	for n, tolerance := range map[int]float64{1: 0, 5000: 0, maxKeptHashes + 100: 0.03, 1_000_000: 0.03} {
		var c distinctCount
		for range 2 { // the second pass repeats the first
			r := rand.New(rand.NewPCG(1, 2))
			for range n {
				c.add(r.Uint32())
			}
		}
		if math.Abs(c.count()/float64(n)-1) > tolerance || len(c.kept) > maxKeptHashes {
			t.Errorf("%d hashes count as %.0f, and %d are kept", n, c.count(), len(c.kept))
		}
	}
}
