package integrity

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	"github.com/tidemill/tidemill/internal/net/lease/natskv"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	m.Run()
}

const recordsBucket = "RECORDS"

var (
	buckets = []jetstream.StreamConfig{natsource.TopicsBucketConfig(), natskv.ReplacementConfig(recordsBucket)}
	schema  = arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "text", Type: arrow.BinaryTypes.String, Nullable: true}}, nil)
)

// store is a running broker with its guard, the topic ev, and a bucket of records. The id of a row is its offset.
type store struct {
	t       *testing.T
	dir     string
	guard   *Guard
	broker  *broker.Broker
	nc      *nats.Conn
	stream  *natsource.Stream
	topic   source.Topic
	records *natskv.Store
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDir(t *testing.T) string { return filepath.Join(t.TempDir(), "stream") }

// tryOpen starts a broker. It returns the guard's refusal, and fails the test for other errors.
func tryOpen(t *testing.T, dir string) (*store, error) {
	t.Helper()
	s := &store{t: t, dir: dir, guard: NewGuard(dir, buckets, slog.New(slog.DiscardHandler))}
	var err error
	if s.broker, err = broker.Start(broker.Config{Dir: dir, Guard: s.guard, Unsynced: true}); err != nil {
		return nil, err
	}
	t.Cleanup(func() { s.broker.Close() })
	s.nc, err = s.broker.Conn(t.Context())
	must(t, err)
	s.stream, err = natsource.New(s.nc, natsource.Config{Witness: s.guard.RecordEnd, AllReadCompact: func(context.Context) bool { return true }})
	must(t, err)
	t.Cleanup(func() { s.stream.Close() })
	s.records, err = natskv.Open(t.Context(), s.nc, recordsBucket, natskv.Options{})
	must(t, err)
	s.topic, err = s.stream.Create(t.Context(), "ev", 2, schema)
	return s, err
}

func open(t *testing.T, dir string) *store {
	t.Helper()
	s, err := tryOpen(t, dir)
	must(t, err)
	return s
}

func (s *store) close() {
	s.t.Helper()
	must(s.t, s.stream.Close())
	must(s.t, s.broker.Close())
}

func (s *store) info() source.Info {
	s.t.Helper()
	info, err := s.topic.Info(s.t.Context())
	must(s.t, err)
	return info
}

// append appends n rows with the given bytes of text each. The first has the id first, which must become its offset.
func (s *store) append(p int, first int64, n, textBytes int) {
	s.t.Helper()
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := range int64(n) {
		b.Field(0).(*array.Int64Builder).Append(first + i)
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprintf("row-%d;%s", first+i, strings.Repeat("x", textBytes)))
	}
	rows := b.NewRecordBatch()
	defer rows.Release()
	got, err := s.topic.Append(s.t.Context(), p, rows, "")
	if err != nil || got.First != first {
		s.t.Fatalf("the append to partition %d got the offsets %v, want %d: %v", p, got, first, err)
	}
}

// lostOffsets reads a partition, and returns the offsets for which it has no row.
func (s *store) lostOffsets(p int) (lost []int64) {
	s.t.Helper()
	info := s.info()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for b, err := range source.Scan(ctx, s.topic, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, 1000) {
		must(s.t, err)
		for i, id := range b.Rows.Column(0).(*array.Int64).Int64Values() {
			if id != b.Offset(i) {
				s.t.Fatalf("offset %d of partition %d has row %d", b.Offset(i), p, id)
			}
		}
		for _, bad := range b.Bad {
			lost = append(lost, bad.Offset)
		}
	}
	return lost
}

// reportedOffsets returns the offsets of a partition that the incidents list.
func (s *store) reportedOffsets(p int) (lost []int64) {
	s.t.Helper()
	incidents, err := ReadIncidents(s.dir)
	must(s.t, err)
	for _, l := range incidents.Losses {
		for at := l.Offsets.First; l.Partition == p && at < l.Offsets.Next; at++ {
			lost = append(lost, at)
		}
	}
	return lost
}

// awaitWitness waits until the witness has the newest record of both buckets, and the topics bucket has the partitions' ends.
func (s *store) awaitWitness() {
	s.t.Helper()
	must(s.t, s.stream.Close())
	js, err := jetstream.New(s.nc)
	must(s.t, err)
	for _, bucket := range buckets {
		stream, err := js.Stream(s.t.Context(), bucket.Name)
		must(s.t, err)
		last, err := stream.GetMsg(s.t.Context(), stream.CachedInfo().State.LastSeq)
		must(s.t, err)
		proctest.Until(s.t, time.Minute, "the witness", func() bool { return s.guard.witness.Load().get(last.Subject).Seq == last.Sequence })
	}
}

// copyDir returns a copy of a broker's directory. A copy of a running broker's is what a kill would leave.
func copyDir(t *testing.T, dir string) string {
	t.Helper()
	to := newDir(t)
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func streamIn(dir, name string) storefile.Stream {
	return storefile.Stream(filepath.Join(storefile.StreamsDir(dir), name))
}

func filesIn(t *testing.T, dir string) (all []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			all = append(all, path)
		}
		return err
	}))
	return all
}

// edit changes a file in place, and keeps its time, as a fault of the disk does.
func edit(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	info, err := os.Stat(path)
	must(t, err)
	data, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, change(data), 0o600))
	must(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
}

// flipIn returns a change that flips a bit in the last occurrence of text.
func flipIn(text string) func([]byte) []byte {
	return func(b []byte) []byte {
		b[strings.LastIndex(string(b), text)] ^= 1
		return b
	}
}
