package streams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

const tornJob = `
model: torn
stream: {topic: torn}
label: {column: y, positive: 1}
features:
  - {name: x, column: x}
architecture: {kind: logistic}
optimizer: {sparse: {adagrad: {lr: 0.1}}, dense: {adagrad: {lr: 0.1}}}
train: {batch: 8, linger: 20ms, snapshot: {every: 100 rows}, max_bad_rows: 50%}
gate: {mode: off}
`

// torn returns the record value for row i, and reports whether it is a valid row.
func torn(i int) (value []byte, good bool) {
	row := fmt.Appendf(nil, `{"x":%g,"y":%d}`, float64(i%10)/10, i%10/5)
	if i%23 != 7 {
		return row, true
	}
	switch i / 23 % 6 {
	case 0:
		return row[:len(row)-3], false // a truncated record, as if the producer died while writing
	case 1:
		return []byte{}, false
	case 2:
		return []byte(`[1, 2]`), false
	case 3:
		return []byte(`{"x":"much","y":1}`), false
	case 4:
		return []byte{0xff, 0xfe, 0x00, '{'}, false
	default:
		return append(row, row...), false
	}
}

// records is a topic of JSON records on a fake broker.
type records struct {
	t    *testing.T
	c    *kfake.Cluster
	prod *kgo.Client
}

func newRecords(t *testing.T, partitions int32) *records {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.CreateTopic("torn", partitions, nil); err != nil {
		t.Fatal(err)
	}
	prod, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(prod.Close)
	return &records{t, c, prod}
}

// add appends the rows [from, next). Row i goes to partition i mod partitions.
func (r *records) add(partitions, from, next int) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), e2e.WaitTimeout)
	defer cancel()
	var all []*kgo.Record
	for i := from; i < next; i++ {
		value, _ := torn(i)
		all = append(all, &kgo.Record{Topic: "torn", Partition: int32(i % partitions), Value: value})
	}
	if err := r.prod.ProduceSync(ctx, all...).FirstErr(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *records) job() *spec.Document {
	return e2e.Parse(r.t, []byte(tornJob), func(s *tidemill.Spec) {
		s.Stream.Kafka = &tidemill.KafkaSpec{Brokers: r.c.ListenAddrs(), Format: tidemill.KafkaJSON, Schema: []tidemill.ColumnSpec{
			{Name: "x", Type: "float64"}, {Name: "y", Type: "int64"},
		}}
		s.Train.UntilEnd = false
	})
}

// Undecodable records become dead letters with their raw bytes, exactly once despite restarts. A replay reports that
// they still cannot be decoded.
func TestUndecodableRecords(t *testing.T) {
	t.Parallel()
	const rows, partitions = 1500, 2
	bad := 0
	for i := range rows {
		if _, good := torn(i); !good {
			bad++
		}
	}
	r := newRecords(t, partitions)
	r.add(partitions, 0, rows/2)
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	s.Submit(r.job())
	for _, at := range []int64{1, rows / 4} {
		s.Until("some rows are trained", func() bool { return s.Status("torn").Examples >= at })
		s.Stop()
		s = e2e.Start(t, dir, node.Config{})
	}
	r.add(partitions, rows/2, rows)
	var st jobs.Status
	s.Until("all rows are trained", func() bool {
		st = s.Status("torn")
		if st.State != tidemill.JobRunning {
			t.Fatalf("the job is %s: %s", st.State, st.Reason)
		}
		return st.Examples >= int64(rows-bad)
	})
	s.Savepoint("torn", "all")
	s.Until("all bad records are put aside", func() bool { st = s.Status("torn"); return st.BadRows >= int64(bad) })
	if want := map[string]int64{tidemill.BadDecode: int64(bad)}; st.Examples != int64(rows-bad) || st.BadRows != int64(bad) || !maps.Equal(st.Bad.Counts, want) {
		t.Errorf("%d examples and %d bad rows %v, want %d and %v", st.Examples, st.BadRows, st.Bad.Counts, rows-bad, want)
	}
	letters := s.AwaitDeadLetters("torn")
	seen := map[int]bool{}
	for _, l := range letters {
		i := int(l.Offset)*partitions + l.Partition
		value, good := torn(i)
		if seen[i] || good || l.Cause != tidemill.BadDecode || l.Reason == "" || !bytes.Equal(l.Raw, value) {
			t.Errorf("row %d is a letter (again: %v), good %v: %+v holds %q", i, seen[i], good, l, l.Raw)
		}
		seen[i] = true
	}
	if len(letters) != bad {
		t.Errorf("%d letters of %d bad records", len(letters), bad)
	}
	if again := replay(s, "torn", "", 0); again.Replayed != 0 || again.Undecoded != bad {
		t.Errorf("replayed: %+v; %d records cannot be decoded", again, bad)
	}
	s.Stop()
}

// A job waits for a broker that is temporarily unavailable. It skips no rows, and continues from where it stopped.
func TestBrokerAway(t *testing.T) {
	t.Parallel()
	testrun.SkipUnlessSlow(t, "the stream stays away for longer than a lease")
	const half, partitions = 600, 2
	good := func(rows int) (n int64) {
		for i := range rows {
			if _, ok := torn(i); ok {
				n++
			}
		}
		return n
	}
	r := newRecords(t, partitions)
	var away atomic.Bool
	var refused atomic.Int64
	// Break the connection for reads only, so that producing still works.
	for _, key := range []kmsg.Key{kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch} {
		r.c.ControlKey(key.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			r.c.KeepControl()
			if !away.Load() {
				return nil, nil, false
			}
			refused.Add(1)
			return nil, errors.New("away"), true
		})
	}
	r.add(partitions, 0, half)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Submit(r.job())
	s.Until("the first half is trained", func() bool { return s.Status("torn").Examples == good(half) })
	away.Store(true)
	back := time.Now().Add(5 * time.Second)
	s.Until("the broker has been away for five seconds", func() bool { return refused.Load() >= 3 && time.Now().After(back) })
	r.add(partitions, half, 2*half) // requests sent before the outage have been answered by now
	before := refused.Load()
	s.Until("somebody asks for more", func() bool { return refused.Load() > before })
	if st := s.Status("torn"); st.State != tidemill.JobRunning {
		t.Errorf("while the broker is away the job is %s: %s", st.State, st.Reason)
	}
	away.Store(false)
	var st jobs.Status
	s.Until("all rows are trained", func() bool {
		st = s.Status("torn")
		if st.State != tidemill.JobRunning {
			t.Fatalf("the job is %s: %s", st.State, st.Reason)
		}
		return st.Examples >= good(2*half)
	})
	s.Savepoint("torn", "all")
	st = s.Status("torn")
	if want := 2*half - good(2*half); st.Examples != good(2*half) || st.BadRows != want || st.Bad.Counts[tidemill.BadDecode] != want {
		t.Errorf("%d examples and %d bad rows %v; only the %d that cannot be decoded may be put aside", st.Examples, st.BadRows, st.Bad.Counts, want)
	}
	s.Stop()
}
