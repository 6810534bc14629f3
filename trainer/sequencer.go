package trainer

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/core"
)

// # The order is part of the schedule
//
// The leading trainer sends the order to the workers inside the grants, and commits it with the next snapshot, from which rebuild reads it.
// After a rewind the sequencer starts again at the snapshot's cut. The key of a row depends only on that row and later ones, so a backlog
// gets the same order again.
//
// Rejected:
//   - A durable order log of its own. Each span would wait for a write before its rows could be trained, and the log would need retention
//     and backups. It would only preserve the order of live rows that no snapshot holds yet, and their rounds are not preserved either.
//
// Limits. One process has to read the whole topic, and can saturate. train.order: off removes this limit and keeps the summed step, but
// rounds then grow with the number of partitions.

const (
	// spanRows is the maximum number of positions in the merged log that the sequencer passes to the core at a time.
	spanRows = 1 << 14
	// growthWait bounds how long a sequencer waits for its successor after it has found new partitions.
	growthWait = 5 * time.Second
)

// sequencer merges the partitions of a job's topic into one log, and passes the order of the rows to the job's core.
// Only a job with lanes, which share that log, has a sequencer. Its fields belong to its goroutine.
type sequencer struct {
	r      *jobRunner
	a      tidemill.Assignment // the job's record; only its spec, origins and identity are used
	number int64
	cache  *merged.Cache
	rank   int64
	at     tidemill.Cut // the topic's offsets that correspond to the current position in the merged log
	// waiting holds the deadlines of merged rows that may still be waiting for enough rows to fill a round.
	// waitingForMinBatch holds the later deadlines of their wait for train.min_batch rows.
	waiting, waitingForMinBatch roundDeadlines
}

// partialRoundDeadline records a deadline. After it, the rows before position partialRoundDeadline.next of the merged log are trained
// even if they do not fill a round.
type partialRoundDeadline struct {
	next  int64
	until time.Time
}

// roundDeadlines is a queue of deadlines, oldest first.
type roundDeadlines []partialRoundDeadline

// add records that the rows before position rank wait for the given time after the arrival of the newest of them.
func (d *roundDeadlines) add(rank int64, next merged.SequencerResult, wait time.Duration) {
	if !next.CaughtUp {
		*d = (*d)[:0]
	}
	*d = append(*d, partialRoundDeadline{rank, next.Arrived.Add(wait)})
}

// expire removes the deadlines that have passed. It returns the position before which rows no longer wait, or 0 if no
// deadline has passed.
func (d *roundDeadlines) expire() (rank int64) {
	for len(*d) > 0 && time.Until((*d)[0].until) <= 0 {
		rank, *d = (*d)[0].next, (*d)[1:]
	}
	return rank
}

// startSequencer replaces the job's sequencer. The goroutine of main calls it.
func (r *jobRunner) startSequencer(ctx context.Context, e *core.Effect) {
	r.stopSequencer()
	s := &sequencer{r: r, a: r.core.Assignment(), number: e.Number, rank: e.Next, at: e.Cut.Clone()}
	s.a.Origins = append([]tidemill.Origin(nil), s.a.Origins...) // copied because the core modifies the slice
	ctx, r.stopSequencer = context.WithCancel(ctx)
	cache, remove := r.t.cfg.Sequenced.Open(r.line)
	s.cache, r.sequenced = cache, cache
	cache.Drop(s.at)
	m := r.model.Load()
	r.ownColumns = rows.Columns{Unread: m.UnreadColumns()}
	if m.Memory != nil {
		r.earlierColumns.Only = m.Memory.SourceColumnNames()
	}
	r.sequencers.Go(func() {
		defer remove()
		s.run(ctx)
		<-ctx.Done() // keep the cache until the last rows of a bounded job are trained
	})
}

// rowReaderForGrant returns the function that reads the rows of a grant from the sequencer's cache, or nil if the grant is not
// for a lane. The goroutine of main calls rowReaderForGrant, and any goroutine may call the result.
func (r *jobRunner) rowReaderForGrant(e *core.Effect, lanes int) func(yield func(wire.GrantBatch) bool) {
	if e.Order.Rows == 0 {
		return nil
	}
	cache, span, share := r.sequenced, e.Order, order.LaneShareOf(&e.Run, e.Partition, lanes)
	own, earlier := r.ownColumns, r.earlierColumns
	return func(yield func(wire.GrantBatch) bool) {
		for b := range cache.Read(span, share, own) {
			if !yield(wire.GrantBatch{Batch: b}) {
				return
			}
		}
		if earlier.Only == nil || share.Skip == 0 {
			return
		}
		for b := range cache.Read(span, share.ShareOfEarlierLanes(), earlier) {
			if !yield(wire.GrantBatch{Batch: b, Earlier: true}) {
				return
			}
		}
	}
}

// run orders rows until ctx ends or all rows of a bounded job are ordered. A permanent error fails the job.
func (s *sequencer) run(ctx context.Context) {
	defer s.r.failures.recordAttempt(stepOrder, nil)
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}); ; {
		rank := s.rank
		err := s.read(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if !wire.IsTransient(err) {
			s.r.log.Error("training failed", "err", err)
			s.r.postEvent(ctx.Done(), core.Event{Kind: core.Stop, Final: tidemill.JobFailed, Reason: err.Error()})
			return
		}
		s.r.failures.recordAttempt(stepOrder, err)
		s.r.log.Warn("will try again", "what", "order the topic's rows", "err", err)
		if s.rank > rank {
			wait.Reset()
		}
		if !wait.Wait(ctx) {
			return
		}
	}
}

// read makes one attempt to read and order the topic's rows; sequencer.run retries it.
func (s *sequencer) read(ctx context.Context) error {
	spec := &s.a.Spec
	topic, err := source.OpenSpecTopic(ctx, s.r.t.cfg.Source, &spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	if s.a.Identity != "" && info.Identity != s.a.Identity {
		return fmt.Errorf("topic %q was deleted and created again since the job began: %w", info.Name, tidemill.ErrInvalid)
	}
	s.addPartitionsAndWait(ctx, info)
	cfg := merged.ConfigForJob(spec, s.r.schema, order.MergeConfigFor(&s.a, s.at.Clone()))
	cfg.Cache = s.cache
	seq, err := merged.NewSequencer(ctx, topic, info, cfg)
	if err != nil {
		return err
	}
	defer seq.Close()
	// The first result is sent soon even without rows, so that the core learns that the topic has none.
	until, lastRows := time.Now().Add(spec.Train.Linger), time.Now()
	for {
		// With wide rows or many lanes, the cache fills before the grants do. Two rounds keep the workers busy.
		if err := s.cache.WaitWhileFull(ctx, s.at.Rows()-2*order.MaxRoundRows(&spec.Train)); err != nil {
			return err
		}
		next, err := seq.Next(ctx, spanRows, until)
		if err != nil {
			return err
		}
		if next.Rows > 0 {
			// Check for new partitions after a pause in the stream. Partitions are often added while no rows arrive,
			// and the first rows after the pause then go to the new partitions too.
			if spec.Train.End == nil && next.Arrived.Sub(lastRows) > partitionPollInterval(len(s.at)) {
				if info, err := topic.Info(ctx); err == nil {
					s.addPartitionsAndWait(ctx, info)
				}
			}
			lastRows = time.Now()
		}
		s.r.failures.recordAttempt(stepOrder, nil)
		ev := s.mergedRowsEvent(next)
		select {
		case s.r.ordered <- ev:
		case <-ctx.Done():
			return nil
		}
		if seq.Done() {
			return nil
		}
		until = (time.Time{})
		for _, d := range []roundDeadlines{s.waiting, s.waitingForMinBatch} {
			if len(d) > 0 && (until.IsZero() || d[0].until.Before(until)) {
				until = d[0].until
			}
		}
		if soonest := time.Now().Add(20 * time.Millisecond); !next.CaughtUp && until.Before(soonest) {
			until = soonest // poll again soon, to report when the sequencer has caught up
		}
	}
}

// mergedRowsEvent returns the event that passes newly merged rows to the core. It releases rows for an incomplete round only
// when the topic has no further rows, so that the rounds of a backlog do not depend on timing.
func (s *sequencer) mergedRowsEvent(next merged.SequencerResult) *core.Event {
	for p, n := range next.Picks.All() {
		s.at[p] += n
	}
	s.rank += next.Rows
	if next.Rows > 0 {
		t := &s.a.Spec.Train
		s.waiting.add(s.rank, next, t.Linger)
		if t.MinBatch > 0 {
			s.waitingForMinBatch.add(s.rank, next, t.SmallBatchWait())
		}
	}
	ev := &core.Event{Kind: core.Ordered, Number: s.number, Picks: next.Picks, CaughtUp: next.CaughtUp}
	if next.CaughtUp {
		ev.Due, ev.Overdue = s.waiting.expire(), s.waitingForMinBatch.expire()
	}
	return ev
}

// addPartitionsAndWait adds the topic's new partitions to the job, if there are any, and then waits until the core replaces this sequencer.
func (s *sequencer) addPartitionsAndWait(ctx context.Context, info source.Info) {
	if origins := s.r.sourcesOfNewPartitions(info, len(s.at)); len(origins) > 0 && s.a.Spec.Train.End == nil {
		s.r.postEvent(ctx.Done(), core.Event{Kind: core.Grow, Origins: origins})
		retry.Sleep(ctx, growthWait)
	}
}
