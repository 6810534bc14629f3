package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"go.uber.org/goleak"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/examples"
	"github.com/tidemill/tidemill/internal/broker/brokertest"
	"github.com/tidemill/tidemill/internal/deadletter"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/proctest"
	"github.com/tidemill/tidemill/internal/produce"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/jobs"
)

func TestMain(m *testing.M) {
	if served, code := brokertest.Main(); served {
		os.Exit(code)
	}
	goleak.VerifyTestMain(proctest.Settled{M: m})
}

// system is a node under test.
type system struct {
	*node.Node
	t    *testing.T
	ctx  context.Context
	stop func() // stops the node and waits for it; safe to call more than once
}

// start runs a node on loopback ports and waits until it leads. cfg holds the settings specific to the test.
func start(t *testing.T, dir string, cfg node.Config) *system {
	t.Helper()
	s := launch(t, dir, cfg)
	s.until("the node leads", func() bool { tr := s.Jobs(); return tr != nil && tr.Leads() })
	return s
}

// launch is like start, but does not wait until the node leads.
func launch(t *testing.T, dir string, cfg node.Config) *system {
	t.Helper()
	cfg.DataDir = dir
	cfg.GRPC, cfg.HTTP = "127.0.0.1:0", cmp.Or(cfg.HTTP, "-")
	if cfg.RPC == "" {
		cfg.RPC = "127.0.0.1:0"
	}
	if cfg.Gossip == "" {
		cfg.Gossip = "-"
	}
	if cfg.Stream == "" {
		cfg.Stream = "-"
	}
	cfg.ServePoll = 50 * time.Millisecond
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	n, err := node.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	s := &system{Node: n, t: t, ctx: ctx}
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	t.Cleanup(s.stop)
	select {
	case <-n.Ready():
	case err := <-done:
		done <- nil
		t.Fatalf("the node did not start: %v", err)
	}
	return s
}

// waitTimeout limits every wait. It is only a safety net, and no test result depends on its value.
const waitTimeout = 2 * time.Minute

// until waits for a condition.
func (s *system) until(what string, f func() bool) {
	s.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(waitTimeout)
	for !f() {
		select {
		case <-tick.C:
		case <-deadline:
			s.t.Fatalf("waited %v for: %s", waitTimeout, what)
		}
	}
}

// produce appends CSV text to a topic, distributing the rows round-robin over the partitions.
func (s *system) produce(topic string, partitions int, text []byte) {
	s.t.Helper()
	_, err := produce.Run(s.ctx, s.Stream(), produce.Config{
		Topic: topic, Partitions: partitions, Stdin: bytes.NewReader(text), ID: topic, Read: file.Options{Format: file.CSV},
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// parse reads a spec and lets change edit it.
func parse(t *testing.T, yaml []byte, change func(*tidemill.Spec)) *spec.Document {
	t.Helper()
	doc, err := spec.Parse(yaml, "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	doc.Spec.Train.UntilEnd = true
	if change != nil {
		change(doc.Spec)
	}
	return doc
}

// jobs returns the job service of the node's current session. It waits for one, because a node briefly has none after
// losing its lease.
func (s *system) jobs() (j *jobs.Service) {
	s.t.Helper()
	s.until("the node has a trainer", func() bool { j = s.Jobs(); return j != nil })
	return j
}

func (s *system) submit(doc *spec.Document) {
	s.t.Helper()
	if _, err := s.jobs().SubmitSpec(s.ctx, doc); err != nil {
		s.t.Fatal(err)
	}
}

func (s *system) status(job string) jobs.Status {
	s.t.Helper()
	st, err := s.jobs().Status(s.ctx, job)
	if err != nil {
		s.t.Fatal(err)
	}
	return st
}

// reach waits until a job is in the given state. It fails the test if the job ends in another state.
func (s *system) reach(job, state string) jobs.Status {
	s.t.Helper()
	var st jobs.Status
	s.until("job "+job+" is "+state, func() bool {
		st = s.status(job)
		if st.State != state && (st.State == tidemill.JobFailed || st.State == tidemill.JobCancelled || st.State == tidemill.JobFinished || st.State == tidemill.JobPaused) {
			s.t.Fatalf("job %s is %s: %s", job, st.State, st.Reason)
		}
		return st.State == state
	})
	return st
}

// finish waits until a job has ended and every candidate has its decision.
func (s *system) finish(job string) jobs.Status {
	s.t.Helper()
	s.reach(job, tidemill.JobFinished)
	s.until("the last decision on "+job, func() bool { return !s.jobs().Busy(job) })
	return s.status(job)
}

// manifest returns the manifest of a job's newest snapshot.
func (s *system) manifest(job string) *snapshot.Manifest {
	s.t.Helper()
	chain, err := snapshot.Snapshots(s.Bucket(), job)
	if err != nil {
		s.t.Fatal(err)
	}
	_, m, err := snapshot.Latest(s.ctx, chain)
	if err != nil || m == nil {
		s.t.Fatalf("no manifest: %v", err)
	}
	return m
}

// letters waits until a job's bad rows are in its dead-letter topic, and returns the topic's contents.
func (s *system) letters(job string) []deadletter.Letter {
	s.t.Helper()
	st := s.status(job)
	s.until("the dead letters of "+job, func() bool { st = s.status(job); return st.Bad.Waiting == 0 })
	if st.BadRows == 0 {
		return nil
	}
	var out []deadletter.Letter
	s.read(deadletter.Topic(job), func(rec arrow.RecordBatch) {
		letters, err := deadletter.Read(rec)
		if err != nil {
			s.t.Fatal(err)
		}
		out = append(out, letters...)
	})
	return out
}

// read calls f with all rows of a topic, partition by partition.
func (s *system) read(name string, f func(rec arrow.RecordBatch)) {
	s.t.Helper()
	topic, err := s.Stream().Open(s.ctx, name)
	if err != nil {
		s.t.Fatal(err)
	}
	defer topic.Close()
	info, err := topic.Info(s.ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	for p := range info.Partitions {
		r, err := topic.Reader(s.ctx, p, info.First[p])
		if err != nil {
			s.t.Fatal(err)
		}
		for r.Position() < info.Next[p] {
			b, err := r.Next(s.ctx, 1000)
			if err != nil {
				s.t.Fatal(err)
			}
			f(b.Rows)
			b.Rows.Release()
		}
		r.Close()
	}
}

// power returns the power example's job and the first n rows of its data.
func power(t *testing.T, n int) (yaml, csv []byte) {
	t.Helper()
	yaml, err := examples.FS.ReadFile("power/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f, err := examples.FS.Open("power/elec2.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(z)
	for i := 0; i <= n && lines.Scan(); i++ {
		csv = append(append(csv, lines.Bytes()...), '\n')
	}
	return yaml, csv
}
