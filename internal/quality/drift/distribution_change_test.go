package drift

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Three columns change at the same row. Each alarm carries the distributions before and after the change.
func TestAlarmsCarryDistributions(t *testing.T) {
	const rows, changeAt = 8000, 6000
	r := rand.New(rand.NewPCG(1, 1))
	data := &table{names: []string{"amount", "city", "flag"}, numbers: make([][]float64, 3), texts: map[int][]string{}}
	for i := range rows {
		amount, city, flag := r.Float64(), []string{"Oslo", "Lima"}[r.IntN(2)], float64(r.IntN(2))
		if i >= changeAt {
			amount, city, flag = amount+100, "Oslo", math.NaN()
		}
		data.numbers[0], data.texts[1], data.numbers[2] = append(data.numbers[0], amount), append(data.texts[1], city), append(data.numbers[2], flag)
	}
	want := map[string]struct {
		bin       string // beginning of the name of the bin that must hold all recent rows
		bins      int
		reference float64
	}{"amount": {"> 0.", 10, 0.1}, "city": {"Oslo", 2, 0.5}, "flag": {"(missing)", 3, 0}}
	for _, a := range data.feed(New(data.names, "", 1), nil) {
		d, w := a.Distribution, want[a.Column]
		delete(want, a.Column)
		k := slices.Index(d.Recent, 1)
		if k < 0 || len(d.Bins) != w.bins || !strings.HasPrefix(d.Bins[k], w.bin) || math.Abs(d.Reference[k]-w.reference) > 0.04 {
			t.Errorf("%s: %+v", a.Column, d)
		}
	}
	if len(want) > 0 {
		t.Errorf("no alarm for %v", want)
	}
}
