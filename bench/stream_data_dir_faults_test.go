package bench

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// The slow faults are drawn in long runs and on request, and only where they can be carried out.
func TestSlowKinds(t *testing.T) {
	for _, c := range []struct {
		cfg     ChaosConfig
		network bool
		want    []string
		refused bool
	}{
		{cfg: ChaosConfig{Lasts: slowFrom - time.Second}, network: true},
		{cfg: ChaosConfig{Lasts: slowFrom}, network: true, want: slowKinds},
		{cfg: ChaosConfig{Lasts: slowFrom}},
		{cfg: ChaosConfig{Lasts: slowFrom, Kinds: []string{faultKill}}, network: true},
		{cfg: ChaosConfig{Lasts: time.Second, Kinds: []string{faultKill, faultMove}}, network: true, want: []string{faultMove}},
		{cfg: ChaosConfig{Lasts: slowFrom, Store: "s3://b"}, network: true, want: []string{faultBlock}},
		{cfg: ChaosConfig{Kinds: []string{faultRestore}, Stream: "nats://a"}, network: true, refused: true},
		{cfg: ChaosConfig{Kinds: []string{faultBlock}}, refused: true},
	} {
		got, err := enabledSlowFaultKinds(&c.cfg, c.network)
		if !slices.Equal(got, c.want) || errors.Is(err, tidemill.ErrInvalid) != c.refused {
			t.Errorf("%+v, network %v: %v, %v", c.cfg, c.network, got, err)
		}
		p := &faultPlanner{r: rand.New(rand.NewPCG(7, 3)), network: true, disk: true, every: time.Second, slow: got}
		drawn := map[string]bool{}
		for range 1000 {
			drawn[p.next().kind] = true
		}
		for _, k := range slowKinds {
			if drawn[k] != slices.Contains(got, k) {
				t.Errorf("with %v, %s is drawn: %v", got, k, drawn[k])
			}
		}
	}
}
