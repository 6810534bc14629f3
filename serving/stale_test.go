package serving

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

// A version becomes stale while it serves. Its answers are then marked as stale, or refused.
func TestStaleness(t *testing.T) {
	for _, refuse := range []bool{false, true} {
		made := time.Unix(1700000001, 0) // creation time of version 1
		var age atomic.Int64             // simulated age of the version
		age.Store(int64(time.Minute))
		w := start(t, Config{Models: []string{"m"}, MaxStaleness: time.Hour, RefuseStale: refuse, Now: func() time.Time { return made.Add(time.Duration(age.Load())) }})
		w.publish("m", 1)
		rows := predicttest.Rows(1, 1)
		defer rows.Release()
		a, err := w.server.Call(t.Context(), typed("m", rows))
		if err != nil || a.Stale || !a.Created.Equal(made) {
			t.Fatalf("%+v, %v", a, err)
		}
		age.Store(-int64(2 * time.Hour)) // the replica's clock is behind
		if a, err := w.server.Call(t.Context(), typed("m", rows)); err != nil || a.Stale {
			t.Errorf("a version of the future: %+v, %v", a, err)
		}
		age.Store(int64(2 * time.Hour))
		a, err = w.server.Call(t.Context(), typed("m", rows))
		if refuse && !errors.Is(err, tidemill.ErrUnavailable) || !refuse && (err != nil || !a.Stale) {
			t.Errorf("after two hours: %+v, %v", a, err)
		}
	}
}

// The polling interval grows with the number of models, so the total rate of polls is bounded.
func TestIdleByTheNumberOfModels(t *testing.T) {
	for models, want := range map[int]time.Duration{1: 10 * time.Second, 30: 10 * time.Second, 300: 100 * time.Second} {
		s := &Server{cfg: Config{Idle: 10 * time.Second}, models: map[string]*servedModel{}}
		for i := range models {
			s.models[strconv.Itoa(i)] = nil
		}
		if got := s.idlePollInterval(); got != want {
			t.Errorf("each of %d models is looked at every %v, not %v", models, got, want)
		}
	}
}
