package evalmetrics

import (
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestRanking(t *testing.T) {
	s := New(tidemill.LabelSpec{Type: tidemill.Binary})
	var users, items GroupingColumn
	for _, row := range []struct {
		userItem string
		label    float64
		score    float32
	}{
		{"a x", 0, 0.9}, {"a y", 1, 0.5}, {"a z", 0, 0.1}, // the relevant row is second
		{"b x", 0, 0.5}, {"b y", 1, 0.5}, // it is first or second
		{"c x", 0, 0.2}, {"c y", 0, 0.1}, {"d y", 1, 0.3}, // these cannot be measured
	} {
		user, item, _ := strings.Cut(row.userItem, " ")
		users.Add(user, math.NaN())
		items.Add(item, math.NaN())
		if err := s.Add(row.label, 1, []float32{row.score}); err != nil {
			t.Fatal(err)
		}
	}

	got, second := users.MeasureRanking(s, &items), 1/math.Log2(3)
	if ndcg := (second + (1+second)/2) / 2; got.Groups != 2 || math.Abs(got.NDCG-ndcg) > 1e-12 || got.NDCGAt10 != got.NDCG || got.MRR != (0.5+0.75)/2 {
		t.Errorf("%+v, want an NDCG of %v", got, ndcg)
	}
	if *got.Popular != (RankMetrics{1, 1, 1}) {
		t.Errorf("the most popular item is always the relevant one: %+v", got.Popular)
	}
	if users.CountDistinctItems(&items) != 3 || users.CountDistinctItems(&users) != 0 {
		t.Errorf("the varieties are %d and %d", users.CountDistinctItems(&items), users.CountDistinctItems(&users))
	}
}
