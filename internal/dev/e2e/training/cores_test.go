package training

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"runtime"
	runtimetrace "runtime/trace"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/exp/trace"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/worker"
)

// useCores sets GOMAXPROCS for the nodes that the test starts next. The old value is restored after they have stopped.
func useCores(t *testing.T, n int) {
	before := runtime.GOMAXPROCS(n)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// mostComputingAtOnce runs f under an execution trace, and returns the largest number of batches that were computed at once.
func mostComputingAtOnce(t *testing.T, f func()) (most int) {
	t.Helper()
	var recorded bytes.Buffer
	if err := runtimetrace.Start(&recorded); err != nil {
		t.Fatal(err)
	}
	func() {
		defer runtimetrace.Stop()
		f()
	}()
	events, err := trace.NewReader(&recorded)
	if err != nil {
		t.Fatal(err)
	}
	for open := 0; ; {
		e, err := events.ReadEvent()
		switch {
		case errors.Is(err, io.EOF):
			return most
		case err != nil:
			t.Fatal(err)
		case e.Kind() == trace.EventRegionBegin && e.Region().Type == "compute":
			open++
			most = max(most, open)
		case e.Kind() == trace.EventRegionEnd && e.Region().Type == "compute":
			open--
		}
	}
}

// newBarrier returns a function whose first n calls wait for each other.
func newBarrier(t *testing.T, n int32) func() {
	var arrived atomic.Int32
	all := make(chan struct{})
	return func() {
		if arrived.Add(1) == n {
			close(all)
		}
		select {
		case <-all:
		case <-time.After(e2e.WaitTimeout):
			t.Errorf("%d of %d lanes compute at once", arrived.Load(), n)
		}
	}
}

// On 32 cores a worker computes all eight lanes at once, and the model is that of one slot and that of one core.
func TestAllLanesComputeAtOnce(t *testing.T) {
	const job = "time: {column: ts}\ncolumns: [{name: n, count: '*', by: [card], within: 1h}]\n" +
		"features: [{column: n}, {column: amount}, {column: card}, {column: shop}]\narchitecture: {kind: deepfm}\n" +
		"train: {lanes: 8, first_batch: 4096}\n"
	rows := shopData(testrun.Seed(t), 3*4096, 256)
	var want string
	for _, c := range []struct{ cores, slots, atOnce int }{{1, 0, 1}, {32, 1, 1}, {32, 0, 8}} {
		useCores(t, c.cores)
		// Each batch has bad labels, which a job with windows reports while it computes. The first batches wait for each
		// other there, so that the result does not depend on how many processors the machine really has.
		meet := newBarrier(t, int32(c.atOnce))
		s := e2e.Start(t, t.TempDir(), node.Config{Slots: c.slots, Worker: worker.Events{Bad: func(string, string, int) { meet() }}})
		byShop(s, "shops", "0", 1, rows)
		var digest string
		most := mostComputingAtOnce(t, func() {
			s.Submit(shopJob(t, "m", "shops", job, e2e.OnlyFirstAndLastVersions))
			digest = s.Finish("m").Digest
		})
		s.Stop()
		if want == "" {
			want = digest
		}
		if most != c.atOnce || digest != want {
			t.Errorf("%d cores, --slots %d: %d lanes at once and digest %s, want %d and %s", c.cores, c.slots, most, digest, c.atOnce, want)
		}
	}
}

// Submit and the job's status advise the same number of lanes, and a job that follows the advice gets none.
func TestAdviceForIdleCores(t *testing.T) {
	useCores(t, 6)
	// The worker stops after its first batch, so that the jobs stay behind their topic.
	resume := make(chan struct{})
	s := e2e.Start(t, t.TempDir(), node.Config{Worker: worker.Events{Batch: func(string, int, int, time.Duration, time.Duration) { <-resume }}})
	defer close(resume)
	s.Produce("rows", 1, []byte("x,y\n"+strings.Repeat("1,0\n2,1\n", 140_000)))
	advice := regexp.MustCompile(`idle cores: .* Submit it with train\.(lanes: \d+)`)
	submit := func(model, lanes string) (note []string, bound string) {
		st, err := s.SubmitText("model: "+model+"\nstream: {topic: rows}\nlabel: {column: y}\nfeatures: [{column: x}]\n"+
			"architecture: {kind: logistic}\ntrain: {batch: 128, "+lanes+"}\n", nil)
		if err != nil {
			t.Fatal(err)
		}
		var bounds []jobs.Bottleneck
		s.Until("the job has a bound", func() bool {
			bounds = s.Status(model).Bounds
			return len(bounds) > 0
		})
		if at := slices.IndexFunc(bounds, func(b jobs.Bottleneck) bool { return b.Kind == jobs.BoundCores }); at >= 0 {
			bound = bounds[at].What
		}
		return advice.FindStringSubmatch(strings.Join(st.Notes, "\n")), bound
	}
	note, bound := submit("narrow", "")
	if note == nil || note[1] != "lanes: 6" || !strings.HasPrefix(bound, note[0]) {
		t.Fatalf("submit advises %q, and the status %q", note, bound)
	}
	if note, bound = submit("wide", note[1]); note != nil || bound != "" || len(s.Status("wide").Lanes) != 6 {
		t.Errorf("with %d lanes, submit advises %q, and the status %q", len(s.Status("wide").Lanes), note, bound)
	}
}
