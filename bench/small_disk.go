package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/faultnet"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// SmallDiskConfig configures SmallDisk. Binary and Dir are required.
type SmallDiskConfig struct {
	Binary  string        // path of the tidemill program
	Dir     string        // directory for data and logs; must be empty or new
	Disk    int64         // bytes that the node may use; default 128 MiB
	Lasts   time.Duration // minimum time to produce rows, extended until they amount to twice Disk; default 30 s
	Rate    int64         // bytes of rows per second; 0 means as fast as the node accepts them
	Kills   int           // number of SIGKILLs, each sent at peak disk use; default 1
	Events  func(Event)   // called for each event, never concurrently; may be nil
	Patient time.Duration // timeout for each expected step, such as the next version; default 4 minutes
}

// SmallDiskResult holds the measurements of a run of SmallDisk.
type SmallDiskResult struct {
	Seconds  float64 `json:"seconds"`
	Disk     int64   `json:"disk_bytes"`
	Rows     int64   `json:"rows"`       // number of acknowledged rows
	Produced int64   `json:"rows_bytes"` // bytes of text in the acknowledged rows
	// Refused counts the appends that found no free space within the producer's timeout. Each was retried.
	Refused int64 `json:"refused"`
	// Most and Last are the peak and final sizes of the data directory, in bytes. Mean is its mean size from the time
	// at which the produced rows exceeded Disk.
	Most      int64           `json:"used_most"`
	Mean      int64           `json:"used_mean"`
	Last      int64           `json:"used_last"`
	Kills     []SmallDiskKill `json:"kills"`
	Snapshots int64           `json:"snapshots"`
	Versions  int             `json:"versions"` // number of versions that answered a request
	Requests  int64           `json:"requests"`
	// The longest waits for an answer, for a trained row and for a new serving version, excluding the time around
	// kills.
	LongestAnswer   float64  `json:"longest_answer_seconds"`
	LongestTraining float64  `json:"longest_training_pause_seconds"`
	LongestVersion  float64  `json:"longest_version_pause_seconds"`
	LedgerExact     bool     `json:"ledger_exact"` // true if the last snapshot counts each acknowledged row exactly once
	Problems        []string `json:"problems"`     // violations found; empty if the run passed
	Dir             string   `json:"dir,omitempty"`
}

// SmallDiskKill describes one kill. It holds the disk use at that moment, and the times until the node was ready,
// resumed training, and served a newer version.
type SmallDiskKill struct {
	Used    int64   `json:"used"`
	Ready   float64 `json:"ready_seconds"`
	Trained float64 `json:"trained_seconds"`
	Version float64 `json:"version_seconds"`
}

// Passed reports whether every row was counted exactly once and the run found no problems.
func (r *SmallDiskResult) Passed() bool { return r.LedgerExact && len(r.Problems) == 0 }

// smallDiskRun holds the state of one run of SmallDisk: a node with all roles, and the measurements taken from it.
type smallDiskRun struct {
	cfg    SmallDiskConfig
	args   []string // the node's command-line arguments
	server string   // the node's RPC address, for commands
	stream string
	began  time.Time

	mu       sync.Mutex
	node     *launch.ChildNode // the node's process, or nil during a restart; guarded by mu
	http     string            // the node's HTTP address; guarded by mu
	used     int64             // latest measured disk use, in bytes; guarded by mu
	examples int64             // highest example count seen; guarded by mu
	version  int64             // newest version that has answered; guarded by mu
	trained  time.Time         // time at which the example count last increased; guarded by mu
	renewed  time.Time         // time at which a newer version last began to answer; guarded by mu
	peak     float64           // recent peak of disk use, which decays over time; guarded by mu
	sum, n   int64             // sum and count of the disk-use samples, for their mean; guarded by mu
	res      SmallDiskResult   // guarded by mu
}

const (
	diskPollInterval = 100 * time.Millisecond // time between measurements of the data directory
	smallWait        = 200 * time.Millisecond
	nearPeak         = 0.98    // disk use counts as being at its peak once it reaches this fraction of the recorded peak
	peakDecay        = 0.99995 // factor by which each poll lowers the recorded peak, by a tenth in a few minutes
	disksToTake      = 2       // minimum volume of rows to produce, in multiples of the disk size
	smallDiskMin     = 64 << 20
)

// SmallDisk runs a node with a low disk limit, an endless topic, a job that trains on it, and a client that sends one
// request per second. It kills the node at peak disk use. It checks that disk use levels off, that training and serving
// continue, and that each row is counted exactly once.
//
// An error means that the run produced no result. If the node misbehaved, the error is nil and the result's Passed
// method returns false.
func SmallDisk(ctx context.Context, cfg SmallDiskConfig) (*SmallDiskResult, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("the program or the directory is missing", "set Binary and Dir")
	}
	setDefault(&cfg.Disk, 128<<20)
	setDefault(&cfg.Lasts, 30*time.Second)
	setDefault(&cfg.Patient, 4*time.Minute)
	if cfg.Disk < smallDiskMin || cfg.Rate < 0 || cfg.Kills < 0 {
		return nil, tidemill.Invalid("a disk of %d bytes, %d bytes a second and %d kills", "give at least 64MiB, and no negative number", cfg.Disk, cfg.Rate, cfg.Kills)
	}
	s := &smallDiskRun{cfg: cfg, began: time.Now(), res: SmallDiskResult{Disk: cfg.Disk, Problems: []string{}, Kills: []SmallDiskKill{}, Dir: cfg.Dir}}
	if err := s.prepareNode(); err != nil {
		return nil, err
	}
	defer func() {
		if p, _ := s.process(); p != nil {
			p.Kill()
		}
	}()
	if err := s.run(ctx); err != nil {
		return nil, err
	}
	return &s.res, nil
}

// prepareNode chooses the node's addresses, which stay the same across restarts.
func (s *smallDiskRun) prepareNode() error {
	f := &fleet{}
	defer f.releasePorts()
	var ports [3]faultnet.ForwardedPort
	for i := range ports {
		var err error
		if ports[i], err = f.reserveFreePort(); err != nil {
			return err
		}
	}
	s.server, s.stream = ports[0].Inside, "nats://"+ports[1].Inside
	s.args = []string{
		"--id", "small", "--max-disk", fmt.Sprint(s.cfg.Disk), "--gossip", "-",
		"--rpc", ports[0].Inside, "--stream-listen", ports[1].Inside, "--grpc", ports[2].Inside,
	}
	return os.MkdirAll(s.cfg.Dir, 0o755)
}

func (s *smallDiskRun) dataDir() string { return filepath.Join(s.cfg.Dir, "data") }

// grpcAddress returns the node's address for prediction requests.
func (s *smallDiskRun) grpcAddress() string { return s.args[len(s.args)-1] }

func (s *smallDiskRun) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Events != nil {
		s.cfg.Events(Event{time.Since(s.began), fmt.Sprintf(format, args...)})
	}
}

func (s *smallDiskRun) recordProblem(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.logf("PROBLEM: %s", text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.res.Problems) < 50 {
		s.res.Problems = append(s.res.Problems, text)
	}
}

func (s *smallDiskRun) process() (*launch.ChildNode, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node, s.http
}

// start starts the node and waits until it is ready.
func (s *smallDiskRun) start(ctx context.Context) error {
	logs, err := os.OpenFile(filepath.Join(s.cfg.Dir, "node.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	p, err := launch.StartChild(launch.Command{Program: s.cfg.Binary, DataDir: s.dataDir(), Flags: s.args, Logs: logs})
	if err != nil {
		return errors.Join(err, logs.Close())
	}
	go func() {
		<-p.Done()
		_ = logs.Close()
	}()
	if err := p.Ready(ctx); err != nil {
		p.Kill()
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node, s.http = p, p.Info().HTTP
	s.trained, s.renewed = time.Now(), time.Now()
	return nil
}

// runCommand runs a tidemill command against the node and decodes its JSON output into out, unless out is nil.
func (s *smallDiskRun) runCommand(ctx context.Context, out any, args ...string) error {
	b, err := process.Run(ctx, s.cfg.Binary, append(args, "--server", s.server, "--json")...)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(b, out)
}

func (s *smallDiskRun) run(ctx context.Context) error {
	up, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	if err := s.start(up); err != nil {
		return err
	}
	rows, err := newEndlessProducer(up, s.stream, s.cfg)
	if err != nil {
		return err
	}
	defer rows.close()
	n, _ := s.process()
	for _, job := range []string{endlessJobs.yaml(), endlessJobs.likePredictionJobYAML()} {
		if err := n.Submit(up, []byte(job)); err != nil {
			return err
		}
	}
	questions := likePredictionJobRequests(endlessSlots)
	client, err := newLoadGenerator([]string{s.grpcAddress()}, questions)
	if err != nil {
		return err
	}
	defer client.close()
	producing, halt := context.WithCancel(ctx)
	defer halt()
	rows.start(producing)
	if err := client.awaitReplicas(up); err != nil {
		halt()
		rows.stop()
		return err
	}
	s.began = time.Now()
	s.logf("up: a disk of %d MiB, and an endless topic", s.cfg.Disk>>20)

	watching, quiet := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { s.trackDataDirSize(watching, rows) })
	watchers.Go(func() { s.watchTraining(watching) })
	watchers.Go(func() { s.sendRequests(watching, client) })
	if err = s.awaitEnd(ctx, rows); err != nil {
		halt()
	}
	rows.stop()
	s.mu.Lock()
	s.res.Seconds = time.Since(s.began).Seconds()
	s.res.Rows, s.res.Produced, s.res.Refused = rows.appendTotals()
	s.mu.Unlock()
	if err == nil {
		s.logf("%d rows were acknowledged, %d MiB of text; %d appends were refused and retried", s.res.Rows, s.res.Produced>>20, s.res.Refused)
		err = s.finish(ctx)
	}
	quiet()
	watchers.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		s.recordProblem("%v", err)
		return nil
	}
	s.mu.Lock()
	s.res.Last = s.used
	if s.n > 0 {
		s.res.Mean = s.sum / s.n
	}
	s.mu.Unlock()
	return s.verifyLastSnapshot(ctx, rows)
}

// awaitEnd waits for the end of the run. Whenever a kill is due, it kills the node at the next peak of disk use.
func (s *smallDiskRun) awaitEnd(ctx context.Context, rows *endlessProducer) error {
	for kill := 1; kill <= s.cfg.Kills; kill++ {
		due := s.began.Add(s.cfg.Lasts * time.Duration(kill) / time.Duration(s.cfg.Kills+1))
		full := func() bool {
			_, produced, _ := rows.appendTotals()
			s.mu.Lock()
			defer s.mu.Unlock()
			return time.Now().After(due) && produced > s.cfg.Disk && float64(s.used) >= nearPeak*s.peak
		}
		if err := s.waitUntil(ctx, "the disk to fill up", s.cfg.Lasts+s.cfg.Patient, full); err != nil {
			return err
		}
		if err := s.killAndRestart(ctx); err != nil {
			return err
		}
	}
	return s.waitUntil(ctx, "rows of twice the disk's size", s.cfg.Lasts+s.cfg.Patient, func() bool {
		n, produced, _ := rows.appendTotals()
		return time.Since(s.began) >= s.cfg.Lasts && produced >= disksToTake*s.cfg.Disk || n >= countsMaxRows
	})
}

// waitUntil waits until the given condition is true, or the given timeout passes.
func (s *smallDiskRun) waitUntil(ctx context.Context, what string, most time.Duration, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for !holds() {
		if p, _ := s.process(); p != nil {
			select {
			case <-p.Done():
				return fmt.Errorf("the node exited unexpectedly (%w); its last output:\n%s", p.Err(), p.Tail(20))
			default:
			}
		}
		if !retry.Sleep(ctx, smallWait/4) {
			return fmt.Errorf("waited %v for %s: %w", most, what, ctx.Err())
		}
	}
	return nil
}

// killAndRestart kills the node, restarts it, and waits until it trains again and serves a newer version.
func (s *smallDiskRun) killAndRestart(ctx context.Context) error {
	s.mu.Lock()
	p, k, examples, version := s.node, SmallDiskKill{Used: s.used}, s.examples, s.version
	s.node = nil
	s.mu.Unlock()
	began := time.Now()
	p.Kill()
	s.logf("killed with %.1f MiB of the disk in use", float64(k.Used)/(1<<20))
	up, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	if err := s.start(up); err != nil {
		return err
	}
	k.Ready = time.Since(began).Seconds()
	for _, w := range []struct {
		what string
		took *float64
		over func() bool
	}{
		{"rows to be trained after a kill", &k.Trained, func() bool { return s.examples > examples }},
		{"a newer version after a kill", &k.Version, func() bool { return s.version > version }},
	} {
		if err := s.waitUntil(ctx, w.what, s.cfg.Patient, func() bool { s.mu.Lock(); defer s.mu.Unlock(); return w.over() }); err != nil {
			return err
		}
		*w.took = time.Since(began).Seconds()
	}
	s.logf("ready after %.1f s, resumed training after %.1f s, answered with a newer version after %.1f s", k.Ready, k.Trained, k.Version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.res.Kills = append(s.res.Kills, k)
	s.trained, s.renewed = time.Now(), time.Now()
	return nil
}

// trackDataDirSize periodically measures the size of the data directory.
func (s *smallDiskRun) trackDataDirSize(ctx context.Context, rows *endlessProducer) {
	logged, over := time.Now(), false
	for retry.Sleep(ctx, diskPollInterval) {
		used := diskspace.UsedBytes(s.dataDir())
		_, produced, refused := rows.appendTotals()
		s.mu.Lock()
		s.used = used
		s.res.Most = max(s.res.Most, used)
		s.peak = max(s.peak*peakDecay, float64(used))
		if produced > s.cfg.Disk {
			s.sum, s.n = s.sum+used, s.n+1
		}
		examples, version := s.examples, s.version
		s.mu.Unlock()
		if used > s.cfg.Disk && !over {
			over = true
			s.recordProblem("%d bytes of a disk of %d are in use", used, s.cfg.Disk)
		}
		if time.Since(logged) > s.cfg.Lasts/20+5*time.Second {
			logged = time.Now()
			s.logf("%d MiB in use, %d MiB produced, %d refused, %d rows trained, version %d", used>>20, produced>>20, refused, examples, version)
		}
	}
}

// watchTraining tracks the example count and records the longest pause in training.
func (s *smallDiskRun) watchTraining(ctx context.Context) {
	for retry.Sleep(ctx, smallWait) {
		p, addr := s.process()
		if p == nil {
			continue
		}
		sctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		m, err := process.Scrape(sctx, "http://"+addr+"/metrics")
		cancel()
		if err != nil {
			continue
		}
		s.mu.Lock()
		if n := int64(m.Sum("tidemill_ps_examples", `job="`+countsJob+`"`)); n > s.examples && s.node == p {
			s.examples = n
			s.res.LongestTraining = max(s.res.LongestTraining, time.Since(s.trained).Seconds())
			s.trained = time.Now()
		}
		s.mu.Unlock()
	}
}

// sendRequests requests a prediction once per second. It ignores failures while the node is restarting.
func (s *smallDiskRun) sendRequests(ctx context.Context, client *loadGenerator) {
	r := rand.New(rand.NewPCG(1, 1))
	for retry.Sleep(ctx, time.Second) {
		rows := client.queries.rows(r)
		for began, first := time.Now(), true; ; first = false {
			up, _ := s.process()
			a, err := client.predictOnReplica(ctx, 0, rows)
			now, _ := s.process()
			if ctx.Err() != nil || err != nil && (up == nil || up != now) {
				break
			}
			if err == nil {
				s.recordAnswer(a.Version, time.Since(began), client.queries.check(a, int(rows.NumRows())))
				break
			}
			if !first && time.Since(began) > s.cfg.Patient {
				s.recordProblem("a request was not answered in %v: %v", s.cfg.Patient, err)
				break
			}
			client.reconnect(ctx, 0)
		}
		rows.Release()
	}
}

func (s *smallDiskRun) recordAnswer(version int64, took time.Duration, wrong string) {
	if wrong != "" {
		s.recordProblem("%s", wrong)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.res.Requests++
	s.res.LongestAnswer = max(s.res.LongestAnswer, took.Seconds())
	if version > s.version {
		s.version = version
		s.res.Versions++
		s.res.LongestVersion = max(s.res.LongestVersion, time.Since(s.renewed).Seconds())
		s.renewed = time.Now()
	}
}

// finish waits until the job has trained all rows, and then ends the job and stops the node.
func (s *smallDiskRun) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	var st jobs.Status
	for n := 1; st.SnapshotExamples < s.res.Rows; n++ {
		if st.Examples >= s.res.Rows {
			// Without new rows the next snapshot may never be due, so request a savepoint.
			_ = s.runCommand(ctx, nil, "job", countsJob, "savepoint", fmt.Sprintf("end-%d", n))
		}
		if err := s.runCommand(ctx, &st, "job", countsJob); err != nil && ctx.Err() == nil {
			return err
		}
		if !retry.Sleep(ctx, smallWait) {
			return fmt.Errorf("%d of %d rows are trained, %d are in a snapshot: %w", st.Examples, s.res.Rows, st.SnapshotExamples, ctx.Err())
		}
	}
	if err := s.runCommand(ctx, nil, "job", countsJob, "finish"); err != nil {
		return err
	}
	if err := s.runCommand(ctx, &st, "job", countsJob, "wait", "--state", tidemill.JobFinished); err != nil {
		return fmt.Errorf("the job did not finish: %w", err)
	}
	if st.Examples != s.res.Rows {
		return fmt.Errorf("the job ended with %d examples of %d rows: %w", st.Examples, s.res.Rows, tidemill.ErrCorrupt)
	}
	s.mu.Lock()
	p := s.node
	s.node = nil
	s.mu.Unlock()
	return p.Stop(ctx)
}
