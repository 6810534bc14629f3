package pipe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/jobs"
)

// Config configures Pipes.
type Config struct {
	Member   tidemill.Member
	Records  lease.Store // durable store for pipe records
	Sessions lease.Store // store for leases, whose entries have a TTL
	Bucket   *blob.Bucket
	Source   source.Stream
	// Parts lists the disk usage of each partition of Source's own topics. It is nil if that is unknown.
	Parts  func(ctx context.Context) ([]diskspace.Part, error)
	Logger *slog.Logger
	Events Events
	// Isolator runs engines that may crash their process. If it is nil, all engines run in this process.
	Isolator engine.Isolator
	// Tables shares large tables with the other roles of the process; nil shares them only among the pipes.
	Tables *snapshot.Cache
	// Note stores an event in a pipe's history, which users can list. If it is nil, events are only logged.
	Note func(ctx context.Context, pipe, kind, what string) error
}

// Events holds optional callbacks for notable events. They must not block.
type Events struct {
	// Moved reports the numbers of source rows processed and target rows written since its last call.
	Moved func(pipe string, read, written int64)
	// Behind reports the lag of each partition. all is nil once the pipe no longer runs in this process.
	Behind func(pipe string, all []jobs.Lag)
}

// Pipes runs the pipes whose leases this process holds, and handles commands and queries for all pipes.
type Pipes struct {
	cfg       Config
	log       *slog.Logger
	champions *championCache

	statuses atomic.Pointer[[]wire.PipeStatus] // all pipes, as Run has last seen them; nil before that

	notes sync.WaitGroup
	// These fields belong to the goroutine that calls Run.
	pipes          map[string]*pipeState
	members        jobrecord.Roster
	ended          chan string
	pendingWatches int // number of watches that have not yet delivered their initial entries
}

// pipeState is Run's view of one pipe.
type pipeState struct {
	rec    *Record // the pipe's record; nil if it has none
	holder string  // member that holds the pipe's lease; "" if there is none
	at     uint64  // revision of the pipe's lease
	runs   string  // Record.runID of the pipe that runs in this process; "" if none runs
	stop   context.CancelFunc
}

// New returns a Pipes. No pipe runs until Run is called.
func New(cfg Config) *Pipes {
	return &Pipes{
		cfg: cfg, log: cfg.Logger, champions: &championCache{store: cfg.Bucket, source: cfg.Source, records: cfg.Records, tables: cmp.Or(cfg.Tables, new(snapshot.Cache)), isolator: cfg.Isolator, log: cfg.Logger, slots: map[string]*championCacheEntry{}},
		pipes: map[string]*pipeState{}, members: jobrecord.Roster{}, ended: make(chan string),
	}
}

// Run runs pipes until ctx ends. After it returns, this process appends no more rows, and other processes resume where
// it stopped.
func (t *Pipes) Run(ctx context.Context) error {
	defer t.notes.Wait()
	var runs sync.WaitGroup
	defer runs.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	records, err := t.cfg.Records.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	leases, err := t.cfg.Sessions.Watch(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	members, err := t.cfg.Sessions.Watch(ctx, wire.MemberPrefix)
	if err != nil {
		return err
	}
	watchEnded := make(chan error, 1)
	runs.Go(func() { watchEnded <- t.WatchStatuses(ctx, func(all []wire.PipeStatus) { t.statuses.Store(&all) }) })
	t.pendingWatches = 3
	recheck := time.NewTicker(growEvery)
	defer recheck.Stop()
	for {
		name := ""
		select {
		case <-ctx.Done():
			return nil
		case err := <-watchEnded:
			if ctx.Err() != nil {
				return nil
			}
			return err
		case e, ok := <-records:
			if !ok {
				return nil
			}
			if name = t.pipeNameOfWatchEntry(e); name != "" {
				t.handleRecordChange(name, e)
			}
		case e, ok := <-leases:
			if !ok {
				return nil
			}
			if name = t.pipeNameOfWatchEntry(e); name != "" {
				var s wire.PipeLeaseValue
				if !e.Deleted && json.Unmarshal(e.Value, &s) != nil {
					continue
				}
				t.stateOf(name).holder, t.stateOf(name).at = s.Member.ID, e.Revision
			}
		case e, ok := <-members:
			if !ok {
				return nil
			}
			if e.Key == "" {
				t.pendingWatches--
			} else {
				t.members.Set(e)
			}
		case name = <-t.ended:
			t.stateOf(name).runs, t.stateOf(name).stop = "", nil
			if f := t.cfg.Events.Behind; f != nil {
				f(name, nil)
			}
		case <-recheck.C:
		}
		if t.pendingWatches > 0 {
			continue
		}
		if name != "" {
			t.reconcile(ctx, &runs, name)
			continue
		}
		for name := range t.pipes { // membership has changed or the timer has fired, so check every pipe
			t.reconcile(ctx, &runs, name)
		}
	}
}

// pipeNameOfWatchEntry returns the name of the pipe that a watch entry refers to. It returns "" for the marker that ends the
// initial entries, and counts that marker.
func (t *Pipes) pipeNameOfWatchEntry(e lease.Entry) string {
	if e.Key == "" {
		t.pendingWatches--
	}
	return strings.TrimPrefix(e.Key, wire.PipePrefix)
}

func (t *Pipes) stateOf(name string) *pipeState {
	if t.pipes[name] == nil {
		t.pipes[name] = &pipeState{}
	}
	return t.pipes[name]
}

// handleRecordChange updates a pipe's state from a changed or deleted record.
func (t *Pipes) handleRecordChange(name string, e lease.Entry) {
	k := t.stateOf(name)
	k.rec = nil
	if e.Deleted {
		return
	}
	rec, err := decodeRecord(e.Value)
	if err != nil {
		t.log.Error("cannot decode a pipe's record; this node will not run the pipe", "key", e.Key, "err", err)
		return
	}
	k.rec = rec
}

// reconcile starts a pipe that should run but has no lease holder. It stops a local pipe that should no longer run, or
// not in this process.
func (t *Pipes) reconcile(ctx context.Context, runs *sync.WaitGroup, name string) {
	k := t.pipes[name]
	want := ""
	if k.rec != nil && k.rec.State == tidemill.JobRunning && !t.members.ShouldYieldToOtherTrainer(t.cfg.Member.ID) {
		want = k.rec.runID()
	}
	switch {
	case k.runs != "" && k.runs != want:
		k.stop() // reconcile is called again once the run has ended
	case k.runs != "" || want == "":
		if k.rec == nil && k.runs == "" && k.holder == "" {
			delete(t.pipes, name)
		}
	case k.holder != "" && (t.members.Has(k.holder) || !t.members.Has(t.cfg.Member.ID)):
	case k.holder != "":
		t.removeOrphanedLease(ctx, name, k)
	default:
		rctx, stop := context.WithCancel(ctx)
		k.runs, k.stop = want, stop
		r := &pipeRunner{t: t, rec: k.rec, log: t.log.With("pipe", name)}
		runs.Go(func() {
			defer stop()
			r.acquireLeaseAndRun(rctx)
			select {
			case t.ended <- name:
			case <-ctx.Done():
			}
		})
	}
}

// runID identifies the settings with which a pipe runs. A pipe is started again when it changes.
func (rec *Record) runID() string {
	return fmt.Sprint(rec.Lineage, rec.Reads.Labels != nil && rec.Reads.Labels.WritesUnknown)
}

// removeOrphanedLease deletes the pipe lease of a process that has ended, so that others need not wait for the lease to
// expire.
func (t *Pipes) removeOrphanedLease(ctx context.Context, name string, k *pipeState) {
	// Check the store, because the holder may have joined since the last membership update.
	if _, err := t.cfg.Sessions.Get(ctx, wire.MemberPrefix+k.holder); errors.Is(err, tidemill.ErrNotFound) {
		// the watch reports a successful deletion; after a failure the next periodic check retries
		_ = t.cfg.Sessions.Delete(ctx, recordKey(name), k.at)
	}
}

// logEvent logs an event of a pipe, and stores it in the pipe's history in the background.
func (t *Pipes) logEvent(pipe, kind, what string) {
	t.log.Info("pipe: "+kind, "pipe", pipe, "what", what)
	if t.cfg.Note == nil {
		return
	}
	t.notes.Go(func() {
		ctx, stop := context.WithTimeout(context.Background(), finalWriteTimeout)
		defer stop()
		if err := t.cfg.Note(ctx, pipe, kind, what); err != nil {
			t.log.Debug("could not store a pipe's event", "pipe", pipe, "err", err)
		}
	})
}

// readRecord returns the record of a pipe and its revision.
func (t *Pipes) readRecord(ctx context.Context, name string) (*Record, uint64, error) {
	e, err := t.cfg.Records.Get(ctx, recordKey(name))
	if err != nil {
		return nil, 0, err
	}
	rec, err := decodeRecord(e.Value)
	return rec, e.Revision, err
}

// updateRecord updates a record by compare-and-set, and retries if another process updated it first.
func (t *Pipes) updateRecord(ctx context.Context, name string, f func(*Record) error) error {
	for {
		rec, revision, err := t.readRecord(ctx, name)
		if err != nil {
			return err
		}
		if err := f(rec); err != nil {
			return err
		}
		value, err := json.Marshal(rec)
		if err != nil {
			return err
		}
		if _, err = t.cfg.Records.Update(ctx, recordKey(name), value, revision); !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
}

// List returns the status of all pipes, sorted by name.
func (t *Pipes) List(ctx context.Context) ([]wire.PipeStatus, error) {
	records, err := t.cfg.Records.List(ctx, wire.PipePrefix)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	leases, err := t.cfg.Sessions.List(ctx, wire.PipePrefix)
	if err != nil {
		return nil, err
	}
	out := make([]wire.PipeStatus, 0, len(records))
	for _, e := range records {
		rec, err := decodeRecord(e.Value)
		if err != nil {
			out = append(out, wire.PipeStatus{Name: strings.TrimPrefix(e.Key, wire.PipePrefix), Trouble: err.Error()})
			continue
		}
		held := slices.IndexFunc(leases, func(l lease.Entry) bool { return l.Key == e.Key })
		var l *lease.Entry
		if held >= 0 {
			l = &leases[held]
		}
		out = append(out, statusOf(rec, l))
	}
	return out, nil
}

// Get returns a pipe's status, or tidemill.ErrNotFound.
func (t *Pipes) Get(ctx context.Context, name string) (wire.PipeStatus, error) {
	rec, _, err := t.readRecord(ctx, name)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	e, err := t.cfg.Sessions.Get(ctx, recordKey(name))
	if errors.Is(err, tidemill.ErrNotFound) {
		return statusOf(rec, nil), nil
	}
	return statusOf(rec, &e), err
}

// statusOf combines a pipe's record with the live status in its lease. held is nil if no process runs the pipe.
func statusOf(rec *Record, held *lease.Entry) wire.PipeStatus {
	st := wire.PipeStatus{
		Name: rec.Name, Topic: rec.Reads.Stream.Topic, Into: rec.Fills.Topic, State: rec.State, Reason: rec.Reason, SQL: rec.SQL,
		Cut: rec.Cut, Written: rec.Written, NotNumbers: rec.NotNumbers, Submitted: rec.Submitted, Settles: rec.Reads.Labels != nil && rec.Reads.Where == "" && rec.Qualify == "" && rec.Reads.Stream.Kafka == nil && rec.Reads.Dedup == nil,
		LeftOut: mergeCountsByMax(rec.LeftOut, nil), Odd: rec.Odd, Models: scoringModelNames(rec),
	}
	st.Step, st.Unknown = rec.describeComputedColumns()
	st.Qualifies, st.Joins = rec.Qualify != "", rec.joinStatus()
	st.MissedTombstones = rec.MissedTombstones
	for _, s := range rec.Reads.ModelTopics {
		if s.Kafka == nil {
			st.ModelTopics = append(st.ModelTopics, s.Topic)
		}
	}
	if z := rec.Zeros; z != nil {
		p := &z.Round.Progress
		st.Zeros = &wire.ZeroRowsStatus{Ready: z.Ready, Disorder: p.CheckOrder("topic " + st.Topic), Incomplete: p.Incomplete, StrayNote: p.StrayNote()}
		if z.Definition.Sum {
			st.Zeros.LateLines = p.Late - p.TooLate
		}
		if p.TooLate > 0 {
			st.LeftOut[wire.TooLateToSum] = p.TooLate
		}
	}
	if l := rec.Reads.Labels; l != nil {
		st.Labels, st.Within, st.LabelsInKafka, st.WritesUnknown = l.Topic, l.Within, l.Kafka != nil, l.WritesUnknown
		if i := slices.IndexFunc(rec.Select, func(it Item) bool { return it.Column == l.RowTime }); i >= 0 {
			st.TimeColumn = rec.Select[i].Name
		}
	}
	var s wire.PipeLeaseValue
	if held != nil && json.Unmarshal(held.Value, &s) == nil && s.Lineage == rec.Lineage && !tidemill.JobOver(rec.State) {
		st.Cut, st.Written = st.Cut.Max(s.Cut), max(st.Written, s.Written)
		st.Member, st.Trouble, st.Versions, st.Lag = s.Member.ID, s.Trouble, s.Versions, s.Lag
		st.Waiting, st.Odd, st.NotNumbers = s.Waiting, s.Odd, mergeCountsByMax(st.NotNumbers, s.NotNumbers)
		st.LeftOut, st.Joins = mergeCountsByMax(st.LeftOut, s.LeftOut), furtherJoinStatus(s.Joins, st.Joins)
		st.LacksRows, st.Outage = s.LacksRows, s.Outage
	}
	addCounts(st.LeftOut, rec.Remainder)
	st.LeftOut, st.Skipped = wire.SplitOmittedRows(st.LeftOut)
	for p, next := range st.Cut {
		begin := int64(0)
		if p < len(rec.Reads.Stream.Offsets) {
			begin = rec.Reads.Stream.Offsets[p]
		}
		st.Read += max(0, next-begin)
	}
	return st
}

// Set changes the state of a pipe that has not ended to running, paused, finished or cancelled. A failed pipe can be
// set to running. The process that runs the pipe sees the change in the record.
func (t *Pipes) Set(ctx context.Context, name, state, reason string) error {
	was := ""
	err := t.updateRecord(ctx, name, func(rec *Record) error {
		if rec.State == tidemill.JobFailed && state == tidemill.JobRunning {
			if err := t.prepareResume(ctx, rec); err != nil {
				return fmt.Errorf("pipe %s cannot be resumed: %w", name, err)
			}
		} else if tidemill.JobOver(rec.State) {
			return tidemill.Invalid("pipe %q is %s", "submit it again: it continues where it ended", name, rec.State)
		}
		was = rec.State
		rec.State, rec.Reason = state, reason
		return nil
	})
	if err == nil && was != state {
		t.logEvent(name, state, reason)
	}
	return err
}

// WriteUnknownLabels makes a label join write the rows whose label is unknown from now on, with a null label.
func (t *Pipes) WriteUnknownLabels(ctx context.Context, name string) error {
	return t.updateRecord(ctx, name, func(rec *Record) error {
		if rec.Reads.Labels != nil {
			rec.Reads.Labels.WritesUnknown = true
		}
		return nil
	})
}

// releaseRetention reports an ended pipe's final position to the source, and stops retaining rows and labels for it. It is
// called by the process that ran the pipe last, and again when the pipe is deleted.
func (t *Pipes) releaseRetention(ctx context.Context, rec *Record) {
	topic, err := source.OpenSpecTopic(ctx, t.cfg.Source, &rec.Reads.Stream)
	if err == nil {
		err = source.Release(ctx, topic, rec.Name, rec.Reads.Identity, rec.Cut)
		topic.Close()
	}
	if l := rec.Reads.Labels; l != nil && l.Kafka == nil && (err == nil || errors.Is(err, tidemill.ErrNotFound)) {
		if topic, err = t.cfg.Source.Open(ctx, l.Topic); err == nil {
			err = topic.Retain(ctx, rec.Name, nil)
			topic.Close()
		}
	}
	if failed := t.releaseTables(ctx, rec); failed != nil {
		err = failed
	}
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		t.log.Warn("could not release the rows retained for a pipe", "pipe", rec.Name, "err", err)
	}
}

// Delete removes the record of an ended pipe. The rows that the pipe has written are kept.
func (t *Pipes) Delete(ctx context.Context, name string, dry bool) error {
	for {
		rec, revision, err := t.readRecord(ctx, name)
		if err != nil {
			return err
		}
		if !tidemill.JobOver(rec.State) {
			return fmt.Errorf("pipe %s is %s; cancel it first (tidemill job %s cancel): %w", name, rec.State, name, tidemill.ErrConflict)
		}
		if dry {
			return nil
		}
		t.releaseRetention(ctx, rec)
		if err = errors.Join(deleteAgreedOrder(ctx, t.cfg.Records, name), tables.DeleteCheckpoints(ctx, t.cfg.Bucket, rec.windowCheckpointOwner())); err == nil {
			err = t.cfg.Records.Delete(ctx, recordKey(name), revision)
		}
		if !errors.Is(err, tidemill.ErrConflict) { // a conflict means that the pipe's last owner has just written a checkpoint, so retry
			return err
		}
	}
}
