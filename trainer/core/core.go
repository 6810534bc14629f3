package core

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// Core is the leading trainer's protocol for one job. It decides the owners of partitions and shards, the batches of
// each round, when a snapshot is taken, and when the job rewinds. It is a step function, (state, event) → (state,
// effects), without I/O, clock or goroutine. The simulator and the trainer run the same Core.
type Core struct {
	cfg Config

	phase   jobPhase
	asg     tidemill.Assignment // the job's record as last written, or as being written
	writing bool                // a write of the assignment is in progress
	dirty   bool                // the assignment has changed since the current write began, so another write is needed

	all     liveMembers     // members that are alive and not leaving
	workers map[string]int  // number of slots of each live worker that offers the job's numeric profile, by ID
	ps      []string        // live parameter servers that suit the job's numeric profile, sorted
	leaving map[string]bool // members that are alive but about to leave, whose work moves to others
	psIDs   []string        // parameter servers that own shards
	routes  uint64          // version of the shard map (Assignment.Routes) under which the workers have joined the job
	plan    plannedChanges  // changes to make without a rewind

	parts     []workUnit // state of each unit of work: first the lanes (shares of the merged log), then the directly read partitions; see order.PartitionLaneMap
	log       mergedLogState
	partsOf   uint64 // the generation that Core.parts describes
	round     int64  // next round to grant
	rows      int64  // number of rows granted since the last cut
	tail      tidemill.Rounds
	sched     tidemill.Rounds    // rounds granted since the last cut, which become the manifest's schedule; only at staleness 0
	number    int64              // next number in the snapshot chain
	base      int64              // number of the last committed snapshot; 0 if there is none
	renew     bool               // the next snapshot is written whole, not incrementally
	whole     int64              // the last snapshot that was written whole because of damage; 0 if there is none
	badCounts committedRowCounts // counts of bad rows as of the last committed snapshot
	wanted    bool               // a cut has been requested
	bar       *pendingSnapshot
	paused    bool
	resting   bool // no work is granted after the next cut
	deposed   bool
	deltas    deltaState
	backlog   backlogTracker
	ending    string // terminal state to enter once a snapshot covers the cut Core.until; empty if no end was requested
	until     tidemill.Cut

	out []Effect
}

type jobPhase uint8

const (
	phaseIdle      jobPhase = iota // this trainer does not lead the job yet
	phaseFencing                   // a fence record is being appended
	phaseAssigning                 // waiting for members, or for the record to be written
	phaseRunning
	phaseOver
)

// Config holds the settings of a job that the core needs.
type Config struct {
	// Job is the job's name. It seeds the choice of owners if there are more members than partitions or shards. If it
	// is empty, the members' names decide.
	Job        string
	Staleness  int
	Batch      int64
	Window     int64   // maximum number of granted rows that are not acknowledged yet; at least two batches
	Every      int64   // rows between cuts; with 0, cuts are taken only on request
	Proofs     []int64 // sums of the offsets at which a cut is always taken, ascending
	Proof      int64   // Deprecated: Use Proofs, to which New adds this sum.
	Partitions int     // number of partitions that the job reads, whether or not it has lanes
	Shards     int
	End        tidemill.Cut       // the cut at which a bounded job ends; nil for an unbounded job
	MaxBadRows tidemill.BadBudget // the job pauses when its bad rows exceed this budget
	Rows       int64              // total number of rows that a bounded job reads
	// CutBacklogs adds cuts whenever the job is behind its stream, once it has trained the initial backlog. Existing is
	// the sum of the offsets at which that backlog ends.
	CutBacklogs bool
	Existing    int64
	// Dense is the number of dense parameters in each shard, or nil if there are none. Placement spreads them evenly
	// over the servers.
	Dense []int
	// OneNode gives the job one parameter server and one worker, in the same process if possible.
	OneNode bool
}

// workUnit is the trainer's state of one unit of work that a worker owns. That is either a lane, which is a share of the
// topic's merged partitions, or a partition that is read directly.
type workUnit struct {
	owner  tidemill.Owner
	joined bool  // the owner has fenced its predecessor
	next   int64 // rows before this offset are granted
	acked  int64 // rows before this offset have reached every parameter server
	offers []wire.Offer
	atEnd  bool  // the last report said that the log has no further rows
	issued int64 // numbers of batches granted (issued) and acknowledged (done) in this generation, for the staleness bound
	done   int64
}

type pendingSnapshot struct {
	number  int64
	cut     tidemill.Cut // the snapshot's cut, indexed like Core.parts
	offsets tidemill.Cut // the snapshot's cut, indexed by the job's partitions
	order   order.Span
	round   int64
	marked  map[string]bool
	written map[string]bool
	sched   tidemill.Rounds
	commits bool
}

// EventKind identifies the kind of an Event.
type EventKind uint8

// Kinds of event. Each comment names the fields of Event that the kind uses.
const (
	// Lead means that this trainer leads the job and has read its record, Assignment. For a new job, the record has
	// only the spec, schema, cut and identity.
	Lead EventKind = iota + 1
	// Recovered means that the fence record has been appended. Number is the next free number in the chain.
	// Assignment's Snapshot, Cut, Lanes, Round and Examples give the state to rewind to, and its Generation is the
	// highest one found. If its Spec has classes, it replaces the job's spec. Bad and Read are as in Committed.
	Recovered
	// Members lists the processes that hold a session lease: Workers (with their slots), PS, and those that are
	// Leaving.
	Members
	// Assigned means that the job's record was written. NotAssigned means that another process wrote it, so this
	// trainer no longer leads the job.
	Assigned
	NotAssigned
	// ReportIn carries a worker's Report on one partition.
	ReportIn
	// Marked means that the parameter server Member has captured its state for snapshot Number. Written means that the
	// server has stored its part of that snapshot.
	Marked
	Written
	// Committed means that the manifest of snapshot Number is in the snapshot chain. The field Read is the number of
	// rows read, and Bad the number of bad rows among them. Reason is the message to use if the job pauses because of
	// these. Beaten means that the commit failed because the manifest's number was already taken.
	Committed
	Beaten
	// Lost means that the parameter server Member could not take part in snapshot Number.
	Lost
	// Due requests a cut now.
	Due
	// Pause, Resume and Stop are an operator's orders. Resume may have a new budget in MaxBadRows. Stop has the
	// terminal state in Final.
	Pause
	Resume
	Stop
	// Grow adds partitions that read Origins to the job. An origin that the job already reads is ignored, except for a
	// later End. The sender should repeat the event until an assignment lists the origins.
	Grow
	// Copied means that the shard of move Number has been copied to its new owner. Settled means that the new owner
	// also has its last changes. Unmoved means that the move has failed.
	Copied
	Settled
	Unmoved
	// Loaded reports the shards' Loads in rows per second, measured under the shard map Routes.
	Loaded
	// Rest requests a last cut, after which no work is granted, because this trainer is about to stop.
	Rest
	// DeltaDue requests a delta as soon as rows have been granted since the last one. DeltaFrozen means that all
	// servers have captured delta Number, and DeltaTaken that all have delivered it. DeltaMissed means that a server
	// has failed to.
	DeltaDue
	DeltaFrozen
	DeltaTaken
	DeltaMissed
	// Damaged means that the files of snapshot Number are damaged. The next snapshot is taken soon, and written whole.
	Damaged
	// Ordered means that sequencer Number has appended the offsets in Picks to the merged log. Rows before position Due
	// of that log no longer wait for a full round. CaughtUp is true if the topic has no further rows.
	Ordered
	// Repeat means that snapshot Number is not committed, because its rows must be trained with more classes. The job
	// rewinds, and takes a cut at the same position again.
	Repeat
)

// Event is one input of the core. Fields that a kind does not name are ignored.
type Event struct {
	Kind       EventKind
	Assignment tidemill.Assignment
	Number     int64
	Member     string
	Workers    map[string]int
	PS         []string
	Profiles   map[string][]string // for Members: the numeric profiles that each member offers, fastest first
	Leaving    map[string]bool     // for Members: live members that are about to leave; they are in neither Workers nor PS
	Origins    []tidemill.Origin
	Report     wire.Report
	Final      string
	Reason     string // for Committed, Pause and Stop: the reason to show to users
	Bad, Read  int64
	NoExamples string // for Committed: the reason why a bounded job fails if it ends with this snapshot; empty if it succeeds
	MaxBadRows tidemill.BadBudget
	Written    *wire.Written // for Written: the server's result, which only the caller of Step uses
	Routes     uint64
	Loads      []int64
	Picks      order.Picks
	Due        int64
	CaughtUp   bool
}

// EffectKind identifies the action that the caller of Step must carry out.
type EffectKind uint8

// Kinds of effect. Each comment names the fields of Effect that the kind uses, and the events that report its result.
const (
	// AppendFence appends a fence record, then reports Recovered.
	AppendFence EffectKind = iota + 1
	// WriteAssignment writes the record by compare-and-set, then reports Assigned or
	// NotAssigned.
	WriteAssignment
	// Grant allows the worker Member to train the batches in Run for Partition. Run is empty if there is no new work.
	// All rows before Next are granted.
	Grant
	// TakeSnapshot asks every server in PS for snapshot Number at Cut, after Round. Base is the last committed
	// snapshot, or 0 if the snapshot must be written whole.
	TakeSnapshot
	// Commit writes the manifest of Number, then reports Committed or Beaten.
	Commit
	// Depose stops the run, because another trainer leads the job.
	Depose
	// CopyShard asks the server Member to copy Shard from its owner, then reports Copied or Unmoved for move Number.
	// SettleShard asks it to fetch the shard's last changes, after Round and at Cut, then reports Settled or Unmoved.
	// No work is granted during SettleShard, so it should have a short timeout.
	CopyShard
	SettleShard
	// TakeDelta asks every server in PS for delta Number: the changes up to Cut, after Round. The changes are relative
	// to delta Base or, if Base is 0, to snapshot Since. From is the cut of that delta or snapshot. The caller reports
	// DeltaFrozen, and then DeltaTaken or DeltaMissed.
	TakeDelta
	// Sequence replaces the job's sequencer, which merges the topic's partitions into one log, with sequencer Number.
	// The new one starts at position Next of the merged log, which is Cut in the topic, and reports Ordered events.
	Sequence
)

// Effect is one output of the core, to be carried out in order.
type Effect struct {
	Kind       EffectKind
	Assignment tidemill.Assignment
	Member     string
	Partition  int
	Run        tidemill.Run
	Next       int64
	Number     int64
	Base       int64
	Since      int64
	Round      int64
	From       tidemill.Cut
	Cut        tidemill.Cut
	PS         []string
	Schedule   tidemill.Rounds
	Shard      int
	// Offsets (in Commit and TakeDelta) and FromOffsets are the cuts Cut and From, indexed by the job's partitions. Cut
	// and From themselves are indexed like Core.parts.
	Offsets, FromOffsets tidemill.Cut
	// Order is a range of the merged log. In a Grant to a lane it covers the rows of Run, and Floor is as in
	// wire.Grant. In a Commit it covers the rows since the previous cut.
	Order order.Span
	Floor int64
}

// New returns a core that does not lead yet.
func New(cfg Config) *Core {
	if cfg.Proof != 0 {
		cfg.Proofs, cfg.Proof = append(slices.Clone(cfg.Proofs), cfg.Proof), 0
		slices.Sort(cfg.Proofs)
	}
	cfg.Window = max(cfg.Window, 2*cfg.Batch)
	return &Core{cfg: cfg, workers: map[string]int{}}
}

// Config returns the core's configuration.
func (c *Core) Config() Config { return c.cfg }

// Assignment returns the newest assignment this core wrote or is writing.
func (c *Core) Assignment() tidemill.Assignment { return c.asg }

// RowsSinceCut returns the number of rows that were granted since the last snapshot began.
func (c *Core) RowsSinceCut() int64 { return c.rows }

// Over reports whether the job has ended and its final state has been written to its record.
func (c *Core) Over() bool { return c.phase == phaseOver && !c.deposed }

// Deposed reports whether another trainer has taken over the job.
func (c *Core) Deposed() bool { return c.deposed }

// Step applies an event. The returned effects are valid until the next Step.
func (c *Core) Step(ev *Event) []Effect {
	c.out = c.out[:0]
	if c.phase == phaseOver {
		return nil
	}
	if tidemill.JobOver(c.asg.State) && (ev.Kind == Pause || ev.Kind == Resume || ev.Kind == Stop) {
		return nil // the job's final state is already being written
	}
	switch ev.Kind {
	case Lead:
		c.asg = ev.Assignment
		c.paused = c.asg.State == tidemill.JobPaused
		c.rewind()
	case Recovered:
		c.handleJobRecovered(ev)
	case Members:
		c.handleMembers(ev)
	case Assigned:
		c.writing = false
		if c.dirty {
			c.writeAssignment()
		} else if c.phase == phaseAssigning {
			c.phase = phaseRunning
		}
		if tidemill.JobOver(c.asg.State) && !c.writing {
			c.phase = phaseOver
		}
	case NotAssigned:
		c.stepDownAsLeader()
	case Beaten:
		// If no snapshot with this number is in progress, the job has rewound, and this trainer's own fence record took
		// the number.
		if c.bar != nil && c.bar.number == ev.Number {
			c.stepDownAsLeader()
		}
	case ReportIn:
		c.handleReport(&ev.Report)
	case Marked:
		if c.bar != nil && c.bar.number == ev.Number {
			c.bar.marked[ev.Member] = true
		}
	case Written:
		c.handleSnapshotPartWritten(ev)
	case Committed:
		c.handleSnapshotCommitted(ev)
	case Lost:
		if c.bar != nil && c.bar.number == ev.Number {
			c.rewind()
		}
	case Repeat:
		if c.bar != nil && c.bar.number == ev.Number {
			c.cfg.Proofs = append(slices.Clone(c.cfg.Proofs), c.bar.cut.Rows())
			slices.Sort(c.cfg.Proofs)
			c.rewind()
		}
	case Due:
		c.endBacklogSnapshotInterval()
		c.wanted = c.wanted || c.rows > 0
	case Pause:
		if !c.paused {
			c.paused, c.wanted = true, c.wanted || c.rows > 0
			c.asg.State, c.asg.Reason = tidemill.JobPaused, ev.Reason
			c.writeAssignment()
		}
	case Resume:
		c.resume(ev)
	case Stop:
		c.asg.Reason = ev.Reason
		c.stop(ev.Final)
	case Copied, Settled, Unmoved:
		c.handleShardMoveProgress(ev)
	case Loaded:
		c.handleShardLoads(ev)
	case Rest:
		c.resting, c.wanted = true, c.wanted || c.rows > 0
	case Damaged:
		c.handleDamagedSnapshot(ev.Number)
	case DeltaDue:
		c.deltas.due = true
	case DeltaFrozen, DeltaTaken, DeltaMissed:
		c.handleDeltaProgress(ev)
	case Ordered:
		c.enqueueOrderedRows(ev)
	case Grow:
		c.plan.grow = append(c.plan.grow, ev.Origins...)
	}
	if c.phase == phaseRunning && c.partsOf == c.asg.Generation { // schedule nothing while the generation is still waiting for members
		c.grantWorkAndCutIfDue()
		c.requestDeltaIfDue()
	}
	return c.out
}

func (c *Core) stepDownAsLeader() {
	c.phase, c.deposed = phaseOver, true
	c.emit(Effect{Kind: Depose})
}

func (c *Core) emit(e Effect) { c.out = append(c.out, e) }

// rewind discards all training after the last committed snapshot. The fence record ensures that no commit of this
// trainer or a predecessor can succeed after that snapshot has been determined.
func (c *Core) rewind() {
	if c.phase == phaseFencing {
		return
	}
	c.phase = phaseFencing
	c.bar, c.tail, c.sched, c.rows, c.wanted = nil, nil, nil, 0, false
	c.plan.move, c.plan.inARow = nil, 0
	c.deltas, c.backlog = deltaState{due: c.deltas.due}, backlogTracker{}
	c.emit(Effect{Kind: AppendFence})
}

func (c *Core) handleJobRecovered(ev *Event) {
	if c.phase != phaseFencing {
		return
	}
	r := &ev.Assignment
	c.number, c.base = ev.Number, r.Snapshot
	if len(r.Spec.Label.Classes) > 0 {
		c.asg.Spec = r.Spec
	}
	c.recordCommittedRowCounts(ev)
	c.asg.Generation = max(c.asg.Generation, r.Generation) + 1
	n := c.partitionCount()
	c.asg.Snapshot, c.asg.Cut, c.asg.Round, c.asg.Examples = r.Snapshot, r.Cut.Clone(), r.Round, r.Examples
	for p := len(c.asg.Cut); p < n; p++ { // partitions that joined after the cut restart at their first offset
		c.asg.Cut = append(c.asg.Cut, c.asg.Origin(p).First)
	}
	c.asg.Lanes = r.Lanes.Clone()
	if len(r.Lanes) == 0 {
		c.asg.Lanes = order.InitialLaneOffsets(&c.asg)
	}
	c.beginMergedLog()
	c.deltas.setBaseSnapshot(r.Snapshot, order.Start(&c.asg), c.asg.Cut)
	c.round = r.Round + 1
	c.phase = phaseAssigning
	// All shards are restored from the snapshot, so they can be placed anew at no cost.
	c.asg.Shards = nil
	c.asg.Partitions = make([]tidemill.Owner, min(len(c.asg.Partitions), c.workUnitCount()))
	c.assignOwners(true)
}

func (c *Core) handleMembers(ev *Event) {
	was := c.desiredShardServers()
	c.all = liveMembers{ev.Workers, ev.PS, ev.Profiles}
	c.setEligibleMembers()
	c.leaving = ev.Leaving
	c.plan.hold = false
	switch c.phase {
	case phaseIdle, phaseFencing, phaseOver:
		return
	}
	if c.needsOtherNumericProfile() {
		c.rewind()
		return
	}
	for _, o := range c.asg.Shards {
		if o.Member != "" && !slices.Contains(c.ps, o.Member) && !c.leaving[o.Member] {
			c.rewind()
			return
		}
	}
	if !slices.Equal(was, c.desiredShardServers()) {
		c.planShardOwners()
	}
	c.assignOwners(false)
}

// isWorkerAlive reports whether a worker is alive, even if it is leaving.
func (c *Core) isWorkerAlive(id string) bool {
	_, ok := c.workers[id]
	return ok || c.leaving[id]
}

// partitionCount returns how many partitions the job has.
func (c *Core) partitionCount() int { return max(c.cfg.Partitions, len(c.asg.Origins), len(c.asg.Cut)) }

// workUnitCount returns the number of the job's parts: its lanes and its directly read partitions.
func (c *Core) workUnitCount() int {
	if c.laneCount() == 0 {
		return c.partitionCount()
	}
	n := c.laneCount()
	for _, o := range c.asg.Origins {
		if o.Topic != "" && o.Topic != c.asg.Spec.Stream.Topic {
			n++
		}
	}
	return n
}

// partitionOfWorkUnit returns the job's partition for an index into Core.parts, or -1 if the index is that of a lane.
func (c *Core) partitionOfWorkUnit(part int) int {
	switch {
	case c.laneCount() == 0:
		return part
	case part < c.laneCount():
		return -1
	}
	return order.NewPartitionLaneMap(&c.asg).Partition(part)
}

// assignOwners assigns the shards and partitions that have no live owner. If fresh is true, the job is being restored, and all
// are assigned anew. Partitions that should move between live workers do so later, when no batch is in flight.
func (c *Core) assignOwners(fresh bool) {
	a := &c.asg
	if a.Shards == nil {
		c.pinProfile()
	}
	if len(c.workers) == 0 || a.Shards == nil && len(c.ps) == 0 {
		c.unassignDeadWorkers()
		return
	}
	changed := fresh
	seq := a.Seq + 1
	if a.Shards == nil {
		owners := c.shardOwners(make([]string, c.cfg.Shards))
		a.Shards = make([]tidemill.Owner, len(owners))
		for i, m := range owners {
			a.Shards[i] = tidemill.Owner{Member: m, Epoch: seq}
		}
		c.planShardOwners()
		changed = true
	}
	for len(a.Partitions) < c.workUnitCount() {
		a.Partitions = append(a.Partitions, tidemill.Owner{})
	}
	c.plan.partitions = false
	for i, m := range c.partitionOwners() {
		switch o := &a.Partitions[i]; {
		case o.Member == m && !fresh:
		case !fresh && c.isWorkerAlive(o.Member):
			c.plan.partitions = true
		default:
			*o = tidemill.Owner{Member: m, Epoch: seq}
			changed = true
		}
	}
	if changed {
		c.writeAssignment()
	}
}

// unassignDeadWorkers removes dead workers as owners of partitions, so that a returning worker with the same name gets a new
// epoch.
func (c *Core) unassignDeadWorkers() {
	for i, o := range c.asg.Partitions {
		if o.Member != "" && !c.isWorkerAlive(o.Member) {
			c.asg.Partitions[i] = tidemill.Owner{}
			if i < len(c.parts) {
				c.parts[i].joined = false
			}
		}
	}
}

// writeAssignment emits a write of the assignment. If one is in progress, the new write follows when that has finished.
func (c *Core) writeAssignment() {
	if c.writing {
		c.dirty = true
		return
	}
	c.dirty = false
	c.asg.Seq++
	if c.asg.State == "" || c.asg.State == tidemill.JobSubmitted || c.asg.State == tidemill.JobValidating {
		c.asg.State = tidemill.JobRunning
	}
	// Owners that were assigned since the last write get this write's Seq as their epoch.
	for _, owners := range [][]tidemill.Owner{c.asg.Partitions, c.asg.Shards} {
		for i := range owners {
			owners[i].Epoch = min(owners[i].Epoch, c.asg.Seq)
		}
	}
	c.syncWorkUnitsToAssignment()
	c.psIDs = c.asg.PSes()
	a := c.asg
	a.Partitions, a.Shards, a.Cut, a.Origins = slices.Clone(a.Partitions), slices.Clone(a.Shards), a.Cut.Clone(), slices.Clone(a.Origins)
	c.writing = true
	c.emit(Effect{Kind: WriteAssignment, Assignment: a})
}

// syncWorkUnitsToAssignment updates Core.parts from the assignment. A new generation starts from its cut, and a new owner must report that
// it has joined before it gets work.
func (c *Core) syncWorkUnitsToAssignment() {
	if c.partsOf != c.asg.Generation {
		c.partsOf = c.asg.Generation
		c.parts = nil
	}
	start := order.Start(&c.asg)
	for p := len(c.parts); p < c.workUnitCount(); p++ {
		var from int64
		if p < len(start) {
			from = start[p]
		}
		c.parts = append(c.parts, workUnit{next: from, acked: from})
	}
	if r := c.asg.Routes(); r != c.routes {
		// Shards have changed owners, so every partition's worker must join again at the new servers.
		c.routes = r
		c.deltas.base = 0
		for p := range c.parts {
			q := &c.parts[p]
			q.joined, q.atEnd, q.offers = false, false, nil
		}
	}
	for len(c.asg.Partitions) < len(c.parts) {
		c.asg.Partitions = append(c.asg.Partitions, tidemill.Owner{})
	}
	for p := range c.parts {
		q := &c.parts[p]
		if q.owner != c.asg.Partitions[p] {
			q.owner = c.asg.Partitions[p]
			q.joined, q.atEnd, q.offers = false, false, nil
		}
	}
}

func (c *Core) stop(final string) {
	if final == tidemill.JobFinished {
		c.ending, c.until = final, c.grantedCut()
		c.wanted = true
		return
	}
	c.asg.State = final
	c.bar = nil
	c.writeAssignment()
}

func (c *Core) handleReport(r *wire.Report) {
	if tidemill.JobOver(c.asg.State) { // the job has ended, and only its record is still being written
		return
	}
	if r.Generation != c.asg.Generation || r.Partition < 0 || r.Partition >= len(c.parts) || c.phase == phaseFencing {
		return
	}
	p := &c.parts[r.Partition]
	if r.Epoch != p.owner.Epoch || r.Routes != c.routes {
		return
	}
	switch {
	case r.Fault != "":
		c.asg.Reason = r.Fault
		c.stop(tidemill.JobFailed)
		return
	case r.Torn:
		c.rewind()
		return
	case r.Joined:
		// An owner that was disconnected joins again too, because it may have lost its grants.
		if !p.joined {
			p.joined, p.offers, p.atEnd = true, nil, false
		}
		c.advanceAckedOffset(p, r.Next)
		c.regrant(r.Partition, r.Next)
	}
	if !p.joined {
		return
	}
	c.advanceAckedOffset(p, r.Acked)
	if r.Partition < c.laneCount() {
		return
	}
	known := p.next
	for _, o := range p.offers {
		known = o.First + o.Step*o.Count
	}
	for _, o := range r.Offers {
		// A worker may offer the same batches again in a later report, so keep only the new ones.
		if o.Step <= 0 || o.Count <= 0 {
			continue
		}
		if o.First < known {
			skip := (known - o.First) / o.Step
			if (known-o.First)%o.Step != 0 || skip >= o.Count {
				continue
			}
			o.First += skip * o.Step
			o.Count -= skip
		}
		if o.First != known {
			continue
		}
		p.offers = append(p.offers, o)
		known += o.Step * o.Count
	}
	// A worker's report that the log has ended counts only if that end is also the end of the offered batches.
	p.atEnd = r.AtEnd && r.End == known
}

func (c *Core) advanceAckedOffset(p *workUnit, below int64) {
	if below > p.acked {
		p.acked = below
	}
}

// String describes the core's state, for debugging.
func (c *Core) String() string {
	parts := ""
	for p := range c.parts {
		q := &c.parts[p]
		parts += fmt.Sprintf(" %d:%s joined=%v [%d,%d) offers=%v end=%v", p, q.owner.Member, q.joined, q.acked, q.next, q.offers, q.atEnd)
	}
	return fmt.Sprintf("phase %d generation %d round %d rows %d writing %v cut %v%s", c.phase, c.asg.Generation, c.round, c.rows, c.writing, c.bar != nil, parts)
}
