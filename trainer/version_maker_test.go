package trainer

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// balkyStore fails the first read of each blob.
type balkyStore struct {
	shakyStore
	asked sync.Map // names of the blobs that have been requested
}

func (s *balkyStore) NewRangeReader(ctx context.Context, name string, offset, length int64, opts *driver.ReaderOptions) (driver.Reader, error) {
	if _, known := s.asked.LoadOrStore(name, true); !known {
		return nil, tidemill.ErrUnavailable
	}
	return s.shakyStore.NewRangeReader(ctx, name, offset, length, opts)
}

type storeWriter struct {
	bytes.Buffer
	close func(data []byte) error
}

func (w *storeWriter) Close() error { return w.close(w.Bytes()) }

func (s *balkyStore) NewTypedWriter(ctx context.Context, name, _ string, opts *driver.WriterOptions) (driver.Writer, error) {
	return &storeWriter{close: func(data []byte) error {
		return s.in.WriteAll(ctx, name, data, &blob.WriterOptions{IfNotExist: opts.IfNotExist})
	}}, nil
}

// Transient read errors lose no version, whether it comes from a job's last snapshot or from a previous leader. The job
// stays busy until each version has its decision.
func TestReadsThatFailCostNoVersion(t *testing.T) {
	for _, found := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store := &balkyStore{shakyStore: shakyStore{in: memblob.OpenBucket(nil)}}
			store.up.Store(true)
			b := blob.NewBucket(store)
			defer b.Close()
			stream := mem.New(mem.Config{})
			defer stream.Close()
			topic, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
			must(t, err)
			rows := predicttest.Rows(10, 1)
			defer rows.Release()
			_, err = topic.Append(t.Context(), 0, rows, "")
			must(t, err)
			a := ended(t, store.in, tidemill.JobFinished)
			probes := []byte(nil)
			if found {
				files := predicttest.RandomVersionFiles(t, "m", 1)
				must(t, snapshot.WriteVersion(t.Context(), store.in, files)) // a version of an earlier snapshot
				probes = files.Probes.Rows
			}
			tr, stop := leads(t, Config{Bucket: b, Source: stream}, a)
			defer stop()
			retry.Sleep(t.Context(), time.Minute)
			numbers, err := registry.ListVersions(t.Context(), store.in, "m")
			if err != nil || len(numbers) != map[bool]int{false: 1, true: 2}[found] {
				t.Fatalf("found %v: versions %v: %v", found, numbers, err)
			}
			made, err := snapshot.ReadVersion(t.Context(), store.in, "m", numbers[len(numbers)-1])
			if err != nil || made.Version.Snapshot != 1 || len(made.Probes.Rows) == 0 || found && !bytes.Equal(made.Probes.Rows, probes) {
				t.Errorf("found %v: the last version is of snapshot %d, with %d bytes of rows to compare answers on: %v", found, made.Version.Snapshot, len(made.Probes.Rows), err)
			}
			if kept, err := predict.DecodeRows(made.Probes.Rows); err != nil || !found && kept.Schema().HasField("y") {
				t.Errorf("a version keeps columns that no prediction needs: %v: %v", kept.Schema(), err)
			}
			for _, n := range numbers {
				if !tr.Busy("m") {
					t.Errorf("found %v: version %d has no decision, and nothing is left to do", found, n)
				}
				_, err := registry.WriteDecision(t.Context(), store.in, tidemill.Decision{Model: "m", Version: n, Decision: tidemill.Held})
				must(t, err)
				retry.Sleep(t.Context(), 10*time.Second)
			}
			if tr.Busy("m") {
				t.Errorf("found %v: every version has its decision, and the job is busy", found)
			}
		})
	}
}

// With gate.every, the last snapshot before a stream falls silent still becomes a candidate when it is due. A job's
// first version does not wait.
func TestCandidatesAtTheirOwnPace(t *testing.T) {
	for _, taken := range []uint64{0, 1} { // the job's generation when the trainer takes it over
		synctest.Test(t, func(t *testing.T) {
			b := memblob.OpenBucket(nil)
			defer b.Close()
			batch := predicttest.Rows(10, 1)
			defer batch.Release()
			stream := mem.New(mem.Config{MaxBytes: int64(rows.Size(batch))}) // a small stream, which drops all rows that are not retained
			defer stream.Close()
			topic, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
			must(t, err)
			must(t, topic.Retain(t.Context(), "m", tidemill.Cut{0}))
			_, err = topic.Append(t.Context(), 0, batch, "")
			must(t, err)
			a := ended(t, b, tidemill.JobRunning)
			a.Spec.Gate.Every, a.Generation = time.Hour, taken
			r := newJobRunner(New(Config{Bucket: b, Source: stream, Logger: slog.New(slog.DiscardHandler)}), a, 0)
			r.schema = predicttest.Schema()
			err = r.setNextSpec(t.Context(), &a.Spec)
			must(t, err)
			r.cleaner, err = newGarbageCollector(r)
			must(t, err)
			o := newVersionMaker(r)
			chain, err := snapshot.ManifestChain(b, "m")
			must(t, err)
			_, first, err := snapshot.LatestRecordNumber(t.Context(), chain)
			must(t, err)
			ctx, stop := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				o.run(ctx)
			}()
			versions := func(after time.Duration, want ...int64) {
				t.Helper()
				retry.Sleep(t.Context(), after)
				synctest.Wait()
				numbers, err := registry.ListVersions(t.Context(), b, "m")
				var of []int64
				for _, n := range numbers {
					files, err := snapshot.ReadVersion(t.Context(), b, "m", n)
					must(t, err)
					of = append(of, files.Version.Snapshot)
					if len(files.Probes.Rows) == 0 {
						t.Errorf("version %d has no probe rows", n)
					}
				}
				if err != nil || !slices.Equal(of, want) {
					t.Errorf("generation %d: versions of snapshots %v, want %v: %v", taken, of, want, err)
				}
			}
			commit := func(n int64) {
				m := *first
				m.Number, m.Created = n, time.Now()
				o.enqueueSnapshot(&m)
			}
			commit(1)
			versions(time.Minute, 1)
			_, err = topic.Append(t.Context(), 0, batch, "") // these rows displace the rows before the cut
			must(t, err)
			commit(2)
			versions(time.Minute, 1)
			versions(time.Hour, 1, 2)
			commit(3)
			versions(time.Hour, 1, 2, 3)
			stop()
			<-done
		})
	}
}

// Snapshots become versions in order, and streams retain the rows after their cuts until a judge acknowledges the
// versions.
func TestVersionsComeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := &holds{Stream: mem.New(mem.Config{})}
		defer stream.Close()
		topic, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
		must(t, err)
		batch := predicttest.Rows(50, 1)
		defer batch.Release()
		_, err = topic.Append(t.Context(), 0, batch, "")
		must(t, err)
		sessions, err := lease.NewMem(lease.Options{TTL: time.Hour})
		must(t, err)
		a := ended(t, b, tidemill.JobRunning)
		r := newJobRunner(New(Config{Bucket: b, Source: stream, Sessions: sessions, Logger: slog.New(slog.DiscardHandler)}), a, 0)
		r.schema = predicttest.Schema()
		err = r.setNextSpec(t.Context(), &a.Spec)
		must(t, err)
		r.cleaner, err = newGarbageCollector(r)
		must(t, err)
		o := newVersionMaker(r)
		chain, err := snapshot.ManifestChain(b, "m")
		must(t, err)
		_, m, err := snapshot.LatestRecordNumber(t.Context(), chain)
		must(t, err)
		for n := int64(1); n <= 3; n++ {
			next := *m
			next.Number, next.Cut = n, tidemill.Cut{10 * n}
			o.enqueueSnapshot(&next)
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			o.run(ctx)
		}()
		retry.Sleep(t.Context(), 10*time.Second)
		for n := int64(1); n <= 3; n++ {
			if v, err := registry.ReadVersionMetadata(t.Context(), b, "m", n); err != nil || v.Snapshot != n {
				t.Errorf("version %d is of snapshot %d: %v", n, v.Snapshot, err)
			}
		}
		if cut := stream.cut.Load(); cut == nil || (*cut)[0] != 10 {
			t.Errorf("while nobody judges the stream keeps rows from %v on", cut)
		}
		value, err := json.Marshal(wire.JudgeStatus{Seen: 2, From: tidemill.Cut{25}})
		must(t, err)
		_, err = sessions.Create(t.Context(), wire.JudgePrefix+"m", value)
		must(t, err)
		retry.Sleep(t.Context(), 10*time.Second)
		if cut := stream.cut.Load(); (*cut)[0] != 25 {
			t.Errorf("for a judge who is at 25 the stream keeps rows from %v on", *cut)
		}
		stop()
		<-done
	})
}

// holds is a fake stream that records the last cut passed to Retain.
type holds struct {
	*mem.Stream
	cut atomic.Pointer[tidemill.Cut]
}

type heldTopic struct {
	source.Topic
	s *holds
}

func (s *holds) Open(ctx context.Context, topic string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, topic)
	return &heldTopic{t, s}, err
}

func (t *heldTopic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	t.s.cut.Store(&cut)
	return t.Topic.Retain(ctx, holder, cut)
}
