package core

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// Core is the leading trainer's protocol for one job. It decides the owners of partitions and shards, the batches of
// each round, when a snapshot is taken, and when the job rewinds. It is a step function, (state, event) → (state,
// effects), without I/O, clock or goroutine. The simulator and the trainer run the same Core.
type Core struct {
	cfg Config

	phase   jobPhase
	paused  bool
	resting bool // no work is granted after the next cut
	deposed bool

	assignment        tidemill.Assignment // the job's record as last written, or as being written
	writingAssignment bool
	assignmentChanged bool // it has changed since the current write began, so another write is needed

	members         liveMembers     // members that are alive and not leaving
	workerSlots     map[string]int  // number of slots of each live worker that offers the job's numeric profile, by ID
	eligibleServers []string        // live parameter servers that suit the job's numeric profile, sorted
	leaving         map[string]bool // members that are alive but about to leave, whose work moves to others
	shardServers    []string        // parameter servers that own shards
	routes          uint64          // version of the shard map (Assignment.Routes) under which the workers have joined
	plan            plannedChanges  // changes to make without a rewind

	// workUnits has first the lanes, then the partitions that are read directly; see order.PartitionLaneMap.
	workUnits           []workUnit
	workUnitsGeneration uint64 // the generation that workUnits describes
	mergedLog           mergedLogState
	nextRound           int64           // next round to grant
	unfinishedRuns      tidemill.Rounds // granted runs that are not wholly acknowledged
	runsSinceCut        tidemill.Rounds // runs granted since the last cut, for the manifest's schedule; only at staleness 0
	rowsSinceCut        int64           // number of rows granted since the last cut

	cutRequested     bool
	snapshot         *pendingSnapshot   // the snapshot in progress, or nil
	nextChainNumber  int64              // next number in the snapshot chain
	lastCommitted    int64              // number of the last committed snapshot; 0 if there is none
	writeWhole       bool               // the next snapshot is written whole, not incrementally
	lastWrittenWhole int64              // the last snapshot that was written whole because of damage; 0 if there is none
	badCounts        committedRowCounts // counts of bad rows as of the last committed snapshot
	deltas           deltaState
	backlog          backlogTracker

	endState string // terminal state to enter once a snapshot covers endCut; empty if no end was requested
	endCut   tidemill.Cut

	effects []Effect // the result of the current step
}

type jobPhase uint8

const (
	phaseIdle      jobPhase = iota // this trainer does not lead the job yet
	phaseFencing                   // a fence record is being appended
	phaseAssigning                 // waiting for members, or for the record to be written
	phaseRunning
	phaseOver
)

type pendingSnapshot struct {
	number     int64
	cut        tidemill.Cut // the snapshot's cut, indexed like Core.workUnits
	offsets    tidemill.Cut // the snapshot's cut, indexed by the job's partitions
	rowOrder   order.Span
	round      int64
	marked     map[string]bool
	written    map[string]bool
	schedule   tidemill.Rounds
	committing bool
}

// New returns a core that does not lead yet.
func New(cfg Config) *Core {
	cfg.Window = max(cfg.Window, 2*cfg.Batch)
	return &Core{cfg: cfg, workerSlots: map[string]int{}}
}

// Config returns the core's configuration.
func (c *Core) Config() Config { return c.cfg }

// Assignment returns the newest assignment this core wrote or is writing.
func (c *Core) Assignment() tidemill.Assignment { return c.assignment }

// RowsSinceCut returns the number of rows that were granted since the last snapshot began.
func (c *Core) RowsSinceCut() int64 { return c.rowsSinceCut }

// Over reports whether the job has ended and its final state has been written to its record.
func (c *Core) Over() bool { return c.phase == phaseOver && !c.deposed }

// Deposed reports whether another trainer has taken over the job.
func (c *Core) Deposed() bool { return c.deposed }

// Step applies an event. The returned effects are valid until the next Step.
func (c *Core) Step(ev *Event) []Effect {
	c.effects = c.effects[:0]
	if c.phase == phaseOver {
		return nil
	}
	if tidemill.JobOver(c.assignment.State) && (ev.Kind == Pause || ev.Kind == Resume || ev.Kind == Stop) {
		return nil // the job's final state is already being written
	}
	switch ev.Kind {
	case Lead:
		c.assignment = ev.Assignment
		c.paused = c.assignment.State == tidemill.JobPaused
		c.rewind()
	case Recovered:
		c.handleJobRecovered(ev)
	case Members:
		c.handleMembers(ev)
	case Assigned:
		c.writingAssignment = false
		if c.assignmentChanged {
			c.writeAssignment()
		} else if c.phase == phaseAssigning {
			c.phase = phaseRunning
		}
		if tidemill.JobOver(c.assignment.State) && !c.writingAssignment {
			c.phase = phaseOver
		}
	case NotAssigned:
		c.stepDownAsLeader()
	case Beaten:
		// If no snapshot with this number is in progress, the job has rewound, and this trainer's own fence record took
		// the number.
		if c.snapshot != nil && c.snapshot.number == ev.Number {
			c.stepDownAsLeader()
		}
	case ReportIn:
		c.handleReport(&ev.Report)
	case Marked:
		if c.snapshot != nil && c.snapshot.number == ev.Number {
			c.snapshot.marked[ev.Member] = true
		}
	case Written:
		c.handleSnapshotPartWritten(ev)
	case Committed:
		c.handleSnapshotCommitted(ev)
	case Lost:
		if c.snapshot != nil && c.snapshot.number == ev.Number {
			c.rewind()
		}
	case Repeat:
		if c.snapshot != nil && c.snapshot.number == ev.Number {
			c.cfg.Proofs = append(slices.Clone(c.cfg.Proofs), c.snapshot.cut.Rows())
			slices.Sort(c.cfg.Proofs)
			c.rewind()
		}
	case Due:
		c.endBacklogSnapshotInterval()
		c.cutRequested = c.cutRequested || c.rowsSinceCut > 0
	case Pause:
		if !c.paused {
			c.paused, c.cutRequested = true, c.cutRequested || c.rowsSinceCut > 0
			c.assignment.State, c.assignment.Reason = tidemill.JobPaused, ev.Reason
			c.writeAssignment()
		}
	case Resume:
		c.resume(ev)
	case Stop:
		c.assignment.Reason = ev.Reason
		c.stop(ev.Final)
	case Copied, Settled, Unmoved:
		c.handleShardMoveProgress(ev)
	case Loaded:
		c.handleShardLoads(ev)
	case Rest:
		c.resting, c.cutRequested = true, c.cutRequested || c.rowsSinceCut > 0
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
	// Schedule nothing while the generation is still waiting for members.
	if c.phase == phaseRunning && c.workUnitsGeneration == c.assignment.Generation {
		c.grantWorkAndCutIfDue()
		c.requestDeltaIfDue()
	}
	return c.effects
}

func (c *Core) stepDownAsLeader() {
	c.phase, c.deposed = phaseOver, true
	c.emit(Effect{Kind: Depose})
}

func (c *Core) emit(e Effect) { c.effects = append(c.effects, e) }

func (c *Core) stop(final string) {
	if final == tidemill.JobFinished {
		c.endState, c.endCut = final, c.grantedCut()
		c.cutRequested = true
		return
	}
	c.assignment.State = final
	c.snapshot = nil
	c.writeAssignment()
}

// String describes the core's state, for debugging.
func (c *Core) String() string {
	parts := ""
	for p := range c.workUnits {
		q := &c.workUnits[p]
		parts += fmt.Sprintf(" %d:%s joined=%v [%d,%d) offers=%v end=%v", p, q.owner.Member, q.joined, q.acked, q.next, q.offers, q.atEnd)
	}
	return fmt.Sprintf("phase %d generation %d round %d rows %d writing %v cut %v%s",
		c.phase, c.assignment.Generation, c.nextRound, c.rowsSinceCut, c.writingAssignment, c.snapshot != nil, parts)
}
