package core

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestKeeps(t *testing.T) {
	for _, c := range []struct {
		t    tidemill.TrainSpec
		want int
	}{
		{tidemill.TrainSpec{Staleness: 4}, 0},
		{tidemill.TrainSpec{Staleness: 4, HotRows: 10}, 4},
		{tidemill.TrainSpec{Staleness: 4, HotRows: 10, HotBatches: 2}, 2},
		{tidemill.TrainSpec{Staleness: -1, HotRows: 10, HotBatches: 7}, 7},
		{tidemill.TrainSpec{Staleness: -1, HotRows: 10}, 0},
		{tidemill.TrainSpec{HotRows: 10, HotBatches: 2}, 0},
	} {
		if got := Keeps(&c.t); got != c.want {
			t.Errorf("%+v: %d, not %d", c.t, got, c.want)
		}
	}
}

// At staleness 0, or without Keep, no batch may reuse rows that another batch pulled.
func TestNothingIsKeptInRounds(t *testing.T) {
	for _, cfg := range []Config{{PS: 1, Keep: 3}, {PS: 1, Staleness: 3}} {
		c := New(cfg)
		c.Step(&Event{Kind: Begin})
		c.Step(&Event{Kind: Fenced})
		es := c.Step(&Event{Kind: Granted, Run: run(1, 3, tidemill.PartRun{Step: 4})})
		for range 3 {
			if b := es[len(es)-1].Batch; es[len(es)-1].Kind != SendPull || b.Oldest <= b.Number {
				t.Fatalf("%+v: batch %d may use what was pulled for %d", cfg, b.Number, b.Oldest)
			}
			c.Step(&Event{Kind: Pulled})
			c.Step(&Event{Kind: Computed})
			es = c.Step(&Event{Kind: Pushed})
		}
	}
}
