package order

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// One stamp in the future holds up its partition, unless stamps are checked.
func TestWrongStamp(t *testing.T) {
	const rows = 20
	for _, check := range []bool{false, true} {
		m := NewMerge(MergeConfig{From: tidemill.Cut{0, 0}}, tidemill.Cut{rows, rows})
		for p := range 2 {
			var all []Row
			for i := range int64(rows) {
				all = append(all, Row{Offset: i, Time: NoTime, Written: 2*i + int64(p), CheckWritten: check})
			}
			if p == 0 {
				all[5].Written = 1 << 60
			}
			m.Add(p, all, rows, rows)
			m.Release(p, rows)
		}
		m.Take(nil, rows)
		if got := []int64{m.parts[0].next, m.parts[1].next}; slices.Equal(got, []int64{rows / 2, rows / 2}) != check {
			t.Errorf("with CheckWritten %v, the first half of the log ends at %v", check, got)
		}
	}
}
