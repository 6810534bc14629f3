package rarelabel

import "testing"

func TestRareLabelsAreCounted(t *testing.T) {
	const rows = 10_000
	every := func(n int, rare, usual float32) func(int) float32 {
		return func(i int) float32 {
			if i%n == n-1 {
				return rare
			}
			return usual
		}
	}
	for name, c := range map[string]struct {
		label func(row int) float32
		want  int
	}{
		"rare positives":      {every(100, 1, 0), 100},
		"rare negatives":      {every(100, 0, 1), 100},
		"a small class":       {every(50, 2, 7), 200},
		"distinct amounts":    {func(i int) float32 { return float32(i) }, rows},
		"a change of a label": {func(i int) float32 { return float32(2 * i / rows) }, maxLead},
	} {
		var usual Usual
		rare := 0
		for i := range rows {
			if !usual.Vote(c.label(i)) {
				rare++
			}
		}
		if rare < c.want-1 || rare > c.want+1 {
			t.Errorf("%s: %d rare labels, want %d", name, rare, c.want)
		}
	}
}
