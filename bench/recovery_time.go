package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// RecoveryConfig configures Recovery. Binary and Dir are required.
type RecoveryConfig struct {
	Binary  string        // path of the tidemill program
	Dir     string        // directory for data and logs; must be empty or new
	Seed    uint64        // seeds the generated rows
	Rows    int           // rows of 16 floats in the sparse table; default 2,000,000, a million on each of two parameter servers
	Repeat  int           // number of kills per role; default 10
	Roles   []string      // roles to kill; default worker, ps, trainer and all
	Rate    int           // rows appended per second during the run; default 500
	Events  func(Event)   // called for each event; may be nil
	Patient time.Duration // timeout for each wait; default 3 minutes
}

// RoleAll is a pseudo-role that kills all nodes except the replicas at once.
const RoleAll = faultAll

// RecoveryResult holds the measurements of a run of Recovery.
type RecoveryResult struct {
	Rows            int                  `json:"rows"` // number of rows in the table when the kills began
	RecoverySeconds map[string]Spread    `json:"recovery_seconds"`
	Seconds         map[string][]float64 `json:"seconds"` // individual recovery times by role, in ascending order
	Requests        int64                `json:"requests"`
	RequestsRetried int64                `json:"requests_retried"`
	RequestsFailed  int64                `json:"requests_failed"`
	Problems        []string             `json:"problems"`
	Dir             string               `json:"dir,omitempty"`
}

// Recovery trains a factorisation machine over eight columns. Each row of its table holds one linear weight and 15
// factors.
const (
	recoveryJob     = "recovery"
	recoveryColumns = 8
)

func recoveryBenchJobYAML() string {
	s := fmt.Sprintf("model: %s\nstream: {topic: %s, from: earliest}\nlabel: {column: y, positive: 1}\nfeatures:\n", recoveryJob, recoveryJob)
	for _, c := range recoveryColumnNames() {
		s += fmt.Sprintf("  - {name: %s, column: %s, hash: {}}\n", c, c)
	}
	// Training rounds are so small that each burst of rows is spread over all workers. A killed worker then always
	// stalls training.
	return s + `architecture: {kind: fm, dim: 15}
optimizer: {sparse: {sgd: {lr: 0.01}}, dense: {sgd: {lr: 0.01}}}
train: {lanes: 4, round: 64, first_batch: 64, linger: 20ms, staleness: 0, snapshot: {every: 10s}}
gate: {mode: off}
`
}

func recoveryColumnNames() []string {
	names := make([]string, recoveryColumns)
	for i := range names {
		names[i] = fmt.Sprintf("c%d", i)
	}
	return names
}

// writeRecoveryCSV writes a CSV file in which column c holds value(row, c). The labels are random.
func writeRecoveryCSV(name string, rows int, r *rand.Rand, value func(row, column int) int) (err error) {
	out, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	w := bufio.NewWriter(out)
	for _, c := range recoveryColumnNames() {
		fmt.Fprint(w, c, ",")
	}
	fmt.Fprintln(w, "y")
	for i := range rows {
		for c := range recoveryColumns {
			fmt.Fprint(w, value(i, c), ",")
		}
		fmt.Fprintln(w, r.IntN(2))
	}
	return w.Flush()
}

// recoveryRun holds the state of one run of Recovery.
type recoveryRun struct {
	cfg   RecoveryConfig
	fleet *fleet
	began time.Time
	res   RecoveryResult
	took  map[string][]time.Duration
	waits time.Duration // counter that grows with each kill, so that the pause between kills varies
}

// Recovery fills a model and then repeatedly kills, in turn, a worker, a parameter server, the leading trainer, and all
// nodes except the replicas. After each kill it measures the time until a batch is applied without the killed
// processes. Clients request predictions throughout.
func Recovery(ctx context.Context, cfg RecoveryConfig) (*RecoveryResult, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("the program or the directory is missing", "set Binary and Dir")
	}
	setDefault(&cfg.Rows, 2_000_000)
	setDefault(&cfg.Repeat, 10)
	setDefault(&cfg.Rate, 500)
	setDefault(&cfg.Patient, 3*time.Minute)
	if len(cfg.Roles) == 0 {
		cfg.Roles = []string{node.RoleWorker, node.RolePS, node.RoleTrainer, RoleAll}
	}
	m := &recoveryRun{
		cfg: cfg, began: time.Now(), took: map[string][]time.Duration{},
		res: RecoveryResult{Rows: cfg.Rows, RecoverySeconds: map[string]Spread{}, Seconds: map[string][]float64{}, Problems: []string{}, Dir: cfg.Dir},
	}
	var err error
	m.fleet, err = newFleet(cfg.Binary, cfg.Dir, cfg.Seed, map[string]int{
		node.RoleStream: 1, node.RoleTrainer: 2, node.RolePS: 2, node.RoleWorker: 2, node.RoleServing: 1,
	}, false)
	if err != nil {
		return nil, err
	}
	defer m.fleet.close()
	if err := m.run(ctx); err != nil {
		return nil, err
	}
	for role, took := range m.took {
		m.res.RecoverySeconds[role] = medianAndMaxDuration(took)
		for _, d := range took {
			m.res.Seconds[role] = append(m.res.Seconds[role], d.Seconds())
		}
	}
	return &m.res, nil
}

func (m *recoveryRun) logf(format string, args ...any) {
	if m.cfg.Events != nil {
		m.cfg.Events(Event{time.Since(m.began), fmt.Sprintf(format, args...)})
	}
}

func (m *recoveryRun) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, m.cfg.Patient)
}

func (m *recoveryRun) run(ctx context.Context) error {
	r := rand.New(rand.NewPCG(m.cfg.Seed, 1))
	fill := filepath.Join(m.cfg.Dir, "fill.csv")
	rows := (m.cfg.Rows + recoveryColumns - 1) / recoveryColumns
	if err := writeRecoveryCSV(fill, rows, r, func(row, _ int) int { return row }); err != nil {
		return fmt.Errorf("the rows cannot be written: %w", err)
	}
	up, cancel := m.withTimeout(ctx)
	defer cancel()
	if err := m.fleet.launchAndAwaitReady(up, m.fleet.nodes[0]); err != nil {
		return err
	}
	if err := m.fleet.startAll(up); err != nil {
		return err
	}
	m.logf("up: %d processes", len(m.fleet.nodes))
	if _, err := m.fleet.runCommand(up, "produce", recoveryJob, fill, "--partitions", "4", "--no-check", "--stream-url", m.fleet.streamURL()); err != nil {
		return err
	}
	file := filepath.Join(m.cfg.Dir, "job.yaml")
	if err := os.WriteFile(file, []byte(recoveryBenchJobYAML()), 0o644); err != nil {
		return err
	}
	if _, err := m.fleet.runCommand(up, "submit", file, "--server", m.fleet.addressForCommands()); err != nil {
		return err
	}
	all, end := context.WithCancel(ctx)
	defer end()
	prog, err := trackProgress(all, m.fleet, recoveryJob, sampleInterval)
	if err != nil {
		return err
	}
	defer prog.awaitGoroutinesExit()
	defer end()
	err = prog.waitUntil(up, "the model to be filled", func(_ tidemill.Assignment, n int64) bool { return n >= int64(rows) })
	if err != nil {
		return err
	}
	m.logf("%d rows of 16 floats are learned", rows*recoveryColumns)
	if err := m.appendSteadily(all, rows); err != nil {
		return err
	}
	load, err := newLoadGenerator([]string{m.fleet.nodesWithRole(node.RoleServing)[0].grpc.Inside}, recoveryPredictRequests(rows))
	if err != nil {
		return err
	}
	defer load.close()
	if err := load.awaitReplicas(up); err != nil {
		return err
	}
	var clients sync.WaitGroup
	asking, quiet := context.WithCancel(all)
	clients.Go(func() { load.run(asking, rand.New(rand.NewPCG(m.cfg.Seed, 2))) })
	err = m.killEachRole(ctx, prog)
	quiet()
	clients.Wait()
	requests, retried, failed, _, problems := load.requestSummary()
	m.res.Requests, m.res.RequestsRetried, m.res.RequestsFailed = requests, retried, failed
	m.res.Problems = append(m.res.Problems, problems...)
	if err != nil {
		return err
	}
	stop, cancel := m.withTimeout(ctx)
	defer cancel()
	return m.fleet.stopAll(stop)
}

// appendSteadily appends rows at a steady rate until ctx ends. The rows use only ids that are already in the table.
func (m *recoveryRun) appendSteadily(ctx context.Context, known int) error {
	r := rand.New(rand.NewPCG(m.cfg.Seed, 3))
	file := filepath.Join(m.cfg.Dir, "feed.csv")
	// An hour of rows is enough for any run. The unused rest is never appended.
	rows := m.cfg.Rate * 60 * 60
	if err := writeRecoveryCSV(file, min(rows, 4_000_000), r, func(int, int) int { return r.IntN(known) }); err != nil {
		return fmt.Errorf("the rows cannot be written: %w", err)
	}
	args := []string{"produce", recoveryJob, file, "--no-check", "--json", "--rate", fmt.Sprint(m.cfg.Rate), "--stream-url", m.fleet.streamURL()}
	p, err := process.Start(roleProducer, nil, m.cfg.Binary, args...)
	if err != nil {
		return err
	}
	go func() {
		for {
			select {
			case <-ctx.Done():
				p.Kill()
				return
			case <-p.Done():
			}
			// The producer fails if the stream is unavailable for longer than its timeout. Restart it in that case.
			if ctx.Err() != nil || p.Err() == nil {
				return
			}
			next, err := process.Start(roleProducer, nil, m.cfg.Binary, args...)
			if err != nil {
				return
			}
			p = next
		}
	}()
	return nil
}

// killEachRole kills each role cfg.Repeat times and records the recovery times.
func (m *recoveryRun) killEachRole(ctx context.Context, prog *progressTracker) error {
	for i := range m.cfg.Repeat {
		for _, role := range m.cfg.Roles {
			if err := m.restartKilled(ctx, prog); err != nil {
				return err
			}
			took, err := m.killAndMeasure(ctx, prog, role, i)
			if err != nil {
				return err
			}
			m.took[role] = append(m.took[role], took)
			m.logf("%-8s killed: training resumed after %.2f s", role, took.Seconds())
		}
	}
	return nil
}

// restartKilled restarts the killed nodes. It waits until every worker and parameter server owns part of the job and batches
// are being applied, and then pauses for a few seconds.
func (m *recoveryRun) restartKilled(ctx context.Context, prog *progressTracker) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	if err := m.fleet.startAll(ctx); err != nil {
		return err
	}
	err := prog.waitUntil(ctx, "every process to own its share", func(a tidemill.Assignment, _ int64) bool {
		if a.State != tidemill.JobRunning {
			return false
		}
		for _, role := range []string{node.RoleWorker, node.RolePS} {
			for _, s := range m.fleet.nodesWithRole(role) {
				if len(partitionAndShardOwnersOnNode(&a, s.name)) == 0 {
					return false
				}
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	done, stop := prog.beginRecoveryWait(time.Now(), nil)
	defer stop()
	select {
	case <-done:
	case <-ctx.Done():
		return fmt.Errorf("training did not resume: %w", ctx.Err())
	}
	// Vary the pause, so that kills fall at different times between two snapshots.
	m.waits += 1700 * time.Millisecond
	if !retry.Sleep(ctx, 2*time.Second+m.waits%(3*time.Second)) {
		return ctx.Err()
	}
	return nil
}

// killAndMeasure kills one process of a role, or all for RoleAll, and returns how long training stalled.
func (m *recoveryRun) killAndMeasure(ctx context.Context, prog *progressTracker, role string, i int) (time.Duration, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	var victims []*fleetNode
	var names []string
	a := prog.assignment()
	switch role {
	case RoleAll:
		for _, s := range m.fleet.nodes {
			if s.role != node.RoleServing {
				victims = append(victims, s)
			}
		}
	case node.RoleTrainer:
		for _, s := range m.fleet.nodesWithRole(role) {
			if memberIDBelongsToNode(a.Leader.ID, s.name) {
				victims = append(victims, s)
			}
		}
	default:
		nodes := m.fleet.nodesWithRole(role)
		victims = append(victims, nodes[i%len(nodes)])
	}
	if len(victims) == 0 {
		return 0, fmt.Errorf("no active process has the role %q: %w", role, tidemill.ErrNotReady)
	}
	for _, s := range victims {
		names = append(names, s.name)
	}
	begun := time.Now()
	done, stop := prog.beginRecoveryWait(begun, prog.membersWorkingOnJob(names...))
	defer stop()
	var killed sync.WaitGroup
	for _, s := range victims {
		killed.Go(s.kill)
	}
	killed.Wait()
	if role == RoleAll {
		if err := m.fleet.startAll(ctx); err != nil {
			return 0, err
		}
	}
	select {
	case took := <-done:
		return took, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("training did not resume after a %s was killed: %w", role, ctx.Err())
	}
}

// recoveryPredictRequests returns requests for rows whose ids are in the table.
func recoveryPredictRequests(known int) predictRequestSpec {
	return predictRequestSpec{
		model: recoveryJob, columns: recoveryColumnNames(),
		rows: func(r *rand.Rand) arrow.RecordBatch {
			return int64Batch(recoveryColumnNames(), 1+r.IntN(4), func(int) int64 { return r.Int64N(int64(known)) })
		},
		check: func(a oipclient.PredictionResponse, rows int) string {
			if len(a.Predictions) != rows {
				return fmt.Sprintf("version %d answers %d rows with %d predictions", a.Version, rows, len(a.Predictions))
			}
			return ""
		},
	}
}
