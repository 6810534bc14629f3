package core

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A cut is taken where the rows reserved for evaluation begin, whatever the interval. It is taken again if its snapshot
// was lost.
func TestCutForProof(t *testing.T) {
	one := []int64{85}
	for _, test := range []struct {
		proofs      []int64
		every, lost int64 // number of rows between cuts, and the number of the snapshot that fails
		want        []int64
	}{
		{proofs: one, every: 0, want: []int64{90, 200}},
		{proofs: one, every: 70, want: []int64{70, 90, 160, 200}},
		{proofs: one, every: 70, lost: 2, want: []int64{70, 90, 90, 160, 200}},
		{proofs: one, every: 200, lost: 1, want: []int64{90, 90, 200}},
		{proofs: []int64{20, 40, 200}, want: []int64{20, 40, 200}},
		{proofs: []int64{25, 28, 130}, every: 70, want: []int64{30, 100, 130, 200}},
		{proofs: []int64{20, 40, 60}, lost: 2, want: []int64{20, 40, 40, 60, 200}},
	} {
		c := New(Config{Batch: 10, Every: test.every, Proofs: test.proofs, Partitions: 1, Shards: 1, Window: 1 << 20, End: tidemill.Cut{200}})
		var cuts []int64
		var last Effect
		step := func(ev Event) {
			for _, e := range slices.Clone(c.Step(&ev)) {
				switch e.Kind {
				case WriteAssignment:
					c.Step(&Event{Kind: Assigned})
				case TakeSnapshot:
					last, cuts = e, append(cuts, e.Cut[0])
				}
			}
		}
		report := func(at int64) {
			a := c.Assignment()
			step(Event{Kind: ReportIn, Report: wire.Report{
				Generation: a.Generation, Epoch: a.Partitions[0].Epoch, Routes: a.Routes(), Joined: true, Acked: at, Next: at,
				Offers: []wire.Offer{{First: c.grantedCut()[0], Step: 10, Count: (200 - c.grantedCut()[0]) / 10}},
			}})
		}
		step(Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0}}})
		step(Event{Kind: Members, Workers: map[string]int{"w": 1}, PS: []string{"p"}})
		step(Event{Kind: Recovered, Number: 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0}}})
		committed := tidemill.Assignment{Cut: tidemill.Cut{0}}
		report(0)
		for range 10 {
			snap := last
			if snap.Number == test.lost && test.lost > 0 {
				test.lost = 0
				step(Event{Kind: Lost, Number: snap.Number, Member: "p"})
				step(Event{Kind: Recovered, Number: snap.Number + 2, Assignment: committed})
				report(committed.Cut[0])
				continue
			}
			committed = tidemill.Assignment{Snapshot: snap.Number, Cut: snap.Cut, Generation: c.Assignment().Generation}
			step(Event{Kind: Written, Number: snap.Number, Member: "p", Written: &wire.Written{}})
			step(Event{Kind: Committed, Number: snap.Number})
			if c.Over() {
				break
			}
			report(snap.Cut[0])
		}
		if !c.Over() || !slices.Equal(cuts, test.want) {
			t.Errorf("every %d rows: cuts at %v, want %v; over: %v", test.every, cuts, test.want, c.Over())
		}
	}
}
