//go:build unix

package roles

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/ps"
	"github.com/tidemill/tidemill/trainer"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/worker"
)

var sizes = flag.String("nodes", "", "cluster sizes for which TestScale prints a table, such as 125,250,500,1000")

// The work grows with the cluster: there is one job for each node.
const (
	scalePartitions = 10 // partitions per job
	scaleShards     = 4
	scaleRounds     = 4 // rounds that each job trains
	scaleIdle       = 30 * time.Second
)

// TestScale runs clusters without faults, and counts their traffic. One node is the trainer, a tenth are parameter servers, and
// the rest are workers.
func TestScale(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		if *sizes == "" {
			s := runScale(t, 40)
			if want := int64(40 * scalePartitions); s.links.Load() != want {
				t.Errorf("%d links to the trainer for %d partitions", s.links.Load(), want)
			}
			if mean := 40 * scalePartitions / 35; s.busiest > 2*mean {
				t.Errorf("one worker has %d partitions, and the mean is %d", s.busiest, mean)
			}
			return
		}
		fmt.Fprintln(os.Stdout, "| nodes, jobs | partitions | most on one worker | links | records | MB | leases | MB | training | MB | CPU s: start | train | idle | memory MB |")
		fmt.Fprintln(os.Stdout, strings.Repeat("|--:", 14)+"|")
		for size := range strings.SplitSeq(*sizes, ",") {
			n, err := strconv.Atoi(size)
			if err != nil || n < 10 {
				t.Fatalf("-nodes %s: give numbers from 10 on", size)
			}
			s := runScale(t, n)
			fmt.Fprintf(os.Stdout, "| %d | %d | %d | %d | %v | %v | %v | %.1f | %.1f | %.1f | %d |\n", n, n*scalePartitions, s.busiest, s.links.Load(),
				&s.records.traffic, &s.sessions.traffic, &s.training, s.cpu[0].Seconds(), s.cpu[1].Seconds(), s.cpu[2].Seconds(), s.memory/1e6)
		}
	})
}

// scale is a cluster whose roles call each other directly, together with its measurements.
type scale struct {
	t                 *testing.T
	records, sessions *countedStore
	stream            *mem.Stream
	bucket            *blob.Bucket
	log               *slog.Logger
	trainer           *trainer.Trainer
	servers           map[string]*ps.Server // parameter servers by member id; filled before any node runs
	nodes             sync.WaitGroup

	training traffic      // pulls, pushes, reports and grants
	links    atomic.Int64 // number of links opened from workers to the trainer
	trained  atomic.Int64 // number of rows trained
	busiest  int          // largest number of partitions that any worker owns
	cpu      []time.Duration
	memory   uint64 // bytes of live heap and stacks
}

func runScale(t *testing.T, n int) *scale {
	ctx, stop := context.WithCancel(context.Background())
	s := &scale{t: t, stream: mem.New(mem.Config{}), log: slog.New(slog.DiscardHandler), servers: map[string]*ps.Server{}}
	s.records, s.sessions = newCountedStore(t, 0), newCountedStore(t, 3*time.Second)
	var err error
	if s.bucket, err = snapshot.OpenBucket(ctx, "mem://"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		stop()
		s.nodes.Wait()
		s.stream.Close()
		s.bucket.Close()
	}()
	for _, phase := range []func(){
		func() { s.submit(ctx, s.join(ctx, n), n) },
		func() { s.train(ctx, n) },
		func() { retry.Sleep(ctx, scaleIdle) },
	} {
		runtime.GC()
		before := cpuTime(t)
		phase()
		synctest.Wait()
		s.cpu = append(s.cpu, cpuTime(t)-before)
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	s.memory = m.HeapAlloc + m.StackInuse
	if want := int64(n * scalePartitions * scaleRounds * batch); s.trained.Load() != want {
		t.Errorf("%d nodes have trained %d of %d rows", n, s.trained.Load(), want)
	}
	s.placement(ctx)
	return s
}

// cpuTime returns the real CPU time of this process, which the fake clock does not affect.
func cpuTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// join starts n nodes, and returns the leading trainer's job service, which accepts commands.
func (s *scale) join(ctx context.Context, n int) *control.Service {
	psOf := func(_ context.Context, m tidemill.Member) (wire.PS, error) {
		return countedPS{s.servers[m.ID], &s.training}, nil
	}
	member := func(role string, i int) tidemill.Member {
		return tidemill.Member{ID: fmt.Sprintf("%s-%04d", role, i), Addr: fmt.Sprintf("%s-%04d:7947", role, i)}
	}
	lead := member("trainer", 0)
	s.trainer = trainer.New(trainer.Config{Member: lead, Records: s.records, Sessions: s.sessions, Bucket: s.bucket, Source: s.stream, PS: psOf, Logger: s.log})
	for i := range n / 10 {
		id := member("ps", i).ID
		s.servers[id] = ps.New(ps.Config{Member: id, Bucket: s.bucket, Logger: s.log, Peer: psOf})
	}
	s.start(ctx, lead, "trainer", func(ctx context.Context, in <-chan tidemill.Assignment) error {
		s.nodes.Go(func() { _ = s.trainer.Run(ctx) })
		for range in { // drain the records; a real node decodes them to check that it can reach the job's servers
		}
		return nil
	})
	for i := range n / 10 {
		m := member("ps", i)
		s.start(ctx, m, "ps", s.servers[m.ID].Run)
	}
	for i := range n - 1 - n/10 {
		m := member("worker", i)
		s.start(ctx, m, "worker", worker.New(worker.Config{
			Member: m.ID, Source: s.stream, PS: psOf, Logger: s.log,
			Trainer: func(context.Context, tidemill.Member) (wire.Coordinator, error) { return s, nil },
			Events:  worker.Events{Batch: func(_ string, _, rows int, _, _ time.Duration) { s.trained.Add(int64(rows)) }},
		}).Run)
	}
	retry.Sleep(ctx, time.Second)
	return control.New(control.Config{Member: lead.ID, Records: s.records, Sessions: s.sessions, Bucket: s.bucket, Source: s.stream, PS: psOf, Leader: s.trainer, Logger: s.log})
}

// start runs a node: its session lease, its watch of job records, and its role.
func (s *scale) start(ctx context.Context, m tidemill.Member, role string, run func(context.Context, <-chan tidemill.Assignment) error) {
	value, err := json.Marshal(wire.Session{Member: m, Roles: []string{role}, Slots: 1})
	if err != nil {
		s.t.Fatal(err)
	}
	session, err := lease.NewSession(s.sessions, wire.MemberPrefix+m.ID, value, lease.SessionConfig{})
	if err != nil {
		s.t.Fatal(err)
	}
	entries, err := s.records.Watch(ctx, wire.JobPrefix)
	if err != nil {
		s.t.Fatal(err)
	}
	in := make(chan tidemill.Assignment)
	s.nodes.Go(func() { _ = session.Run(ctx) })
	s.nodes.Go(func() { _ = run(ctx, in) })
	s.nodes.Go(func() {
		defer close(in)
		jobrecord.Follow(ctx, entries, m.ID, role == "ps", s.log, in)
	})
}

func scaleJob(i int) string { return fmt.Sprintf("job-%04d", i) }

// submit creates n topics, and a job on each.
func (s *scale) submit(ctx context.Context, to *control.Service, n int) {
	for i := range n {
		topic, err := s.stream.Create(ctx, scaleJob(i), scalePartitions, schema)
		if err != nil {
			s.t.Fatal(err)
		}
		topic.Close()
		doc, err := spec.Parse(fmt.Appendf(nil, `
model: %[1]s
stream: {topic: %[1]s, from: earliest}
label: {column: y, type: regression}
features: [{name: id, column: id, hash: {}}]
architecture: {kind: linear}
shards: %d
train: {batch: %[3]d, first_batch: %[3]d, lanes: %[4]d, staleness: 0, snapshot: {every: 1000000 rows}}
gate: {mode: off}
`, scaleJob(i), scaleShards, batch, scalePartitions), "job.yaml")
		if err == nil {
			_, err = to.SubmitSpec(ctx, doc)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	retry.Sleep(ctx, time.Second)
}

// train appends rows to every partition, and waits until they are trained.
func (s *scale) train(ctx context.Context, n int) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for o := range scaleRounds * batch {
		b.Field(0).(*array.Int64Builder).Append(idOf(0, o))
		b.Field(1).(*array.Int64Builder).Append(int64(o))
		b.Field(2).AppendEmptyValue()
		b.Field(3).AppendEmptyValue()
		b.Field(4).(*array.Int64Builder).Append(big)
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	for i := range n {
		topic, err := s.stream.Open(ctx, scaleJob(i))
		for p := 0; p < scalePartitions && err == nil; p++ {
			_, err = topic.Append(ctx, p, rec, "")
		}
		if err != nil {
			s.t.Fatal(err)
		}
		topic.Close()
	}
	for wait := 0; wait < 300 && s.trained.Load() < int64(n*scalePartitions)*rec.NumRows(); wait++ {
		retry.Sleep(ctx, time.Second)
	}
}

// placement records the largest number of partitions that any worker owns.
func (s *scale) placement(ctx context.Context) {
	all, err := s.records.Store.List(ctx, wire.JobPrefix)
	if err != nil {
		s.t.Fatal(err)
	}
	held := map[string]int{}
	for _, e := range all {
		var a tidemill.Assignment
		if err := json.Unmarshal(e.Value, &a); err != nil {
			s.t.Fatal(err)
		}
		for _, o := range a.Partitions {
			held[o.Member]++
		}
	}
	s.busiest = slices.Max(slices.Collect(maps.Values(held)))
}

// Connect implements wire.Coordinator.
func (s *scale) Connect(ctx context.Context, member string) (wire.Link, error) {
	l, err := s.trainer.Connect(ctx, member)
	if err != nil {
		return nil, err
	}
	s.links.Add(1)
	return countedLink{l, &s.training}, nil
}
