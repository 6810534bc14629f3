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
	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/faultnet"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/process"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/jobs"
)

// SmallDiskConfig says what a run of SmallDisk does. Binary and Dir are required.
type SmallDiskConfig struct {
	Binary  string        // the program
	Dir     string        // for data and logs; empty or new
	Disk    int64         // bytes that the node may use; default 128 MiB
	Lasts   time.Duration // of production, and longer until rows for two disks were taken; default 30 s
	Rate    int64         // bytes of rows per second; 0: as fast as they are taken
	Kills   int           // SIGKILLs, each when the disk is as full as it gets; default 1
	Events  func(Event)   // called for each thing that happens, one at a time; may be nil
	Patient time.Duration // bounds what has to happen, such as the next version; default 4 minutes
}

// SmallDiskResult is what a run of SmallDisk measured.
type SmallDiskResult struct {
	Seconds  float64 `json:"seconds"`
	Disk     int64   `json:"disk_bytes"`
	Rows     int64   `json:"rows"`       // acknowledged
	Produced int64   `json:"rows_bytes"` // of text in them
	// Refused counts the appends that found no room within the time that produce waits; each was made again.
	Refused int64 `json:"refused"`
	// Most and Last are the bytes of the data directory's files; Mean is their mean since rows for one disk were taken.
	Most      int64           `json:"used_most"`
	Mean      int64           `json:"used_mean"`
	Last      int64           `json:"used_last"`
	Kills     []SmallDiskKill `json:"kills"`
	Snapshots int64           `json:"snapshots"`
	Versions  int             `json:"versions"` // that answered a request
	Requests  int64           `json:"requests"`
	// The longest times without an answer, a trained row and a new version that answers, away from the kills.
	LongestAnswer   float64  `json:"longest_answer_seconds"`
	LongestTraining float64  `json:"longest_training_pause_seconds"`
	LongestVersion  float64  `json:"longest_version_pause_seconds"`
	LedgerExact     bool     `json:"ledger_exact"` // each acknowledged row counts once in the last snapshot
	Problems        []string `json:"problems"`     // what must not happen; empty in a run that passes
	Dir             string   `json:"dir,omitempty"`
}

// SmallDiskKill is one kill: how full the disk was, and the time until the node was ready, trained on and answered
// with a newer version.
type SmallDiskKill struct {
	Used    int64   `json:"used"`
	Ready   float64 `json:"ready_seconds"`
	Trained float64 `json:"trained_seconds"`
	Version float64 `json:"version_seconds"`
}

// Passed reports whether nothing happened that must not.
func (r *SmallDiskResult) Passed() bool { return r.LedgerExact && len(r.Problems) == 0 }

// smallDisk is one run: a node with all roles, which may be killed, and what is known of it.
type smallDisk struct {
	cfg    SmallDiskConfig
	args   []string // of the node
	server string   // for commands
	stream string
	began  time.Time

	mu       sync.Mutex
	node     *process.Process // guarded by mu; nil while it is being started
	http     string           // guarded by mu
	used     int64            // guarded by mu; newest
	examples int64            // guarded by mu; most seen
	version  int64            // guarded by mu; newest that has answered
	trained  time.Time        // guarded by mu; when examples last rose
	renewed  time.Time        // guarded by mu; when version last rose
	peak     float64          // guarded by mu; the most of used lately: it fades
	sum, n   int64            // guarded by mu; of used, for its mean
	res      SmallDiskResult  // guarded by mu
}

const (
	lookEvery    = 100 * time.Millisecond // at the data directory
	smallWait    = 200 * time.Millisecond
	nearlyMost   = 0.98    // of the peak is the fullest moment
	fades        = 0.99995 // what is left of a peak at the next look: a tenth is gone after some minutes
	disksToTake  = 2       // so many of them are produced at least
	smallDiskMin = 64 << 20
)

// SmallDisk runs a node that may use little of its disk, with a topic that never ends, a job that trains it and a
// client that asks once a second, kills the node when the disk is fullest, and checks that the disk levels off,
// that all goes on, and that each row counts once. The error says why there is no result; a node that did wrong
// has a result that has not Passed.
func SmallDisk(ctx context.Context, cfg SmallDiskConfig) (*SmallDiskResult, error) {
	if cfg.Binary == "" || cfg.Dir == "" {
		return nil, tidemill.Invalid("a run without program or directory", "set Binary and Dir")
	}
	or(&cfg.Disk, 128<<20)
	or(&cfg.Lasts, 30*time.Second)
	or(&cfg.Patient, 4*time.Minute)
	if cfg.Disk < smallDiskMin || cfg.Rate < 0 || cfg.Kills < 0 {
		return nil, tidemill.Invalid("a disk of %d bytes, %d bytes a second and %d kills", "give at least 64MiB, and no negative number", cfg.Disk, cfg.Rate, cfg.Kills)
	}
	s := &smallDisk{cfg: cfg, began: time.Now(), res: SmallDiskResult{Disk: cfg.Disk, Problems: []string{}, Kills: []SmallDiskKill{}, Dir: cfg.Dir}}
	if err := s.furnish(); err != nil {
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

// furnish chooses the node's addresses, which stay when it is started again.
func (s *smallDisk) furnish() error {
	f := &fleet{}
	defer f.release()
	var ports [3]faultnet.Port
	for i := range ports {
		var err error
		if ports[i], err = f.freePort(); err != nil {
			return err
		}
	}
	s.server, s.stream = ports[0].Inside, "nats://"+ports[1].Inside
	s.args = []string{
		"start", "--json", "--id", "small", "--data-dir", s.data(), "--max-disk", fmt.Sprint(s.cfg.Disk), "--listen", "127.0.0.1:0", "--gossip", "-",
		"--rpc", ports[0].Inside, "--stream-listen", ports[1].Inside, "--grpc", ports[2].Inside,
	}
	return os.MkdirAll(s.cfg.Dir, 0o755)
}

func (s *smallDisk) data() string { return filepath.Join(s.cfg.Dir, "data") }

// grpc is where predictions are asked for.
func (s *smallDisk) grpc() string { return s.args[len(s.args)-1] }

func (s *smallDisk) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Events != nil {
		s.cfg.Events(Event{time.Since(s.began), fmt.Sprintf(format, args...)})
	}
}

func (s *smallDisk) problem(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.say("PROBLEM: %s", text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.res.Problems) < 50 {
		s.res.Problems = append(s.res.Problems, text)
	}
}

func (s *smallDisk) process() (*process.Process, string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.node, s.http
}

// start starts the node and waits until it is ready.
func (s *smallDisk) start(ctx context.Context) error {
	logs, err := os.OpenFile(filepath.Join(s.cfg.Dir, "node.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	p, err := process.Start("node", logs, s.cfg.Binary, s.args...)
	if err != nil {
		return errors.Join(err, logs.Close())
	}
	go func() {
		<-p.Done()
		_ = logs.Close()
	}()
	var info node.Info
	if err := p.Ready(ctx, &info); err != nil {
		p.Kill()
		return fmt.Errorf("the node did not start: %w\n%s", err, p.Tail(20))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node, s.http = p, info.HTTP
	s.trained, s.renewed = time.Now(), time.Now()
	return nil
}

// command runs one and reads what it prints.
func (s *smallDisk) command(ctx context.Context, out any, args ...string) error {
	b, err := process.Run(ctx, s.cfg.Binary, append(args, "--server", s.server, "--json")...)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(b, out)
}

func (s *smallDisk) run(ctx context.Context) error {
	up, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	if err := s.start(up); err != nil {
		return err
	}
	rows, err := newEndless(up, s.stream, s.cfg)
	if err != nil {
		return err
	}
	defer rows.close()
	file := filepath.Join(s.cfg.Dir, "job.yaml")
	if err := os.WriteFile(file, []byte(endlessJob), 0o644); err != nil {
		return err
	}
	if err := s.command(up, nil, "submit", file); err != nil {
		return err
	}
	questions := countsQuestions(endlessSlots)
	client, err := newLoad([]string{s.grpc()}, questions)
	if err != nil {
		return err
	}
	defer client.close()
	producing, halt := context.WithCancel(ctx)
	defer halt()
	rows.start(producing)
	if err := client.answers(up); err != nil {
		halt()
		rows.stop()
		return err
	}
	s.began = time.Now()
	s.say("up: a disk of %d MiB, and rows without end", s.cfg.Disk>>20)

	watching, quiet := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { s.watchDisk(watching, rows) })
	watchers.Go(func() { s.watchTraining(watching) })
	watchers.Go(func() { s.ask(watching, client) })
	if err = s.drive(ctx, rows); err != nil {
		halt()
	}
	rows.stop()
	s.mu.Lock()
	s.res.Seconds = time.Since(s.began).Seconds()
	s.res.Rows, s.res.Produced, s.res.Refused = rows.totals()
	s.mu.Unlock()
	if err == nil {
		s.say("%d rows were acknowledged, %d MiB of text; %d appends were refused and made again", s.res.Rows, s.res.Produced>>20, s.res.Refused)
		err = s.finish(ctx)
	}
	quiet()
	watchers.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		s.problem("%v", err)
		return nil
	}
	s.mu.Lock()
	s.res.Last = s.used
	if s.n > 0 {
		s.res.Mean = s.sum / s.n
	}
	s.mu.Unlock()
	return s.check(ctx, rows)
}

// drive lets time pass, and kills the node whenever that is due and the disk is fullest.
func (s *smallDisk) drive(ctx context.Context, rows *endless) error {
	for kill := 1; kill <= s.cfg.Kills; kill++ {
		due := s.began.Add(s.cfg.Lasts * time.Duration(kill) / time.Duration(s.cfg.Kills+1))
		full := func() bool {
			_, produced, _ := rows.totals()
			s.mu.Lock()
			defer s.mu.Unlock()
			return time.Now().After(due) && produced > s.cfg.Disk && float64(s.used) >= nearlyMost*s.peak
		}
		if err := s.until(ctx, "a disk that is full", s.cfg.Lasts+s.cfg.Patient, full); err != nil {
			return err
		}
		if err := s.kill(ctx); err != nil {
			return err
		}
	}
	return s.until(ctx, "rows for two disks", s.cfg.Lasts+s.cfg.Patient, func() bool {
		n, produced, _ := rows.totals()
		return time.Since(s.began) >= s.cfg.Lasts && produced >= disksToTake*s.cfg.Disk || n >= countsMost
	})
}

// until waits for a condition, for at most so long.
func (s *smallDisk) until(ctx context.Context, what string, most time.Duration, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for !holds() {
		if p, _ := s.process(); p != nil {
			select {
			case <-p.Done():
				return fmt.Errorf("the node ended by itself (%w); the last it said:\n%s", p.Err(), p.Tail(20))
			default:
			}
		}
		if !retry.Sleep(ctx, smallWait/4) {
			return fmt.Errorf("waited %v for %s: %w", most, what, ctx.Err())
		}
	}
	return nil
}

// kill ends the node as a crash does, starts it again, and waits until it trains and answers with a newer version.
func (s *smallDisk) kill(ctx context.Context) error {
	s.mu.Lock()
	p, k, examples, version := s.node, SmallDiskKill{Used: s.used}, s.examples, s.version
	s.node = nil
	s.mu.Unlock()
	began := time.Now()
	p.Kill()
	s.say("killed with %.1f MiB of the disk in use", float64(k.Used)/(1<<20))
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
		if err := s.until(ctx, w.what, s.cfg.Patient, func() bool { s.mu.Lock(); defer s.mu.Unlock(); return w.over() }); err != nil {
			return err
		}
		*w.took = time.Since(began).Seconds()
	}
	s.say("ready after %.1f s, trained on after %.1f s, answered with a newer version after %.1f s", k.Ready, k.Trained, k.Version)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.res.Kills = append(s.res.Kills, k)
	s.trained, s.renewed = time.Now(), time.Now()
	return nil
}

// watchDisk measures the files of the data directory.
func (s *smallDisk) watchDisk(ctx context.Context, rows *endless) {
	said, over := time.Now(), false
	for retry.Sleep(ctx, lookEvery) {
		used := diskspace.Used(s.data())
		_, produced, refused := rows.totals()
		s.mu.Lock()
		s.used = used
		s.res.Most = max(s.res.Most, used)
		s.peak = max(s.peak*fades, float64(used))
		if produced > s.cfg.Disk {
			s.sum, s.n = s.sum+used, s.n+1
		}
		examples, version := s.examples, s.version
		s.mu.Unlock()
		if used > s.cfg.Disk && !over {
			over = true
			s.problem("%d bytes of a disk of %d are in use", used, s.cfg.Disk)
		}
		if time.Since(said) > s.cfg.Lasts/20+5*time.Second {
			said = time.Now()
			s.say("%d MiB in use, %d MiB produced, %d refused, %d rows trained, version %d", used>>20, produced>>20, refused, examples, version)
		}
	}
}

// watchTraining sees that training goes on.
func (s *smallDisk) watchTraining(ctx context.Context) {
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

// ask asks for a prediction once a second. While the node is being started again nobody can answer.
func (s *smallDisk) ask(ctx context.Context, client *load) {
	r := rand.New(rand.NewPCG(1, 1))
	for retry.Sleep(ctx, time.Second) {
		rows := client.ask.rows(r)
		for began, first := time.Now(), true; ; first = false {
			up, _ := s.process()
			a, err := client.try(ctx, 0, rows)
			now, _ := s.process()
			if ctx.Err() != nil || err != nil && (up == nil || up != now) {
				break
			}
			if err == nil {
				s.answered(a.Version, time.Since(began), client.ask.wrong(a, int(rows.NumRows())))
				break
			}
			if !first && time.Since(began) > s.cfg.Patient {
				s.problem("a request was not answered in %v: %v", s.cfg.Patient, err)
				break
			}
			client.reach(ctx, 0)
		}
		rows.Release()
	}
}

func (s *smallDisk) answered(version int64, took time.Duration, wrong string) {
	if wrong != "" {
		s.problem("%s", wrong)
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

// finish lets the job train what is there, and ends it and the node.
func (s *smallDisk) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Patient)
	defer cancel()
	var st jobs.Status
	for n := 1; st.SnapshotExamples < s.res.Rows; n++ {
		if st.Examples >= s.res.Rows {
			// The cadence may be one that no more rows will meet.
			_ = s.command(ctx, nil, "job", countsJob, "savepoint", fmt.Sprintf("end-%d", n))
		}
		if err := s.command(ctx, &st, "job", countsJob); err != nil && ctx.Err() == nil {
			return err
		}
		if !retry.Sleep(ctx, smallWait) {
			return fmt.Errorf("%d of %d rows are trained, %d are in a snapshot: %w", st.Examples, s.res.Rows, st.SnapshotExamples, ctx.Err())
		}
	}
	if err := s.command(ctx, nil, "job", countsJob, "finish"); err != nil {
		return err
	}
	if err := s.command(ctx, &st, "job", countsJob, "wait", "--state", tidemill.JobFinished); err != nil {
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
