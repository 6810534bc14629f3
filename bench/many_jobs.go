package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// ManyJobsConfig configures ManyJobs. Binary and Dir are required.
type ManyJobsConfig struct {
	Binary, Dir string
	Jobs        int // number of jobs, each with its own topic; default 200
	Rows        int // rows appended to each topic per round; default 200
	Rounds      int // number of rounds; default 3
	Events      func(Event)
}

// ManyJobsResult holds the resource use of many small jobs on a cluster with one process per role. CPU times and byte
// counts are 0 if they are unknown.
type ManyJobsResult struct {
	Jobs int `json:"jobs"`
	Rows int `json:"rows"`
	// ListSeconds is how long the command tidemill jobs took. ListCPU is the CPU time of the command and all nodes meanwhile.
	ListSeconds Spread `json:"list_seconds"`
	ListCPU     Spread `json:"list_cpu_seconds"`
	// TrainSeconds is the time from the first append of a round until all of its rows are applied. TrainCPU is the CPU time of all nodes meanwhile.
	TrainSeconds Spread `json:"train_seconds"`
	TrainCPU     Spread `json:"train_cpu_seconds"`
	// Bytes is the largest resident memory of each role after a round.
	Bytes map[string]int64 `json:"rss_bytes"`
}

const (
	manyFirstRows = 3000 // rows appended to each topic before the first round
	manySnapshots = 5 * time.Second
	manyAtOnce    = 16 // number of topics or jobs that are created or filled concurrently
	// The spec sets gate.every so that a new job makes no extra early versions. Their cost would dominate a short run.
	manySpec = `model: %[1]s
stream: {topic: %[1]s}
label: {column: y, positive: 1}
features: [{column: id, hash: {}}]
architecture: {kind: logistic}
train: {snapshot: {every: %[2]v}}
gate: {min_examples: 100, every: %[2]v}
`
)

// manyJobsRun is one run of ManyJobs.
type manyJobsRun struct {
	cfg    ManyJobsConfig
	fleet  *fleet
	topics []source.Topic
	rows   int64 // total number of rows in all topics
}

// ManyJobs starts a cluster of processes with many jobs. In each round it appends rows to every topic, waits until they are trained, and
// lists the jobs.
func ManyJobs(ctx context.Context, cfg ManyJobsConfig) (*ManyJobsResult, error) {
	setDefault(&cfg.Jobs, 200)
	setDefault(&cfg.Rows, 200)
	setDefault(&cfg.Rounds, 3)
	if cfg.Binary == "" || cfg.Dir == "" || cfg.Jobs < 1 || cfg.Rows < 1 || cfg.Rounds < 1 {
		return nil, tidemill.Invalid("%d jobs, %d rounds of %d rows", "set Binary and Dir, and give numbers above 0", cfg.Jobs, cfg.Rounds, cfg.Rows)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute+time.Duration(cfg.Jobs*cfg.Rounds)*100*time.Millisecond)
	defer cancel()
	f, err := newFleet(cfg.Binary, cfg.Dir, 0, map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: 1, node.RoleWorker: 1, node.RoleServing: 1}, false)
	if err != nil {
		return nil, err
	}
	defer f.close()
	if err := f.startAll(ctx); err != nil {
		return nil, err
	}
	nc, err := broker.Dial(ctx, f.streamURL(), broker.DialConfig{Name: "bench"})
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	m := &manyJobsRun{cfg: cfg, fleet: f, topics: make([]source.Topic, cfg.Jobs)}
	began := time.Now()
	logf := func(format string, args ...any) {
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(began), fmt.Sprintf(format, args...)})
		}
	}
	if err := m.submit(ctx, stream); err != nil {
		return nil, err
	}
	logf("%d jobs have trained their first rows", cfg.Jobs)
	return m.measure(ctx, logf)
}

// forEachJob calls f for every job, several at a time.
func (m *manyJobsRun) forEachJob(ctx context.Context, f func(ctx context.Context, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(manyAtOnce)
	for i := range m.cfg.Jobs {
		g.Go(func() error { return f(ctx, i) })
	}
	return g.Wait()
}

// submit makes the topics and their jobs, and waits until the first rows are trained.
func (m *manyJobsRun) submit(ctx context.Context, stream *natsource.Stream) error {
	rows := generateRowsLabelledByID(manyFirstRows)
	defer rows.Release()
	err := m.forEachJob(ctx, func(ctx context.Context, i int) (err error) {
		name := fmt.Sprintf("job-%04d", i)
		if m.topics[i], err = stream.Create(ctx, name, 1, rows.Schema()); err != nil {
			return err
		}
		file := filepath.Join(m.cfg.Dir, name+".yaml")
		if err := os.WriteFile(file, fmt.Appendf(nil, manySpec, name, manySnapshots), 0o644); err != nil {
			return err
		}
		_, err = m.fleet.runCommand(ctx, "submit", file, "--server", m.fleet.addressForCommands())
		return err
	})
	if err != nil {
		return err
	}
	return m.appendRowsAndAwaitTrained(ctx, rows)
}

// appendRowsAndAwaitTrained appends rows to every topic, and waits until they are applied.
func (m *manyJobsRun) appendRowsAndAwaitTrained(ctx context.Context, rows arrow.RecordBatch) error {
	m.rows += int64(m.cfg.Jobs) * rows.NumRows()
	err := m.forEachJob(ctx, func(ctx context.Context, i int) error {
		_, err := m.topics[i].Append(ctx, 0, rows, "")
		return err
	})
	if err != nil {
		return err
	}
	return m.awaitTrained(ctx)
}

// awaitTrained waits until all rows are applied.
func (m *manyJobsRun) awaitTrained(ctx context.Context) error {
	for {
		n, err := m.fleet.appliedExamples(ctx)
		if err == nil && n >= m.rows {
			return nil
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%d of %d rows are trained: %w", n, m.rows, errors.Join(err, ctx.Err()))
		}
	}
}

// awaitIdle waits until the last rows are in snapshots and their versions are judged. It detects this from the nodes'
// low CPU use.
func (m *manyJobsRun) awaitIdle(ctx context.Context) {
	retry.Sleep(ctx, manySnapshots)
	for began := time.Now(); time.Since(began) < idleTimeout; {
		cpu := m.fleet.totalCPUSeconds()
		if !retry.Sleep(ctx, time.Second) || m.fleet.totalCPUSeconds()-cpu < 0.15 {
			return
		}
	}
}

// measure runs the rounds.
func (m *manyJobsRun) measure(ctx context.Context, logf func(string, ...any)) (*ManyJobsResult, error) {
	res := &ManyJobsResult{Jobs: m.cfg.Jobs, Rows: m.cfg.Rows, Bytes: map[string]int64{}}
	rows := generateRowsLabelledByID(m.cfg.Rows)
	defer rows.Release()
	var list, train wallAndCPUTimings
	for range m.cfg.Rounds {
		m.awaitIdle(ctx)
		err := list.timeCall(m.fleet, func() error {
			out, err := m.fleet.runCommand(ctx, "jobs", "--server", m.fleet.addressForCommands())
			if n := bytes.Count(out, []byte("\n")); err == nil && n != m.cfg.Jobs {
				return fmt.Errorf("%d of %d jobs are listed: %w", n, m.cfg.Jobs, tidemill.ErrCorrupt)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if err := train.timeCall(m.fleet, func() error { return m.appendRowsAndAwaitTrained(ctx, rows) }); err != nil {
			return nil, err
		}
		for _, s := range m.fleet.nodes {
			p, _, _ := s.process()
			res.Bytes[s.role] = max(res.Bytes[s.role], residentBytesOf(p.PID()))
		}
		logf("listed in %s, trained in %s", list.formatLastCallTime(), train.formatLastCallTime())
	}
	res.ListSeconds, res.ListCPU, res.TrainSeconds, res.TrainCPU = medianAndMaxDuration(list.wall), medianAndMaxDuration(list.cpu), medianAndMaxDuration(train.wall), medianAndMaxDuration(train.cpu)
	return res, nil
}

// wallAndCPUTimings holds the wall times of several calls, and the CPU time that a fleet and its commands used during each.
type wallAndCPUTimings struct{ wall, cpu []time.Duration }

func (t *wallAndCPUTimings) timeCall(f *fleet, call func() error) error {
	began, cpu := time.Now(), f.totalCPUSeconds()+process.ChildSeconds()
	err := call()
	t.wall = append(t.wall, time.Since(began))
	t.cpu = append(t.cpu, time.Duration((f.totalCPUSeconds()+process.ChildSeconds()-cpu)*float64(time.Second)))
	return err
}

func (t *wallAndCPUTimings) formatLastCallTime() string {
	n := len(t.wall) - 1
	return fmt.Sprintf("%.2f s (%.2f s of CPU)", t.wall[n].Seconds(), t.cpu[n].Seconds())
}

// generateRowsLabelledByID returns n rows with 50 distinct ids, where the id determines the label. The caller releases them.
func generateRowsLabelledByID(n int) arrow.RecordBatch {
	id := int64(0)
	return int64Batch([]string{"id", "y"}, n, func(column int) int64 {
		if column == 0 {
			id = (id + 7) % 50
			return id
		}
		return id / 25
	})
}
