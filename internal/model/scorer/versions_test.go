package scorer

import (
	"slices"
	"syscall"
	"testing"

	"github.com/tidemill/tidemill/internal/compute/engine"
	versions "github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

func load(t *testing.T, f *snapshot.VersionFiles, isolator engine.Isolator) *versions.Model {
	t.Helper()
	m, err := versions.LoadWithCrashIsolation(f, isolator)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

// onlyChild returns the host's process, and fails if it has several.
func onlyChild(t *testing.T, h *Host) (p *process) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.all) != 1 {
		t.Fatalf("%d children", len(h.all))
	}
	for w := range h.all {
		w.mu.Lock()
		p = w.p
		w.mu.Unlock()
	}
	return p
}

func TestFurtherOutputsComeFromTheChild(t *testing.T) {
	s := load(t, predicttest.VersionWithOutputs(t, "m", 1), host(t, "stands in", nil)).NewScorer()
	check := func(predictions []float32, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		for k := 1; k <= 2; k++ {
			if got, want := s.GraphOutput(k), predicttest.GraphOutput(k, predictions); !slices.Equal(got, want) {
				t.Errorf("output %d is %v, want %v", k, got, want)
			}
		}
	}
	for seed, n := range []int{7, 0, 3} {
		rows := predicttest.Rows(n, uint64(seed))
		defer rows.Release()
		check(s.Predict(nil, rows))
		others := predicttest.Rows(n+1, 9)
		defer others.Release()
		predictions, _, err := s.Evaluate(others)
		check(predictions, err)
	}
}

// Versions and their live updates share one child. The child holds tensors only for open states, and receives
// them again after a restart.
func TestLiveUpdatesInAChild(t *testing.T) {
	for _, zeroStart := range []bool{true, false} { // a start from the baseline wraps the engine
		files := func(n int64) *snapshot.VersionFiles {
			spec := predicttest.Spec("m")
			spec.Former.ZeroStart = zeroStart
			f := predicttest.RandomVersion(t, spec, n)
			f.Spec.Engine = "tensorflow"
			return f
		}
		check := func(m *versions.Model) {
			t.Helper()
			if rows, diff, err := m.CheckProbeRows(); err != nil || rows == 0 || diff != 0 {
				t.Fatalf("zero start %t, cut %v: %d probe rows differ by %v: %v", zeroStart, m.Version().Cut, rows, diff, err)
			}
		}
		h := host(t, "stands in", nil)
		stored := load(t, files(1), h)
		check(stored)
		first := onlyChild(t, h)
		live := stored
		for n := int64(2); n < 12; n++ {
			next, err := live.WithDelta(predicttest.DeltaTo(t, 1, files(n)), nil)
			if err != nil {
				t.Fatal(err)
			}
			check(next)
			check(live)
			if live != stored {
				live.Close()
			}
			live = next
		}
		check(load(t, files(20), h))
		check(stored)
		first.mu.Lock()
		sets := len(first.sent)
		first.mu.Unlock()
		if onlyChild(t, h) != first || sets != 3 {
			t.Errorf("the child was replaced, or has %d sets of tensors for 3 states", sets)
		}

		_ = syscall.Kill(first.cmd.Process.Pid, syscall.SIGKILL)
		<-first.ended
		check(stored)
		stored.Close()
		check(live)
		live.Close()
	}
}
