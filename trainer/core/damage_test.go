package core

import (
	"maps"
	"testing"

	"github.com/tidemill/tidemill"
)

// After a damaged snapshot the next one is written whole, and later ones build on it. It does not wait for new rows,
// but if it is damaged too, its successor does.
func TestDamagedSnapshotsAreWrittenAnew(t *testing.T) {
	c, step := bounded(t, 100, tidemill.BadBudget{})
	bases := map[int64]int64{}
	seen := func(ev Event) []Effect {
		out := step(ev)
		for _, e := range out {
			if e.Kind == TakeSnapshot {
				bases[e.Number] = e.Base
			}
		}
		return out
	}
	want := func(what string, b map[int64]int64) {
		t.Helper()
		if !maps.Equal(bases, b) {
			t.Fatalf("%s: snapshots are written on top of %v, want %v", what, bases, b)
		}
		clear(bases)
	}
	cut(t, c, seen, 1, 10, 0)
	want("nothing is damaged", map[int64]int64{2: 1})
	seen(Event{Kind: Damaged, Number: 1})
	cut(t, c, seen, 2, 20, 0)
	want("1 is damaged", map[int64]int64{3: 0})
	seen(Event{Kind: Damaged, Number: 2})
	cut(t, c, seen, 3, 30, 0)
	want("2 is damaged too, and 3 is whole", map[int64]int64{4: 3})

	seen(Event{Kind: Pause})
	cut(t, c, seen, 4, 40, 0)
	want("the job is paused", map[int64]int64{})
	seen(Event{Kind: Damaged, Number: 4})
	want("no row comes", map[int64]int64{5: 0})
	cut(t, c, seen, 5, 40, 0)
	seen(Event{Kind: Damaged, Number: 5})
	want("the whole one is damaged", map[int64]int64{})
	seen(Event{Kind: Resume})
	want("rows come again", map[int64]int64{6: 0})
}
