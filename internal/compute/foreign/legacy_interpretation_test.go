package foreign

import (
	"errors"
	"slices"
	"testing"
)

func stump(t *testing.T, names, ranges, lists string) *Model {
	t.Helper()
	m, err := Read([]byte("tree\nobjective=binary\nfeature_names=" + names + "\nfeature_infos=" + ranges + "\nTree=0\nleaf_value=1\nend of trees\npandas_categorical:" + lists))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Stored imports keep the guesses of earlier releases, and new imports do not make these guesses.
func TestFormerReading(t *testing.T) {
	m := stump(t, "Column_1 Column_0", "[0:1] [0:1]", "null")
	if m.Numbered || m.Inputs[0].Name != "Column_1" || m.AsReadByOldReleases().Inputs[0].Name != "" {
		t.Errorf("now %+v, formerly %+v", m.Inputs, m.AsReadByOldReleases().Inputs)
	}
	got := []float64{0}
	if err := m.AsReadByOldReleases().RawScores(got, []Values{{Numbers: got}, {Numbers: got}}, 1, 1); err != nil || got[0] != 1 {
		t.Errorf("the former model scores %v: %v", got, err)
	}
}

func TestListsFindTheirColumns(t *testing.T) {
	for ranges, want := range map[string][]int{
		"[0.5:9] [0:2] -1:0:1":      {1, 2}, // an ordered category is split like a number
		"-1:7:10 -1:0:1:2 -1:0:1":   {1, 2}, // the first column holds integers, not a pandas category
		"[0:2] [0:9] none":          {0, 2},
		"[0:1] [0:2] -1:0:1":        {1, 2},
		"[0:2] [0:2] -1:0:1":        nil,
		"[0.5:9] [-1:2] -1:0:1:2:3": nil,
	} {
		m, err := stump(t, "a b c", ranges, `[[5, 6, 7], [8, 9]]`).MatchCategoriesToInputs(func(int, []string) Fit { return Fit{Can: true} })
		var got []int
		for i := 0; err == nil && i < len(m.Inputs); i++ {
			if m.Inputs[i].Categories != nil {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, want) || errors.Is(err, ErrLists) != (want == nil) {
			t.Errorf("%s: inputs %v, want %v: %v", ranges, got, want, err)
		}
	}
}
