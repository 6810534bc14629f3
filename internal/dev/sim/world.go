package sim

import (
	"container/heap"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// Config configures a World.
type Config struct {
	Seed       uint64
	Staleness  int
	Partitions int
	Rows       int // approximate number of rows per partition when the job is submitted; exact if Exactly is set
	Exactly    bool
	Batch      int64
	Every      int64 // number of rows between snapshots
	Shards     int
	Workers    int
	PS         int
	Trainers   int
	Servings   int
	// Bounded makes the job end at the offsets that the stream had when the job was submitted.
	Bounded bool
	// Loss and Duplicate are the probabilities that a message is lost or duplicated, until the schedule ends.
	Loss, Duplicate float64
	// Steady makes every message take one millisecond. Otherwise delays are random, and messages can be reordered.
	Steady   bool
	MaxSteps int
	// Ops is the schedule of faults and user actions, in ascending order of time.
	Ops []Op
	// Heat, unless 0, is a seed that selects shards with a high load from the start, like the "heat" operation.
	Heat uint64
	// Deltas makes the trainer request deltas continuously.
	Deltas bool
	// If Lanes is above 0, the job merges its topic's partitions into one log. The fields Lanes, Round and FirstBatch have
	// the same meaning as in tidemill.TrainSpec. Round and FirstBatch need Lanes above 1.
	Lanes, Round, FirstBatch int
}

// World is a simulated cluster with one job.
type World struct {
	cfg   Config
	rng   *rand.Rand
	now   int64 // current time, in virtual microseconds
	seq   int64
	queue eventQueue
	steps int

	log     [][]uint64        // id of each row, indexed by log and offset
	topic   []int             // log number of each partition of the job's topic
	added   []tidemill.Origin // the partitions that the topic has gained
	broker  *broker
	kv      *leaseStore
	disk    *disk
	net     network
	checks  invariants
	clients clients
	records assignmentRecord // the assignment record
	nodes   map[string]*node
	names   []string
	closing bool // true once the schedule has ended and all faults are permanently healed
	closed  int64
	heat    uint64 // seed that selects the hot shards; 0 disables load reports
	moved   int    // number of shards moved between servers
	based   int    // number of moved shards whose next snapshot can still be incremental
	drained int    // number of nodes that left gracefully after handing over all their work
	late    int    // number of nodes that left gracefully while they still owned work
	final   *committedSnapshot
	// processes holds the functions that stop any code still waiting for the store.
	processes []func()
	err       error
	trace     func(format string, args ...any)
}

type event struct {
	at, seq int64
	f       func()
}

type eventQueue []event

func (e eventQueue) Len() int { return len(e) }
func (e eventQueue) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].seq < e[j].seq
}
func (e eventQueue) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *eventQueue) Push(x any)   { *e = append(*e, x.(event)) }
func (e *eventQueue) Pop() any {
	x := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return x
}

// assignmentRecord is the assignment record in the lease store. It is updated by compare-and-set on its revision. Revision 0
// means that no job has been submitted yet.
type assignmentRecord struct {
	rev uint64
	asg tidemill.Assignment
}

// node is a simulated process. A crash starts a new incarnation, and messages to an old incarnation are lost.
type node struct {
	name        string
	role        string // w (worker), p (parameter server), t (trainer), s (serving), c (client), or the service kv, log or store
	up          bool
	gone        bool // true if the node has left permanently or never joined
	incarnation int
	pausedUntil int64
	backlog     []func()
	offset      int64 // offset of the node's clock, in µs
	slow        int64 // factor by which the node is slowed down; 0 and 1 mean normal speed

	session *session
	worker  *workerNode
	ps      *psNode
	trainer *trainerNode
	serving *servingNode
}

// id returns the member id of the node's current incarnation. A restarted process is a new member.
func (n *node) id() string { return fmt.Sprintf("%s.%d", n.name, n.incarnation) }

// localTime returns the time on the node's own clock.
func (n *node) localTime(w *World) int64 { return w.now + n.offset }

// holdsLease reports whether the node still holds its session lease according to its own clock.
func (n *node) holdsLease() bool { return n.session != nil && n.session.isLeaseValid() }

// lookupMember returns the node and the incarnation that a member id refers to.
func (w *World) lookupMember(id string) (n *node, incarnation int) {
	name, inc, ok := strings.Cut(id, ".")
	n = w.nodes[name]
	if !ok && n != nil {
		return n, n.incarnation
	}
	incarnation, _ = strconv.Atoi(inc)
	return n, incarnation
}

// Times in virtual microseconds. The lease times keep the proportions of the real ones (3 s, 1 s, 500 ms).
const (
	ms          = 1000
	leaseTTL    = 900 * ms
	leaseRenew  = 300 * ms
	leaseMargin = 150 * ms
	rpcLimit    = 300 * ms
	maxDelay    = 4 * ms
	watchEvery  = 100 * ms
)

// services are the processes that all roles depend on: the store of leases and records, the stream, and the object
// store.
var services = []string{"kv", "log", "store"}

// New returns a World in its initial state.
func New(cfg Config) *World {
	w := &World{
		cfg: cfg, heat: cfg.Heat, rng: rand.New(rand.NewPCG(cfg.Seed, 0x7469646d)), nodes: map[string]*node{}, trace: func(string, ...any) {},
	}
	for p := range cfg.Partitions {
		n := cfg.Rows
		if !cfg.Exactly && n > 0 {
			n = cfg.Rows/2 + w.rng.IntN(cfg.Rows+1)
		}
		w.log, w.topic = append(w.log, w.generateRows(n)), append(w.topic, p)
	}
	w.broker, w.kv, w.disk = newBroker(w), newLeaseStore(w), newDisk(w)
	w.net = network{cuts: map[networkLink]int{}}
	w.checks = newInvariants(w)
	add := func(role string, n int) {
		for i := range n {
			w.addNode(role, fmt.Sprintf("%s%d", role, i+1))
		}
	}
	for _, s := range services {
		w.addNode(s, s)
	}
	add("w", cfg.Workers)
	add("p", cfg.PS)
	add("t", cfg.Trainers)
	add("s", cfg.Servings)
	w.addNode("c", "client")
	return w
}

func (w *World) addNode(role, name string) *node {
	n := &node{name: name, role: role}
	w.nodes[name] = n
	w.names = append(w.names, name)
	return n
}

// generateRows generates n rows. Each row is an id, and small ids are more frequent.
func (w *World) generateRows(n int) []uint64 {
	rows := make([]uint64, n)
	for i := range rows {
		rows[i] = uint64(w.rng.ExpFloat64() * 20)
	}
	return rows
}

// SetTracer sets a function that receives a line for each notable event.
func (w *World) SetTracer(f func(format string, args ...any)) { w.trace = f }

// tracef adds a line to the trace.
func (w *World) tracef(format string, args ...any) { w.trace(format, args...) }

// Final returns a checksum of the final parameter values. It returns false if the job has not finished.
func (w *World) Final() (uint64, bool) {
	if w.final == nil {
		return 0, false
	}
	var sum uint64
	for _, s := range w.final.shards {
		for id, v := range s.value {
			sum += tidemill.Mix(id*31 + v)
		}
	}
	return sum, true
}

// SnapshotCount returns the number of committed snapshot manifests.
func (w *World) SnapshotCount() int { return w.checks.manifests }

// EventCount returns how many events were simulated.
func (w *World) EventCount() int { return w.steps }

// startCluster starts every node and plans the schedule.
func (w *World) startCluster() {
	for _, name := range w.names {
		n := w.nodes[name]
		d := int64(0)
		if !w.cfg.Steady && len(n.role) == 1 {
			d = w.rng.Int64N(200 * ms)
		}
		w.scheduleAfter(d, func() { w.startNode(n) })
	}
	w.scheduleAfter(0, func() { w.clients.submit(w) })
	var end int64
	for _, op := range w.cfg.Ops {
		w.scheduleAfter(op.At-w.now, func() {
			if w.err == nil {
				w.applyOp(op)
			}
		})
		end = max(end, op.At+op.For)
	}
	if !w.cfg.Steady {
		w.scheduleAfter(end+ms, w.healAllFaults)
	}
	w.notifyWatchers()
}

// Run simulates until the job has finished, an invariant is violated, or the step limit is reached.
func (w *World) Run() error {
	w.startCluster()
	w.run(w.hasEnded)
	if w.err == nil && !w.hasEnded() {
		return w.fail("the simulation has stalled (%s)", w.describeStall())
	}
	if w.err == nil {
		w.checks.checkEndOfRun(w)
	}
	return w.err
}

// run simulates until done returns true, an invariant is violated, no events are left, or the step limit is reached.
func (w *World) run(done func() bool) {
	for w.err == nil && len(w.queue) > 0 && !done() {
		if w.steps++; w.steps > w.cfg.MaxSteps {
			_ = w.fail("the job did not finish in %d steps (state %s)", w.cfg.MaxSteps, w.describeStall())
			return
		}
		e := heap.Pop(&w.queue).(event)
		w.now = e.at
		e.f()
	}
}

// healAllFaults heals all faults, so that the job can finish.
func (w *World) healAllFaults() {
	w.closing, w.closed, w.checks.healedGeneration = true, w.now, w.records.asg.Generation
	w.tracef("all faults are healed")
	w.net.cuts = map[networkLink]int{}
	w.disk.heal()
	for _, name := range w.names {
		n := w.nodes[name]
		n.slow = 0
		if n.pausedUntil > w.now {
			n.pausedUntil = w.now
			w.resumeNode(n)
		}
		if !n.gone {
			w.startNode(n)
		}
	}
	w.clients.driveJobToEnd(w)
}

func (w *World) describeStall() string {
	s := fmt.Sprintf("state %s, generation %d, snapshot %d, cut %v", w.records.asg.State, w.records.asg.Generation, w.records.asg.Snapshot, w.records.asg.Cut)
	for _, name := range w.names {
		n := w.nodes[name]
		switch {
		case !n.up:
			s += " " + name + "↓"
		case n.trainer != nil && n.trainer.core != nil:
			s += " " + n.id() + "(" + n.trainer.core.String() + ")"
		case n.worker != nil:
			for _, l := range n.worker.loopsInPartitionOrder() {
				s += fmt.Sprintf(" %s(%s)", n.id(), l.String())
			}
		case n.ps != nil:
			g, ready := n.ps.core.Generation()
			s += fmt.Sprintf(" %s(generation %d ready %v round %d cut %v)", n.id(), g, ready, n.ps.core.Round(), n.ps.core.Cut())
		}
	}
	return s
}

// hasEnded reports whether the run has ended. It flags a failed job as a violation, unless acknowledged data was lost.
func (w *World) hasEnded() bool {
	// If acknowledged data was lost, the job may wait for it forever, so end the run after a timeout.
	if w.hasLostDurableData() && w.closing && w.now > w.closed+10*leaseTTL {
		return true
	}
	switch w.records.asg.State {
	case tidemill.JobFinished:
		return w.final != nil || w.checks.recordFinalSnapshot(w)
	case tidemill.JobFailed:
		if !w.hasLostDurableData() {
			_ = w.fail("the job failed: %s", w.records.asg.Reason)
		}
		return true
	}
	return false
}

// hasLostDurableData reports whether any data that was acknowledged as durable has been lost.
func (w *World) hasLostDurableData() bool { return w.disk.lied || w.broker.lied }

// fail ends the run with an invariant violation.
func (w *World) fail(format string, args ...any) error {
	if w.err == nil {
		w.err = fmt.Errorf("seed %d at %d ms: "+format, append([]any{w.cfg.Seed, w.now / ms}, args...)...)
	}
	return w.err
}

func (w *World) scheduleAfter(d int64, f func()) {
	w.seq++
	heap.Push(&w.queue, event{w.now + max(0, d), w.seq, f})
}

// runOnNode runs f on the given incarnation of a node after the delay d. f is dropped if the node has crashed by then, and
// deferred while the node is paused.
func (w *World) runOnNode(n *node, incarnation int, d int64, f func()) {
	if n.slow > 1 {
		d *= n.slow
	}
	w.scheduleAfter(d, func() { w.deliver(n, incarnation, f) })
}

func (w *World) deliver(n *node, incarnation int, f func()) {
	if !n.up || n.incarnation != incarnation {
		return
	}
	if n.pausedUntil > w.now {
		n.backlog = append(n.backlog, func() { w.deliver(n, incarnation, f) })
		return
	}
	f()
}

// startNode starts a node that is down.
func (w *World) startNode(n *node) {
	if n.up {
		return
	}
	if len(n.role) == 1 && n.role != "c" {
		w.tracef("%s starts", n.name)
	}
	n.up, n.gone = true, false
	n.pausedUntil, n.backlog = 0, nil
	switch n.role {
	case "w", "p", "t":
		w.runRoleUnderLease(n)
	case "s":
		n.serving = newServingNode(w, n)
	case "store":
		w.disk.onRestart()
	}
}

// crash stops a node immediately. All its non-durable state is lost.
func (w *World) crash(n *node) {
	if !n.up {
		return
	}
	n.up = false
	n.incarnation++
	n.backlog = nil
	n.session, n.worker, n.ps, n.trainer, n.serving = nil, nil, nil, nil, nil
	switch n.role {
	case "kv":
		w.kv.discardAllLeases()
	case "log":
		w.broker.simulatePowerCut()
	case "store":
		w.disk.simulatePowerCut()
	}
}

// resumeNode resumes a paused node. Its queued events run in random order, because many threads wake up at once in a real
// process.
func (w *World) resumeNode(n *node) {
	if n.pausedUntil > w.now {
		return // the node was paused again in the meantime
	}
	backlog := n.backlog
	n.backlog = nil
	for _, f := range backlog {
		if w.cfg.Steady {
			f()
		} else {
			w.scheduleAfter(w.rng.Int64N(20*ms), f)
		}
	}
}

// runRoleUnderLease acquires a session lease and runs the node's role while the lease is held. If the lease is lost, the role
// restarts as a new member.
func (w *World) runRoleUnderLease(n *node) {
	s := &session{w: w, n: n, key: "members." + n.id(), value: n.id()}
	s.held = func() {
		switch n.role {
		case "w":
			n.worker = newWorkerNode(w, n)
		case "p":
			n.ps = newPSNode(w, n)
		case "t":
			n.trainer = newTrainerNode(w, n)
			n.trainer.campaignForLeader()
		}
		w.sendAssignment(n)
	}
	s.lost = func() {
		w.tracef("%s has lost its session", n.id())
		n.incarnation++
		n.backlog = nil
		n.worker, n.ps, n.trainer = nil, nil, nil
		w.runRoleUnderLease(n)
	}
	n.session = s
	s.acquire()
}

// runningNodes returns the running nodes of a role, in the order in which they were added.
func (w *World) runningNodes(role string) []*node {
	var out []*node
	for _, name := range w.names {
		if n := w.nodes[name]; n.role == role && n.up {
			out = append(out, n)
		}
	}
	return out
}

// messageDelay returns the transit time of a message.
func (w *World) messageDelay() int64 {
	if w.cfg.Steady {
		return ms
	}
	return 20 + w.rng.Int64N(maxDelay)
}

// sortedKeys returns a map's keys in ascending order, so that the simulation does not depend on map iteration order.
func sortedKeys[K int | int64 | uint64 | string, V any](m map[K]V) []K {
	return slices.Sorted(maps.Keys(m))
}

// Close releases the World's resources.
func (w *World) Close() {
	for _, stop := range w.processes {
		stop()
	}
	_ = w.disk.bucket.Close()
}
