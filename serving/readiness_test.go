package serving

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
)

// A starting replica becomes ready although one model cannot be loaded, and serves the other.
func TestReadyDespiteUnloadableModel(t *testing.T) {
	first := start(t, Config{})
	first.publish("m", 1)
	first.crown("missing", 1) // the version's files were never written
	chain, err := registry.ChampionChain(first.store, "damaged")
	if err == nil {
		err = first.store.WriteAll(t.Context(), chain.Name(1), []byte("damaged"), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, models := range [][]string{nil, {"m", "missing", "damaged"}} {
		w := start(t, Config{Store: first.store, Models: models})
		for deadline := time.Now().Add(time.Minute); !w.server.Ready(); runtime.Gosched() {
			if time.Now().After(deadline) {
				t.Fatalf("models %q: the replica does not become ready", models)
			}
		}
		w.answers("", "1")
		if ready, _ := w.server.ModelReady(t.Context(), "missing", ""); ready {
			t.Errorf("models %q: the model without files is ready", models)
		}
	}
}

// Readiness waits for a model that is still loading or briefly unavailable, and needs one model that can answer.
func TestReadinessAfterFailedLoads(t *testing.T) {
	outage, broken := tidemill.ErrUnavailable, errors.New("broken")
	for name, c := range map[string]struct {
		otherLoaded bool
		attempts    []error
		want        bool
	}{
		"still loading":  {true, nil, false},
		"short outage":   {true, []error{outage, outage, outage, outage}, false},
		"two outages":    {true, []error{outage, outage, outage, nil, outage, outage}, false},
		"long outage":    {true, []error{outage, outage, outage, outage, outage}, true},
		"broken":         {true, []error{broken}, true},
		"too large":      {true, []error{tidemill.ErrFull}, true},
		"nothing loaded": {false, []error{broken}, false},
	} {
		s, err := New(Config{Store: start(t, Config{}).store})
		if err != nil {
			t.Fatal(err)
		}
		s.scanned = true
		m, _ := s.registerModel("m")
		other, _ := s.registerModel("other")
		other.chainRead.Store(true)
		if c.otherLoaded {
			other.champion.Store(&version{})
		}
		s.updateReadiness()
		for _, err := range c.attempts {
			s.recordLoadAttempt(m, err)
		}
		if s.Ready() != c.want {
			t.Errorf("%s: ready is %v", name, !c.want)
		}
	}
}
