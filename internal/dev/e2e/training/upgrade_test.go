package training

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	workercore "github.com/tidemill/tidemill/worker/core"
)

// upgradeJob trains one row at a time, so that it is still running while all nodes are replaced.
const upgradeJob = `
model: upgrade
stream: {topic: upgrade}
label: {column: y, positive: 1}
features:
  - {name: a, column: a, standardize: {}}
  - {name: word, column: word, hash: {}}
architecture: {kind: logistic}
optimizer: {sparse: {ftrl: {alpha: 0.1}}, dense: {adam: {lr: 0.005}}}
train: {batch: 1, linger: 20ms, snapshot: {every: 100 rows}}
gate: {mode: off}
`

// mixed is an in-process cluster whose nodes speak different protocol versions.
type mixed struct {
	slow  atomic.Bool // slows the workers down, so that a job outlasts the replacement of a node
	t     *testing.T
	dir   string
	nodes map[string]*mixedNode
}

// mixedNode is one node of a mixed cluster, with the configuration needed to restart it in place.
type mixedNode struct {
	*e2e.System
	cfg node.Config
}

// run starts or replaces a node. It keeps its data directory and its addresses.
func (m *mixed) run(name string, p tidemill.Protocols, roles ...string) *mixedNode {
	m.t.Helper()
	s := m.nodes[name]
	if s == nil {
		s = &mixedNode{cfg: node.Config{
			Roles: roles, Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0",
			RecordWorker: m.pace,
			Logger:       slog.New(slog.NewTextHandler(m.t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
		}}
		if first := m.nodes["stream"]; first != nil {
			s.cfg.Join = []string{first.Info().Gossip}
		}
		m.nodes[name] = s
	} else {
		s.Stop()
		i := s.Info()
		s.cfg.RPC, s.cfg.Gossip, s.cfg.Stream = i.RPC, i.Gossip, strings.TrimPrefix(i.Stream, "nats://")
	}
	s.cfg.Protocols = p
	s.System = e2e.StartWithoutWaiting(m.t, filepath.Join(m.dir, name), s.cfg)
	return s
}

// pace delays each event of a worker's core while slow is set.
func (m *mixed) pace(string, workercore.Config, *workercore.Event, []workercore.Effect) {
	if m.slow.Load() {
		<-time.After(10 * time.Millisecond)
	}
}

// refused starts a node that the cluster must reject, and returns the error.
func (m *mixed) refused(p tidemill.Protocols) error {
	m.t.Helper()
	return e2e.StartExpectingError(m.t, node.Config{
		DataDir: filepath.Join(m.t.TempDir(), "late"), Roles: []string{node.RoleWorker}, Protocols: p,
		Gossip: "127.0.0.1:0", HTTP: "-", Join: []string{m.nodes["worker1"].Info().Gossip},
	})
}

// A cluster is upgraded node by node while a job runs. Each node is restarted with support for the next protocol
// version. Training pauses in the mixed cluster, and ends with the same bits as a single undisturbed node of the old
// version. A node that is two versions away is refused when it joins.
func TestRollingUpgrade(t *testing.T) {
	testrun.SkipUnlessSlow(t, "every node is replaced in turn")
	const seed, rows, partitions = 41, 2400, 2
	t.Logf("seed %d", seed)
	old, next := tidemill.Protocols{Min: 1, Max: 1}, tidemill.Protocols{Min: 1, Max: 2}
	csv := learnedData(seed, rows)

	alone := e2e.Start(t, t.TempDir(), node.Config{Protocols: old})
	alone.Produce("upgrade", partitions, csv)
	alone.Submit(e2e.Parse(t, []byte(upgradeJob), e2e.OnlyFirstAndLastVersions))
	want := alone.Finish("upgrade")
	alone.Stop()

	began := time.Now()
	m := &mixed{t: t, dir: t.TempDir(), nodes: map[string]*mixedNode{}}
	order := []string{"worker1", "ps1", "trainer", "serving", "worker2", "stream"}
	m.run("stream", old, node.RoleStream)
	for _, name := range []string{"trainer", "ps1", "worker1", "worker2", "serving"} {
		m.run(name, old, strings.TrimRight(name, "12"))
	}
	// status queries the leading trainer. It returns false while there is no leader.
	status := func() (st *systemStatus, ok bool) {
		tr := m.nodes["trainer"].Node.Jobs()
		if tr == nil || !tr.Leads() {
			return nil, false
		}
		now, err := tr.Status(t.Context(), "upgrade")
		if err != nil {
			return nil, false
		}
		return &systemStatus{now.State, now.Reason, now.Examples, now.Digest}, true
	}
	s := m.nodes["trainer"] // run replaces the node inside s
	s.AwaitLeadership()
	s.Produce("upgrade", partitions, csv)
	s.Submit(e2e.Parse(t, []byte(upgradeJob), nil))
	m.slow.Store(true)
	s.Until("some rows are trained", func() bool {
		st, ok := status()
		return ok && st.examples >= 150
	})
	for i, name := range order {
		before := time.Now()
		m.run(name, next)
		t.Logf("%v: %s replaced in %v", before.Sub(began).Round(time.Millisecond), name, time.Since(before).Round(time.Millisecond))
		if i == len(order)/2 {
			// Midway through the upgrade, some members still speak only version 1.
			err := m.refused(tidemill.Protocols{Min: 2, Max: 3})
			if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "speaks protocol version 1 and this node 2-3") {
				t.Errorf("a node two versions away came in, or was told: %v", err)
			}
			s.AwaitLeadership()
			_, err = s.Jobs().SubmitSpec(t.Context(), e2e.Parse(t, []byte(upgradeJob), func(s *tidemill.Spec) { s.Model = "early" }))
			if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "while an older release runs") {
				t.Errorf("a job was submitted to the mixed cluster, or was told: %v", err)
			}
		}
	}
	m.slow.Store(false)
	var st *systemStatus
	s.Until("the job is finished", func() bool {
		now, ok := status()
		if ok {
			st = now
		}
		return ok && now.over()
	})
	if st.state != tidemill.JobFinished || st.digest != want.Digest || st.examples != want.Examples {
		t.Errorf("upgraded: %+v\nleft alone: %d examples, digest %s", *st, want.Examples, want.Digest)
	}
	// Now that all members speak version 2, a node with versions 2 to 3 may join.
	m.run("worker3", tidemill.Protocols{Min: 2, Max: 3}, node.RoleWorker)
	if err := m.refused(tidemill.Protocols{Min: 4, Max: 4}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a node two versions away came in, or was told: %v", err)
	}
	for _, name := range append([]string{"worker3"}, order...) {
		if name != "stream" {
			m.nodes[name].Stop()
		}
	}
}

// systemStatus holds the parts of a job's status that the test checks.
type systemStatus struct {
	state, reason string
	examples      int64
	digest        string
}

func (s *systemStatus) over() bool {
	return s.state == tidemill.JobFinished || s.state == tidemill.JobFailed || s.state == tidemill.JobPaused
}
