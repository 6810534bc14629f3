package bench

import (
	"context"
	crand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/faultnet"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// # Method
//
// The test starts a cluster on one machine, and injects faults on a schedule derived from --seed. It kills and pauses processes, cuts and
// slows the network, removes machines with their disks, and fills the stream's disk. Meanwhile rows arrive, also as single events over HTTP
// and from a growing file whose loads are killed, and clients request predictions.
//
// One job trains a model whose parameters count how often each row was applied. At the end the test compares every snapshot, row by row,
// with the acknowledged rows. It fails if a row was lost or counted twice, a cut moved backwards, an unpublished version answered, no
// replica answered, a process exited by itself, or the job stalled.

// ChaosConfig configures Chaos. Binary and Dir are required.
type ChaosConfig struct {
	Binary string        // path of the tidemill program
	Dir    string        // directory for data and logs; must be empty or new
	Seed   uint64        // seeds the fault schedule, the rows and the requests
	Lasts  time.Duration // how long faults are injected; the whole run takes longer. Default 60 s
	Every  time.Duration // mean time between faults; default 2.5 s
	Rate   int           // rows appended per second; default 300
	// Kinds lists the kinds of fault to inject. The default is all FaultKinds, except that runs shorter than a minute
	// omit the slow kinds "block", "copy", "move" and "restore".
	Kinds   []string
	Store   string        // URL of the object store, in which the run gets its own folder; by default the stream node hosts the store
	Stream  string        // URL of a NATS cluster for the rows, which must hold no data of another run; by default the stream node stores them
	Events  func(Event)   // called for each event, never concurrently; may be nil
	Patient time.Duration // timeout for each step after the faults have ended, such as training a tenth of the rows; default 4 minutes

	// steady, if set, is the job to run. The run then measures performance, with one process per role and no
	// size-limited disk. If steady is nil, the job is drawn from the seed.
	steady *countingJobSettings
}

// Event is a progress message from a run.
type Event struct {
	At   time.Duration // time since the cluster came up
	Text string
}

// ChaosResult holds the results of a run of Chaos.
type ChaosResult struct {
	Seed      uint64 `json:"seed"`
	Seconds   int    `json:"seconds"`
	Staleness int    `json:"staleness"`
	Batch     int    `json:"batch"`
	// Lanes is the number of parallel batches per round (train.lanes) of the job under test, or 0 if each partition is
	// trained by itself.
	Lanes int `json:"lanes"`
	// SharedRounds counts the committed training rounds that combined several gradient pushes. Only jobs at staleness 0
	// record their rounds.
	SharedRounds int64 `json:"shared_rounds"`
	// Kills counts the faults by role and kind.
	Kills map[string]map[string]int `json:"kills"`
	// LedgerExact is true if every acknowledged row is in the stream exactly once, and is counted exactly once in every
	// snapshot whose cut lies after it.
	LedgerExact      bool   `json:"ledger_exact"`
	Examples         int64  `json:"examples"`
	Generations      uint64 `json:"generations"`
	Snapshots        int    `json:"snapshots"`
	SnapshotsChecked int    `json:"snapshots_checked"`
	Versions         int    `json:"versions"` // number of versions that answered a request
	Requests         int64  `json:"requests"`
	// RequestsRetried counts the requests that failed on the first replica and succeeded on a retry. RequestsFailed
	// counts the requests that no replica answered.
	RequestsRetried int64 `json:"requests_retried"`
	RequestsFailed  int64 `json:"requests_failed"`
	// RequestsDuringRestore counts the requests that failed while the replicas were loading the versions of a restored
	// store. Such failures are allowed.
	RequestsDuringRestore int64 `json:"requests_during_restore"`
	// RecoverySeconds is the time from a kill until the first batch is applied without the killed process, by role. It
	// omits kills that overlapped another fault. At staleness 0 that batch needs all partitions. At other values it may
	// belong to a partition that the kill did not affect.
	RecoverySeconds map[string]Spread `json:"recovery_seconds"`
	Problems        []string          `json:"problems"` // violations found; empty if the run passed
	Dir             string            `json:"dir,omitempty"`
}

// Passed reports whether every row was counted exactly once and the run found no problems.
func (r *ChaosResult) Passed() bool { return r.LedgerExact && len(r.Problems) == 0 }

// Spread summarizes repeated measurements of a duration, in seconds.
type Spread struct {
	Count  int     `json:"count"`
	Median float64 `json:"median"`
	Max    float64 `json:"max"`
}

func medianAndMaxDuration(d []time.Duration) Spread {
	slices.Sort(d)
	if len(d) == 0 {
		return Spread{}
	}
	mid := d[len(d)/2]
	if len(d)%2 == 0 {
		mid = (mid + d[len(d)/2-1]) / 2
	}
	return Spread{len(d), mid.Seconds(), d[len(d)-1].Seconds()}
}

// chaosRun holds the state of one run of Chaos.
type chaosRun struct {
	inject  func(*chaosRun, context.Context, *progressTracker)
	cfg     ChaosConfig
	fleet   *fleet
	spec    countingJobSettings
	jobs    []string           // the YAML of each job
	queries predictRequestSpec // the requests that clients send
	rows    int
	file    string
	began   time.Time
	slow    []string // the subset of slowKinds that this run injects
	load    *loadGenerator
	// companions are further jobs that run alongside the job that counts rows. A run that measures performance has
	// none.
	companions []extraChaosJob
	// singleEvents is the producer of the topic eventsTopic. It is nil in a run that measures performance.
	singleEvents *singleEventProducer
	// fileLoads is the producer of the topic loadedTopic. It is nil in a run that measures performance, or has a small disk.
	fileLoads *fileLoader
	// replaced holds the champion records that the object store had before each restore from a backup. Only the
	// goroutine that injects faults may access it.
	replaced []tidemill.Champion

	mu        sync.Mutex
	events    *os.File
	busy      map[string]bool   // nodes with a fault in progress, by name
	cutOff    map[string]string // kind of network fault, by name of the disconnected node
	full      bool              // true while the stream node's disk is full
	sawFull   *launch.ChildNode // process that ran while the disk was full; it may exit for that reason, even later
	faults    int               // number of faults started so far
	res       ChaosResult
	recovered map[string][]time.Duration
	producer  *process.Process
	ending    bool // true once the final phase has taken control of the producer
}

const countsPartitions = 4

// Chaos runs a cluster under faults and checks its results. An error means that the run produced no result. If the
// cluster misbehaved, the error is nil and the result's Passed method returns false.
func Chaos(ctx context.Context, cfg ChaosConfig) (*ChaosResult, error) {
	return runChaosWithInjector(ctx, cfg, (*chaosRun).injectFaults)
}

// runChaosWithInjector is like Chaos, but calls inject to inject the faults.
func runChaosWithInjector(ctx context.Context, cfg ChaosConfig, inject func(*chaosRun, context.Context, *progressTracker)) (*ChaosResult, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("the program or the directory is missing", "set Binary and Dir")
	}
	setDefault(&cfg.Lasts, time.Minute)
	setDefault(&cfg.Every, 2500*time.Millisecond)
	setDefault(&cfg.Patient, 4*time.Minute)
	setDefault(&cfg.Rate, 300)
	r := rand.New(rand.NewPCG(cfg.Seed, 1))
	c := &chaosRun{
		inject: inject, cfg: cfg, busy: map[string]bool{}, cutOff: map[string]string{}, recovered: map[string][]time.Duration{}, began: time.Now(),
		spec: countingJobSettings{
			staleness: []int{0, 0, 2, -1}[r.IntN(4)], batch: []int{1, 8}[r.IntN(2)],
			every: []string{"400 rows", "1500 rows", "1s", "3s"}[r.IntN(4)],
		},
	}
	c.spec.randomizeLanesAndOrder(rand.New(rand.NewPCG(cfg.Seed, 3)))
	if cfg.steady != nil {
		c.spec = *cfg.steady
	}
	unit := countsPartitions * c.spec.batch
	c.rows = max(1, int(cfg.Lasts.Seconds()*float64(cfg.Rate))/unit) * unit
	c.jobs, c.queries = []string{c.spec.yaml(), c.spec.likePredictionJobYAML()}, likePredictionJobRequests(int64(c.rows))
	if cfg.steady == nil {
		c.companions = extraChaosJobs()
	}
	c.res = ChaosResult{
		Seed: cfg.Seed, Seconds: int(cfg.Lasts.Seconds()), Staleness: c.spec.staleness, Batch: c.spec.batch, Lanes: c.spec.lanes,
		Kills: map[string]map[string]int{}, RecoverySeconds: map[string]Spread{}, Problems: []string{}, Dir: cfg.Dir,
	}
	if c.rows > countsMaxRows {
		return nil, tidemill.Invalid("%d rows", "too many to count exactly; lower the rate or the duration", c.rows)
	}
	nodes := map[string]int{node.RoleStream: 1, node.RoleTrainer: 2, node.RolePS: 2 + r.IntN(2), node.RoleWorker: 2 + r.IntN(2), node.RoleServing: 2}
	if cfg.Stream != "" && strings.HasPrefix(cfg.Store, "file:") {
		nodes[node.RoleStore] = 1
	}
	if cfg.steady != nil {
		for role := range nodes {
			nodes[role] = 1
		}
	}
	var err error
	if c.slow, err = enabledSlowFaultKinds(&cfg, faultnet.IsSupported()); err != nil {
		return nil, err
	}
	c.fleet, err = newFleet(cfg.Binary, cfg.Dir, cfg.Seed, nodes, true)
	if err != nil {
		return nil, err
	}
	defer c.fleet.close()
	c.fleet.externalStream = cfg.Stream
	if cfg.Store != "" {
		if c.fleet.store, err = storeFolderURL(cfg.Store, fmt.Sprintf("chaos-%d-%s", cfg.Seed, crand.Text())); err != nil {
			return nil, err
		}
	}
	// The event log is stored with the logs of the processes and uses the same clock.
	if c.events, err = os.Create(c.fleet.logFilePath("events")); err != nil {
		return nil, err
	}
	defer c.events.Close()
	// Only half of the runs use the small disk, so that the other half test the real file system.
	if (r.IntN(2) == 0 || slices.Contains(cfg.Kinds, faultFull) || slices.Contains(cfg.Kinds, faultExpire)) && cfg.Stream == "" && cfg.steady == nil {
		c.setUpFillableDisk(ctx)
	}
	err = c.run(ctx, r)
	if c.fleet.disk != nil && (err != nil || !c.res.Passed()) {
		if kerr := c.fleet.disk.keep(); kerr != nil {
			c.logf("cannot save the contents of the stream's disk: %v", kerr)
		}
	}
	if err != nil {
		return nil, err
	}
	for role, d := range c.recovered {
		c.res.RecoverySeconds[role] = medianAndMaxDuration(d)
	}
	return &c.res, nil
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

func (c *chaosRun) logf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := Event{time.Since(c.began), fmt.Sprintf(format, args...)}
	if c.events != nil {
		fmt.Fprintf(c.events, "%s %7.2f s  %s\n", time.Now().UTC().Format(time.RFC3339Nano), e.At.Seconds(), e.Text)
	}
	if c.cfg.Events != nil {
		c.cfg.Events(e)
	}
}

// recordViolation records a violation, which makes the run fail.
func (c *chaosRun) recordViolation(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.logf("PROBLEM: %s", text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.res.Problems) < 50 {
		c.res.Problems = append(c.res.Problems, text)
	}
}

// run starts the cluster, injects the faults, finishes the job and checks the results.
func (c *chaosRun) run(ctx context.Context, r *rand.Rand) error {
	c.file = filepath.Join(c.cfg.Dir, "rows.csv")
	if err := writeCountingJobCSV(c.file, c.rows, r); err != nil {
		return fmt.Errorf("the rows cannot be written: %w", err)
	}
	all, end := context.WithCancel(ctx)
	defer end()
	if err := c.startCluster(all); err != nil {
		return fmt.Errorf("the cluster did not come up: %w", err)
	}
	prog, err := trackProgress(all, c.fleet, countsJob, 200*time.Millisecond)
	if err != nil {
		return err
	}
	defer prog.awaitGoroutinesExit()
	defer end()
	var addrs []string
	for _, s := range c.fleet.nodesWithRole(node.RoleServing) {
		addrs = append(addrs, s.grpc.Inside)
	}
	load, err := newLoadGenerator(addrs, c.queries)
	if err != nil {
		return err
	}
	defer load.close()
	c.load = load
	up, cancel := context.WithTimeout(ctx, c.cfg.Patient)
	err = load.awaitReplicas(up)
	cancel()
	if err != nil {
		return err
	}
	c.began = time.Now()
	c.logf("up: %d processes, staleness %d, batches of %d, %d lanes, a snapshot every %s, %d rows", len(c.fleet.nodes), c.spec.staleness, c.spec.batch, c.spec.lanes, c.spec.every, c.rows)

	asking, quiet := context.WithCancel(all)
	var clients, watchers sync.WaitGroup
	clients.Go(func() { load.run(asking, rand.New(rand.NewPCG(c.cfg.Seed, 2))) })
	watchers.Go(func() { c.superviseProcesses(asking) })
	c.inject(c, ctx, prog)
	c.logf("no more faults")
	err = c.awaitTrainedAndEndJob(ctx, prog)
	quiet()
	clients.Wait()
	watchers.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	requests, retried, failed, versions, problems := load.requestSummary()
	c.res.Requests, c.res.RequestsRetried, c.res.RequestsFailed, c.res.Versions = requests, retried, failed, len(versions)
	c.res.RequestsDuringRestore = load.allowedFailureCount()
	for _, p := range problems {
		c.recordViolation("%s", p)
	}
	if err != nil {
		c.recordViolation("%v", err)
		return nil
	}
	a := prog.assignment()
	c.res.Generations = a.Generation
	return c.verifySnapshots(ctx, &a, versions)
}

// startCluster starts all nodes, the producers and the jobs. The producer of single events stops when run ends.
func (c *chaosRun) startCluster(run context.Context) error {
	ctx, cancel := context.WithTimeout(run, c.cfg.Patient)
	defer cancel()
	if err := c.fleet.launchAndAwaitReady(ctx, c.fleet.nodes[0]); err != nil {
		return err
	}
	if err := c.fleet.startAll(ctx); err != nil {
		return err
	}
	if err := c.startProducer(); err != nil {
		return err
	}
	if c.cfg.steady == nil {
		if err := c.startSingleEvents(run); err != nil {
			return err
		}
	}
	if c.cfg.steady == nil && c.fleet.disk == nil {
		if err := c.startFileLoads(run); err != nil {
			return err
		}
	}
	for i, text := range c.jobs {
		if err := c.submitJob(ctx, filepath.Join(c.cfg.Dir, fmt.Sprintf("job%d.yaml", i+1)), text); err != nil {
			return err
		}
	}
	return c.submitExtraJobs(ctx)
}

// submitJob writes a job's file and submits it as soon as its topic exists.
func (c *chaosRun) submitJob(ctx context.Context, file, text string, flags ...string) error {
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}
	for {
		_, err := c.fleet.runCommand(ctx, append([]string{"submit", file, "--server", c.fleet.addressForCommands()}, flags...)...)
		if err == nil {
			return nil
		}
		// The submission fails until the producer has created the topic.
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// startProducer starts the producer. It resumes from the point where an earlier producer was killed.
func (c *chaosRun) startProducer(flags ...string) error {
	args := append([]string{
		"produce", countsTopic, c.file, "--partitions", fmt.Sprint(countsPartitions), "--no-check", "--json",
		"--stream-url", c.fleet.streamURL(),
	}, flags...)
	if len(flags) == 0 {
		args = append(args, "--rate", fmt.Sprint(c.cfg.Rate))
	}
	logs, err := os.OpenFile(c.fleet.logFilePath(roleProducer), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	p, err := process.Start(roleProducer, logs, c.cfg.Binary, args...)
	if err != nil {
		return errors.Join(err, logs.Close())
	}
	go func() {
		<-p.Done()
		_ = logs.Close()
	}()
	c.mu.Lock()
	c.producer = p
	c.mu.Unlock()
	return nil
}

// superviseProcesses reports processes that exit unexpectedly and restarts them, as a supervisor would.
func (c *chaosRun) superviseProcesses(ctx context.Context) {
	for retry.Sleep(ctx, 200*time.Millisecond) {
		for _, s := range c.fleet.nodes {
			p, _, up := s.process()
			if !up {
				continue
			}
			select {
			case <-p.Done():
			default:
				continue
			}
			if now, _, _ := s.process(); now != p || c.isDiskFull(s) {
				continue // an injected fault ended the process
			}
			if c.exitedOnFullDisk(p) {
				c.logf("      %s ended: %s", s.name, p.Tail(1))
			} else {
				c.recordViolation("%s exited unexpectedly (%v); its last output:\n%s", s.name, p.Err(), p.Tail(30))
			}
			s.markDownAndTakeProcess()
			if err := c.restartNode(ctx, s); err != nil {
				c.recordViolation("%v", err)
			}
		}
		c.restartFailedProducer()
	}
}

// restartFailedProducer restarts the producer if it has exited with an error. That happens when the stream is unavailable for
// longer than the producer's timeout.
func (c *chaosRun) restartFailedProducer() {
	c.mu.Lock()
	p, busy := c.producer, c.busy[roleProducer] || c.ending
	c.mu.Unlock()
	if busy {
		return
	}
	select {
	case <-p.Done():
	default:
		return
	}
	if p.Err() == nil {
		return
	}
	c.logf("      the producer gave up, and is started again: %s", p.Tail(1))
	if err := c.startProducer(); err != nil {
		c.recordViolation("cannot restart the producer: %v", err)
	}
}

// awaitTrainedAndEndJob waits until the producer has appended all rows and the job has trained them, and then ends the job.
func (c *chaosRun) awaitTrainedAndEndJob(ctx context.Context, prog *progressTracker) error {
	if err := c.clearFaultsAndFinishProducing(ctx); err != nil {
		return err
	}
	c.logf("all rows are acknowledged")
	if err := prog.awaitTrained(ctx, int64(c.rows), c.cfg.Patient); err != nil {
		return err
	}
	if err := c.awaitServedAndExtraJobsTrained(ctx); err != nil {
		return err
	}
	return c.endJob(ctx)
}

// clearFaultsAndFinishProducing heals the network, restarts all stopped processes, and lets the producer append the remaining rows.
func (c *chaosRun) clearFaultsAndFinishProducing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patient)
	defer cancel()
	if c.fleet.net != nil {
		c.fleet.net.Heal()
	}
	if err := c.fleet.startAll(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	c.ending = true
	c.mu.Unlock()
	if err := c.runProducerToEnd(ctx); err != nil || c.singleEvents == nil {
		return err
	}
	if err := c.singleEvents.finish(ctx); err != nil || c.fileLoads == nil {
		return err
	}
	return c.fileLoads.finish(ctx)
}

// endJob finishes the job, which has trained all rows, and checks its example count.
func (c *chaosRun) endJob(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Patient)
	defer cancel()
	want := int64(c.rows)
	if err := c.awaitFinalSnapshot(ctx, want); err != nil {
		return err
	}
	c.logf("all rows are trained, and in a snapshot")
	for {
		_, err := c.fleet.runCommand(ctx, "job", countsJob, "finish", "--server", c.fleet.addressForCommands())
		if err == nil {
			break
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
	var st jobs.Status
	out, err := c.fleet.runCommand(ctx, "job", countsJob, "wait", "--state", tidemill.JobFinished, "--server", c.fleet.addressForCommands())
	if err == nil {
		err = json.Unmarshal(out, &st)
	}
	if err != nil {
		return fmt.Errorf("the job did not finish: %w", err)
	}
	c.res.Examples = st.Examples
	if st.Examples != want {
		return fmt.Errorf("the job ended with %d examples of %d: %w", st.Examples, want, tidemill.ErrCorrupt)
	}
	return nil
}

// awaitFinalSnapshot waits until a snapshot holds all rows. Until then, a restart of the job from its last snapshot can undo
// rows that were already applied.
func (c *chaosRun) awaitFinalSnapshot(ctx context.Context, want int64) error {
	for n := 1; ; n++ {
		// Without new rows the next snapshot may never be due, so request a savepoint. The loop repeats a request that
		// fails.
		try, cancel := context.WithTimeout(ctx, 20*time.Second)
		_, _ = c.fleet.runCommand(try, "job", countsJob, "savepoint", fmt.Sprintf("end-%d", n), "--server", c.fleet.addressForCommands())
		cancel()
		var st jobs.Status
		out, err := c.fleet.runCommand(ctx, "job", countsJob, "--server", c.fleet.addressForCommands())
		if err == nil {
			err = json.Unmarshal(out, &st)
		}
		if err == nil && st.SnapshotExamples >= want {
			return nil
		}
		if !retry.Sleep(ctx, 300*time.Millisecond) {
			return fmt.Errorf("no snapshot holds all rows; the last one has %d of %d: %w", st.SnapshotExamples, want, errors.Join(err, ctx.Err()))
		}
	}
}

// runProducerToEnd runs the producer without a rate limit until it has appended all rows.
func (c *chaosRun) runProducerToEnd(ctx context.Context) error {
	for {
		c.mu.Lock()
		p := c.producer
		c.mu.Unlock()
		select {
		case <-p.Done():
			if p.Err() == nil {
				return nil
			}
		default:
			p.Kill()
		}
		if err := c.startProducer("--rate", "0"); err != nil {
			return err
		}
		c.mu.Lock()
		p = c.producer
		c.mu.Unlock()
		select {
		case <-p.Done():
			if p.Err() == nil {
				return nil
			}
		case <-ctx.Done():
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			p.Kill()
			return fmt.Errorf("the producer did not finish: %w\n%s", ctx.Err(), p.Tail(10))
		}
	}
}

// setUpFillableDisk gives the stream node a disk that faults can fill, if the system allows it.
func (c *chaosRun) setUpFillableDisk(ctx context.Context) {
	d, err := newDisk(ctx, c.fleet.dataDir(c.fleet.nodes[0].name))
	if err != nil {
		c.logf("skipping full-disk faults, because this system does not allow a private mount: %v", err)
		return
	}
	c.fleet.disk = d
}

// exitedOnFullDisk reports whether p ran while the disk was full and logged a full disk as its reason for exiting. A
// node that cannot write drains before it exits, so the disk may have free space again by then.
func (c *chaosRun) exitedOnFullDisk(p *launch.ChildNode) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return p == c.sawFull && strings.Contains(p.Tail(1), "disk is full")
}

// isDiskFull reports whether a node's disk is full, in which case its process is allowed to exit.
func (c *chaosRun) isDiskFull(s *fleetNode) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.full && s.role == node.RoleStream
}
