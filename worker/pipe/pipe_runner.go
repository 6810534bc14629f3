package pipe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// Timing of a running pipe.
const (
	// leaseTTL is the TTL of a pipe's lease. The lease of a process that has ended is removed much sooner, when its
	// session ends (Pipes.removeOrphanedLease).
	leaseTTL = 30 * time.Second
	// acquireWithin limits the wait for a lease that another process acquired first.
	acquireWithin     = 3 * time.Second
	publishEvery      = time.Second      // interval between status updates in the lease
	checkpointEvery   = 5 * time.Second  // interval between checkpoints in the record
	growEvery         = 10 * time.Second // interval between checks for new source partitions
	finalWriteTimeout = 2 * time.Second  // time limit for final writes, such as the last checkpoint
	maxBackoff        = 5 * time.Second  // longest back-off between two attempts
)

// errGone means that this process must stop running the pipe from the record that it has.
var errGone = fmt.Errorf("the pipe has ended, or was submitted again: %w", tidemill.ErrConflict)

// pipeRunner is the state of a pipe while this process holds its lease.
type pipeRunner struct {
	t     *Pipes
	rec   *Record
	log   *slog.Logger
	lease *lease.Session

	publishing sync.Mutex // held by publishStatus, so that an older status does not replace a newer one

	mu           sync.Mutex
	cut          tidemill.Cut // read position in each source partition
	ends         tidemill.Cut
	lastAppended []time.Time      // append time of the newest row read, by partition
	written      int64            // approximate total number of rows written
	notNumbers   map[string]int64 // approximate total of non-numeric results, by column
	leftOut      map[string]int64 // approximate total of rows that were not written, by reason
	remainder    map[string]int64 // number of rows left unread at the ends of the partitions, by reason
	versions     map[string]int64
	trouble      map[int]string    // current error of each partition; the key -1 is for the whole pipe
	outages      map[string]string // why the pipe lacks rows of a topic in Kafka, by topic
	windows      *windowSet        // nil if the pipe needs no earlier rows
	agreed       *agreedOrder      // nil if windows is
	eventMillis  int64             // event time of the last row that a plan has read; 0 if unknown
	published    wire.PipeLeaseValue
	joiner       *labelJoiner      // label join; nil if the pipe has no delayed labels
	tables       *tables.Set       // nil if the pipe has no look-ups
	joined       []jobs.JoinStatus // status of each look-up
}

// acquireLeaseAndRun acquires the pipe's lease, and runs the pipe until the lease is lost or ctx ends.
func (r *pipeRunner) acquireLeaseAndRun(ctx context.Context) {
	retry.Sleep(ctx, rand.N(50*time.Millisecond)) // the random delay spreads pipes over the processes that compete for them
	value, err := json.Marshal(wire.PipeLeaseValue{Member: r.t.cfg.Member, Lineage: r.rec.Lineage})
	if err == nil {
		r.lease, err = lease.NewSession(r.t.cfg.Sessions.Lasting(leaseTTL), recordKey(r.rec.Name), value, lease.SessionConfig{})
	}
	if err != nil {
		r.log.Error("the pipe cannot be run", "err", err)
		return
	}
	err = r.lease.RunWhileHeld(ctx, acquireWithin, func(ctx context.Context) error {
		r.runWhileLeased(ctx)
		return nil
	})
	if err != nil && !errors.Is(err, tidemill.ErrExists) { // ErrExists means that another process runs the pipe
		r.log.Warn("cannot acquire the pipe's lease", "err", err)
	}
}

// runWhileLeased runs the pipe until it ends, its lease is lost or ctx ends.
func (r *pipeRunner) runWhileLeased(ctx context.Context) {
	for _, m := range scoringModelNames(r.rec) {
		r.t.champions.retainModel(m)
		defer r.t.champions.releaseModel(m)
	}
	defer r.releaseRetentionIfEnded(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, topic := range r.rec.Reads.kafkaTopics() {
		probes.Go(func() { r.reportOutages(ctx, topic) })
	}
	for wait := (retry.Backoff{First: 100 * time.Millisecond, Most: maxBackoff}); ctx.Err() == nil; wait.Wait(ctx) {
		began := time.Now()
		state, err := r.main(ctx)
		switch {
		case errors.Is(err, errGone):
			return
		case ctx.Err() != nil:
			last, over := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
			_ = r.checkpoint(last, "", "") // if this fails, the next owner recovers the position from the target's keys
			over()
			return
		case errors.Is(err, errRebuild):
			r.log.Info("the pipe starts again", "reason", err)
			_ = r.checkpoint(ctx, "", "") // if this fails, the target's keys have the position
		case err == nil || state != "":
			reason := ""
			if err != nil {
				reason = err.Error()
				r.log.Error("the pipe is "+state, "err", err)
			}
			if err := retry.Do(ctx, r.log, "write the pipe's record", func() error { return r.checkpoint(ctx, state, reason) }); err == nil || errors.Is(err, errGone) {
				return
			}
		default:
			r.log.Warn("the pipe will try again", "err", err)
			r.setPartitionError(-1, err)
			r.publishStatus()
		}
		if time.Since(began) > time.Minute {
			wait.Reset()
		}
	}
}

// releaseRetentionIfEnded stops retaining rows for the pipe if it has ended or was deleted.
func (r *pipeRunner) releaseRetentionIfEnded(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
	defer stop()
	now, _, err := r.t.readRecord(ctx, r.rec.Name)
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		r.t.releaseRetention(ctx, r.rec)
	case err == nil && now.Lineage == r.rec.Lineage && tidemill.JobOver(now.State):
		r.t.releaseRetention(ctx, now)
	}
}

func scoringModelNames(rec *Record) (models []string) {
	seen := map[string]bool{}
	for _, it := range rec.Select {
		if it.Model != "" && !seen[it.Model] {
			models, seen[it.Model] = append(models, it.Model), true
		}
	}
	return models
}

// main processes all partitions of the pipe until they have ended, ctx ends, or an error occurs. It returns the pipe's
// new state: finished, paused if an operator must act, or failed. The state is "" if the pipe can be retried.
func (r *pipeRunner) main(ctx context.Context) (state string, err error) {
	q, err := compileQuery(r.rec)
	if err != nil {
		return tidemill.JobFailed, err
	}
	// Read the record before the target, so that the target has every key that the checkpoint covers.
	noted, _, err := r.t.readRecord(ctx, r.rec.Name)
	if errors.Is(err, tidemill.ErrNotFound) || err == nil && (noted.Lineage != r.rec.Lineage || noted.State != tidemill.JobRunning) {
		return "", errGone
	}
	if err != nil {
		return "", err
	}
	from, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, &r.rec.Reads.Stream)
	if err != nil {
		return stateAfterError(err), err
	}
	defer func() { from.Close() }() // the topic is replaced by one with the joined columns
	into, err := r.t.cfg.Source.Open(ctx, r.rec.Fills.Topic)
	if err != nil {
		return stateAfterError(err), err
	}
	defer into.Close()
	info, err := from.Info(ctx)
	if err != nil {
		return "", err
	}
	filled, err := into.Info(ctx)
	if err != nil {
		return "", err
	}
	if err := cmp.Or(checkTopicIdentity(&info, r.rec.Reads.Identity), checkTopicIdentity(&filled, r.rec.Fills.Identity)); err != nil {
		return tidemill.JobFailed, err
	}
	if noted.Zeros != nil {
		r.mu.Lock()
		r.leftOut = mergeCountsByMax(r.leftOut, noted.LeftOut)
		r.mu.Unlock()
		err := r.writeZeroRows(ctx, noted.Zeros, from, into)
		return stateAfterError(err), err
	}
	windows, err := newWindowSet(ctx, q, r.t.champions)
	var agreed *agreedOrder
	if windows != nil {
		agreed, noted.Cut, err = readAgreedOrder(ctx, r.t.cfg.Records, noted)
	}
	if err != nil {
		return stateAfterError(err), err
	}
	r.mu.Lock()
	r.windows, r.agreed = windows, agreed
	r.mu.Unlock()
	counted, unjoined := from, from
	var joined *tables.JoinedTopic
	if len(r.rec.Reads.Lookups) > 0 {
		if joined, counted, err = r.openJoinedSource(ctx, q, noted, from); err != nil {
			return stateAfterError(err), err
		}
		from = joined
	}
	parts := info.Partitions
	if r.rec.Reads.End != nil {
		parts = len(r.rec.Reads.End)
	}
	scorers := map[string]*countingScorer{}
	for _, name := range q.models {
		scorers[name] = newCountingScorer(r.t, r.rec, info.First.Max(noted.Cut)[:parts])
		scorers[name].joined = joined
		defer scorers[name].close()
	}
	var lanes sync.WaitGroup
	defer lanes.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	left := make(chan error)
	running := 0
	var later *labelJoiner
	if l := r.rec.Reads.Labels; l != nil {
		labels, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, l.stream())
		if err != nil {
			return stateAfterError(err), err
		}
		defer labels.Close()
		if is, err := labels.Info(ctx); err != nil {
			return "", err
		} else if err := checkTopicIdentity(&is, l.Identity); err != nil {
			return tidemill.JobFailed, err
		}
		later = newLabelJoiner(noted, from, labels, r.log)
		later.awaitUpstream = func(ctx context.Context) (bool, error) { return r.awaitUpstreamPipes(ctx, l.stream()) }
		lanes.Go(func() {
			err := later.run(ctx, noted.Cut)
			select {
			case left <- err:
			case <-ctx.Done():
			}
		})
	}
	if joined != nil {
		lanes.Go(func() {
			for retry.Sleep(ctx, checkpointEvery) {
				r.saveTables(ctx, joined.Tables())
			}
		})
	}
	var ordered *windowedTopic
	if windows != nil {
		ordered = newWindowedTopic(counted, from, windows, agreed, noted.Cut.Max(make(tidemill.Cut, parts))[:parts], func(err error) { r.setPartitionError(-1, err) })
		counted = ordered
	}
	copied, keySearch := newCopiedKeys(&r.rec.Reads), r.newKeyColumnSearch()
	begin := func(p int) {
		running++
		l := &lane{q: q, p: p, from: counted, into: into, stream: r.t.cfg.Source, transformer: newTransformer(q, p, r.t.champions, windows), joiner: later, scorers: scorers, moved: r.recordProgress}
		l.transformer.copied, l.keySearch = copied, keySearch
		at, end := int64(0), int64(-1)
		if p < len(noted.Cut) {
			at = noted.Cut[p]
		}
		if e := r.rec.Reads.End; e != nil {
			end = e[p]
		}
		first := info.First[p]
		lanes.Go(func() {
			err := r.processPartition(ctx, l, first, at, end)
			l.close()
			ordered.laneEnded(p)
			select {
			case left <- err:
			case <-ctx.Done():
			}
		})
	}
	r.mu.Lock()
	r.cut, r.ends, r.trouble, r.lastAppended = make(tidemill.Cut, info.Partitions), info.Next.Clone(), map[int]string{}, make([]time.Time, info.Partitions)
	r.joiner, r.written = later, max(r.written, noted.Written)
	r.notNumbers, r.leftOut, r.remainder = mergeCountsByMax(r.notNumbers, noted.NotNumbers), mergeCountsByMax(r.leftOut, noted.LeftOut), map[string]int64{}
	copy(r.cut, noted.Cut)
	r.mu.Unlock()
	var tombstones tombstoneExpiryCheck
	if err := r.checkTombstones(ctx, &tombstones, unjoined, info.Next); err != nil {
		return "", err
	}
	for p := range parts {
		begin(p)
	}
	if windows.isExact() {
		lanes.Go(func() { r.saveWindows(ctx, windows, agreed) })
	}
	if ordered != nil {
		lanes.Go(func() {
			if err := ordered.run(ctx); err != nil {
				select {
				case left <- err:
				case <-ctx.Done():
				}
			}
		})
	}
	publishTick, growTick := time.NewTicker(publishEvery), time.NewTicker(growEvery)
	defer publishTick.Stop()
	defer growTick.Stop()
	k := checkpointer{r: r, from: from}
	for running > 0 {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case err := <-left:
			if errors.Is(err, tidemill.ErrNotFound) { // dropped rows are skipped on a retry, but a deleted topic fails the pipe
				if _, terr := from.Info(ctx); !errors.Is(terr, tidemill.ErrNotFound) && !r.t.lacksTable(ctx, r.rec) {
					return "", err
				}
			}
			if err != nil {
				return stateAfterError(err), err
			}
			running--
		case <-publishTick.C:
			r.publishStatus()
			if err := k.runIfDue(ctx); err != nil {
				return "", err
			}
		case <-growTick.C:
			if r.rec.Reads.End != nil {
				continue
			}
			now, err := from.Info(ctx)
			if err != nil {
				r.log.Debug("cannot read the topic's partitions", "err", err)
				continue
			}
			if ordered != nil && now.Partitions > parts {
				return "", errPartitionAdded
			}
			if err := r.checkTombstones(ctx, &tombstones, unjoined, now.Next); err != nil {
				r.log.Warn("cannot check whether tombstones have expired", "err", err)
			}
			r.mu.Lock()
			r.ends = now.Next.Clone()
			for len(r.cut) < now.Partitions {
				r.cut, r.lastAppended = append(r.cut, 0), append(r.lastAppended, time.Time{})
			}
			r.mu.Unlock()
			for info = now; parts < now.Partitions; parts++ {
				r.log.Info("a partition was added to the topic", "topic", info.Name, "partition", parts)
				begin(parts)
			}
		}
	}
	return tidemill.JobFinished, nil
}

// stateAfterError returns the state that an error puts a pipe in: failed if a topic is gone, paused if an operator has
// to act, and "" if the pipe should retry.
func stateAfterError(err error) string {
	switch {
	case wire.IsTransient(err):
		return ""
	case errors.Is(err, tidemill.ErrNotFound):
		return tidemill.JobFailed
	case retry.IsPermanent(err), errors.Is(err, tidemill.ErrDenied), errors.Is(err, tables.ErrTooLarge):
		return tidemill.JobPaused
	}
	return ""
}

// processPartition processes one source partition until it ends. It retries transient errors with back-off.
func (r *pipeRunner) processPartition(ctx context.Context, l *lane, first, noted, end int64) error {
	wait, began, troubled := retry.Backoff{First: 20 * time.Millisecond, Most: maxBackoff}, false, false
	for {
		over := false
		var err error
		stopClearing := func() bool { return false }
		if troubled && r.rec.Reads.Stream.Kafka != nil { // an attempt that succeeds after an outage may wait long for a row or a label
			stopClearing = time.AfterFunc(maxBackoff, func() { r.setPartitionError(l.p, nil) }).Stop
		}
		if !began {
			var gone int64
			if gone, err = l.findResumeOffset(ctx, first, noted, end); err == nil {
				began = true
				r.laneStarted(l, gone)
			}
		} else {
			over, err = l.runNextEffect(ctx)
		}
		stopClearing()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			if troubled {
				troubled = false
				wait.Reset()
				r.setPartitionError(l.p, nil)
			}
			if over {
				r.laneEnded(l)
				return nil
			}
			continue
		case stateAfterError(err) != "", errors.Is(err, errGone), errors.Is(err, errRebuild):
			return fmt.Errorf("partition %d: %w", l.p, err)
		}
		troubled = true
		r.setPartitionError(l.p, err)
		wait.Wait(ctx)
	}
}

// setPartitionError records the error that blocks partition p. A nil error clears it.
func (r *pipeRunner) setPartitionError(p int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trouble == nil {
		r.trouble = map[int]string{}
	}
	delete(r.trouble, p)
	if err != nil {
		r.trouble[p] = err.Error()
	}
}

// laneStarted records the offset at which a partition starts, and reports any rows that the source dropped before they
// were read.
func (r *pipeRunner) laneStarted(l *lane, gone int64) {
	r.mu.Lock()
	r.cut[l.p] = max(r.cut[l.p], l.core.Position())
	if gone > 0 {
		r.leftOut[wire.SourceDropped] += gone
	}
	r.mu.Unlock()
	if gone > 0 {
		r.t.logEvent(r.rec.Name, "dropped", fmt.Sprintf("%d rows of partition %d were dropped from topic %s before they were read", gone, l.p, r.rec.Reads.Stream.Topic))
	}
}

// laneEnded adds the rows that a finished partition left unread to the pipe's counts.
func (r *pipeRunner) laneEnded(l *lane) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l.remainder != nil {
		addCounts(r.remainder, l.remainder.counts)
	}
}

// recordProgress records a partition's progress in the pipe's position and counters.
func (r *pipeRunner) recordProgress(l *lane, read, written int64) {
	r.mu.Lock()
	r.cut[l.p] = max(r.cut[l.p], l.core.Position())
	r.ends[l.p] = max(r.ends[l.p], r.cut[l.p])
	if l.reader != nil {
		_, end := l.reader.Buffered()
		r.ends[l.p] = max(r.ends[l.p], end)
	}
	r.written += written
	if read > 0 {
		addCounts(r.notNumbers, l.notNumbers)
		addCounts(r.leftOut, l.leftOut)
		l.notNumbers, l.leftOut = nil, nil
	}
	if !l.appended.IsZero() {
		r.lastAppended[l.p] = l.appended
	}
	if l.versions != nil {
		r.versions = l.versions
	}
	r.eventMillis = cmp.Or(l.eventMillis, r.eventMillis)
	r.mu.Unlock()
	if f := r.t.cfg.Events.Moved; f != nil {
		f(r.rec.Name, read, written)
	}
}

// publishStatus writes the pipe's status to its lease, if the status has changed.
func (r *pipeRunner) publishStatus() {
	r.publishing.Lock()
	defer r.publishing.Unlock()
	r.mu.Lock()
	s := wire.PipeLeaseValue{Member: r.t.cfg.Member, Lineage: r.rec.Lineage, Cut: r.cut.Clone(), Lag: r.lag(time.Now()), Written: r.written, NotNumbers: maps.Clone(r.notNumbers), LeftOut: maps.Clone(r.leftOut), Versions: r.versions}
	s.Joins, s.Space = r.currentJoinStatus(), r.spaceUse()
	if err := r.tables.Lost(); err != nil {
		s.LacksRows = err.Error()
	}
	if all := slices.Sorted(maps.Keys(r.trouble)); len(all) > 0 {
		s.Trouble = r.trouble[all[0]]
	}
	if all := slices.Sorted(maps.Keys(r.outages)); len(all) > 0 {
		s.Outage = r.outages[all[0]]
		s.Trouble = s.Outage
	}
	if r.joiner != nil {
		s.Trouble, s.Odd = cmp.Or(s.Trouble, r.joiner.waitWarning()), r.joiner.unusedLabelCounts(false)
		allWait := false // with windows, a row that waits holds up the later rows of all partitions
		for p := range s.Lag {
			allWait = allWait || (r.windows != nil && r.joiner.isWaitingForLabels(p))
		}
		for p := range s.Lag { // rows that wait for labels do not count as lag
			if allWait || r.joiner.isWaitingForLabels(p) {
				s.Waiting += s.Lag[p].Rows
				s.Lag[p] = jobs.Lag{}
			}
		}
	}
	same := reflect.DeepEqual(r.published, s)
	r.published = s
	r.mu.Unlock()
	if f := r.t.cfg.Events.Behind; f != nil {
		f(r.rec.Name, s.Lag)
	}
	if same {
		return
	}
	if value, err := json.Marshal(s); err == nil {
		_ = r.lease.SetValue(value) // a status that is too large is not published
	}
}

// lag returns the lag of each partition. The caller holds mu.
func (r *pipeRunner) lag(now time.Time) []jobs.Lag {
	out := make([]jobs.Lag, len(r.cut))
	for p := range out {
		end := int64(0)
		if e := r.rec.Reads.End; p < len(e) {
			end = e[p] // rows after the pipe's end do not count
		} else if e == nil && p < len(r.ends) {
			end = r.ends[p]
		}
		if out[p].Rows = max(0, end-r.cut[p]); out[p].Rows > 0 && !r.lastAppended[p].IsZero() {
			out[p].Seconds = max(0, now.Sub(r.lastAppended[p]).Seconds())
		}
	}
	return out
}

// checkpoint saves the pipe's progress in its record. If state is not "", it also sets the pipe's state and reason.
func (r *pipeRunner) checkpoint(ctx context.Context, state, reason string) error {
	r.mu.Lock()
	cut, written, none := r.cut.Clone(), r.written, maps.Clone(r.notNumbers)
	leftOut, remainder, later := maps.Clone(r.leftOut), maps.Clone(r.remainder), r.joiner
	joined := r.currentJoinStatus()
	r.mu.Unlock()
	var odd map[string]int64
	if later != nil {
		odd = later.unusedLabelCounts(state == tidemill.JobFinished)
	}
	was := ""
	err := r.t.updateRecord(ctx, r.rec.Name, func(rec *Record) error {
		if rec.Lineage != r.rec.Lineage {
			return errGone
		}
		was = rec.State
		rec.Cut, rec.Written, rec.NotNumbers = rec.Cut.Max(cut), max(rec.Written, written), mergeCountsByMax(rec.NotNumbers, none)
		rec.LeftOut, rec.Joined = mergeCountsByMax(rec.LeftOut, leftOut), furtherJoinStatus(joined, rec.Joined)
		if later != nil {
			later.saveProgress(rec)
		}
		if state != "" && !tidemill.JobOver(was) {
			rec.State, rec.Reason = state, reason
			if state == tidemill.JobFinished {
				rec.Remainder, rec.Odd = remainder, odd
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	switch {
	case tidemill.JobOver(was):
		return errGone
	case state != "":
		r.t.logEvent(r.rec.Name, state, cmp.Or(reason, "was "+was))
	}
	return nil
}

// addCounts adds counts to those in dst.
func addCounts(dst, counts map[string]int64) {
	for name, n := range counts {
		dst[name] += n
	}
}

// mergeCountsByMax returns a new map with the larger of the two counts for each name.
func mergeCountsByMax(a, b map[string]int64) map[string]int64 {
	out := map[string]int64{}
	for _, m := range []map[string]int64{a, b} {
		for name, n := range m {
			out[name] = max(out[name], n)
		}
	}
	return out
}
