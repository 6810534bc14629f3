package streams

import (
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/node"
)

// TestRowsThatTheStreamHasLost deletes a message from the middle of a log, as disk damage on the server would. Each of
// its rows is recorded as skipped by its offset, and all other rows are trained. A restart midway gives the same
// result.
func TestRowsThatTheStreamHasLost(t *testing.T) {
	const n, partitions, message = 1200, 2, 20
	b, err := broker.Start(broker.Config{Dir: t.TempDir(), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() }) // this cleanup runs after the node has stopped
	cfg, dir := node.Config{StreamURL: b.URL()}, t.TempDir()
	s := e2e.Start(t, dir, cfg)
	for from := 0; from < n; from += message * partitions {
		fillDead(s, partitions, from, from+message*partitions)
	}
	nc, err := b.Conn(s.Ctx)
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	log, err := js.Stream(s.Ctx, "TIDEMILL_dead_0")
	if err == nil {
		err = log.DeleteMsg(s.Ctx, 3)
	}
	if err != nil {
		t.Fatal(err)
	}
	lost := func(partition int, offset int64) bool { return partition == 0 && offset/message == 2 }

	want, bad := map[string]int64{tidemill.BadDecode: message}, int64(message)
	for i := range n {
		if c := poison(i); c != "" && !lost(i%partitions, int64(i/partitions)) {
			want[c]++
			bad++
		}
	}
	digests := map[string]bool{}
	for _, job := range []string{"one", "two"} {
		s.Submit(e2e.Parse(t, []byte(strings.Replace(strings.ReplaceAll(deadJob, "%%", "%"), "%d", "0", 1)), func(spec *tidemill.Spec) { spec.Model = job }))
		if job == "two" {
			s.Until("some rows are trained", func() bool { return s.Status(job).Examples > 0 })
			s.Stop()
			s = e2e.Start(t, dir, cfg)
		}
		st := s.Finish(job)
		if st.Examples != n-bad || !maps.Equal(st.Bad.Counts, want) {
			t.Errorf("%d examples and bad rows %v; want %d and %v", st.Examples, st.Bad.Counts, n-bad, want)
		}
		found := 0
		for _, l := range s.AwaitDeadLetters(job) {
			if lost(l.Partition, l.Offset) != (l.Cause == tidemill.BadDecode) {
				t.Errorf("a letter about partition %d offset %d: %s, %s", l.Partition, l.Offset, l.Cause, l.Reason)
			}
			if l.Cause == tidemill.BadDecode {
				found++
			}
		}
		if found != message {
			t.Errorf("%d letters about %d lost rows", found, message)
		}
		digests[s.Manifest(job).Digest.String()] = true
	}
	if len(digests) != 1 {
		t.Errorf("two runs give %d results", len(digests))
	}
}
