package pipe

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// These delays apply to a pipe that copies a topic, and adds a row with the label 0 for each time step in which a series has no row
// (series.missing). The pipe reads all partitions together, because a time step ends in all of them at once.

const (
	// quietTime is how long the source must get no rows before it counts as idle. The newest time step may then be closed, and its missing
	// rows filled with zeros.
	quietTime = 2 * time.Second
	// settleTime is how long the pipe waits after new rows arrive before it reads them. It lets a write to several partitions reach all of
	// them.
	settleTime = 200 * time.Millisecond
)

// zeroFillState is the saved state of a pipe that fills missing time steps with zeros (series.missing). Together with the source and target
// topics, it is all that a process needs to take over the pipe. The pipe reads its source in ranges, called rounds. Only the latest round
// can be unfinished. The new process repeats that round, and skips the rows that the target already has.
//
// A backup copies this state before it copies the topics, so a restored target can be many rounds ahead of the state. The lost rounds
// cannot be repeated exactly, because their output depends on when the source was idle, which is no longer known. The pipe runs a single
// round in their place. That round compares its output with the target's rows by series, time step and label, to avoid writing a row twice.
type zeroFillState struct {
	Definition zerofill.Definition `json:"definition"`
	// Ready is true once the pipe has caught up with the end of its source. Submitting the job resets it to false.
	Ready bool `json:"ready,omitempty"`
	// CloseAll makes the pipe fill the newest time steps with zeros when it has caught up, without waiting for later rows.
	CloseAll bool          `json:"close_all,omitempty"`
	Round    zeroFillRound `json:"round"`
}

// zeroFillRound describes a round, the unit of work of a pipe that fills missing time steps with zeros. It holds the range of the source to
// read, and the state at the round's start. It is saved before the round runs, and includes the wall clock time, so a repetition of the
// round produces the same rows.
type zeroFillRound struct {
	Number int64 `json:"number"`
	// Held is the source position of the oldest rows that are still buffered, because their time step is not complete. A restart
	// rereads the rows from there to From to refill the buffer. The rows from From to To are the new input.
	Held     tidemill.Cut      `json:"held"`
	From     tidemill.Cut      `json:"from"`
	To       tidemill.Cut      `json:"to"`
	Written  int64             `json:"written"` // number of rows that the pipe had written before this round
	Offset   int64             `json:"offset"`  // end offset of the target topic before this round
	Progress zerofill.Progress `json:"progress"`
	// Now is the wall clock time of the first attempt, in Unix milliseconds. A retry reuses it, to produce the same rows.
	Now int64 `json:"now"`
	// Pause is true if the source was idle. The round may then fill the newest time step with zeros, provided that the step is over.
	Pause bool `json:"pause,omitempty"`
	// CloseAll makes the round fill all time steps up to the newest labelled row with zeros, without waiting for later rows.
	CloseAll bool `json:"close_all,omitempty"`
	// ReplacesLostRounds is true for the round that recovers from a restored backup. It redoes the work of the rounds that wrote rows to
	// the target after the backup had copied the pipe's state. See [zeroFillState].
	ReplacesLostRounds bool `json:"restored,omitempty"`
}

// zeroFillRunner runs a pipe that fills missing time steps with zeros (series.missing). It passes one range of the source at a time, called
// a round, to a zerofill.Filler, and appends the output to the target topic.
//
// Each output row is appended once. A round is saved before it runs, with the number of rows written so far. The idempotency key of the
// last append holds the total number of rows written. The difference is the number of rows that an interrupted round has already written,
// and a repetition of the round skips that many rows.
type zeroFillRunner struct {
	*pipeRunner
	sourceTopic, targetTopic source.Topic
	targetSchema             *arrow.Schema
	definition               *zerofill.Definition
	filler                   *zerofill.Filler
	currentRound             zeroFillRound
	isFirstAttemptAtRound    bool          // whether currentRound is new, and not repeated after a restart
	rowsInTarget             int64         // number of rows that the pipe has appended to the target
	alreadyWrittenRowsToSkip int64         // number of upcoming output rows that the pipe's previous process has already appended
	replayPoints             []replayPoint // source offsets from which a restart could reread the buffered rows, oldest first
	// oldestJoinedTime is the earliest event time for which the joined tables keep their rows, in Unix milliseconds.
	oldestJoinedTime atomic.Int64
}

// replayPoint is a position in the source at which a round ended. It is a candidate for [zeroFillRound.Held], the position from which a
// restart rereads the buffered rows. newestBufferedTimeStep is the newest time step that had buffered rows when the round ended. Once that
// step is complete, all rows before sourceOffsets have been written to the target, so a restart need not reread them.
type replayPoint struct {
	sourceOffsets          tidemill.Cut
	newestBufferedTimeStep int64
}

// writeZeroRows copies the source topic (from) to the target topic (into), and adds a row with the label 0 for each time step that a series
// lacks. It runs until ctx ends or an error occurs. noted is the pipe's saved state.
func (r *pipeRunner) writeZeroRows(ctx context.Context, noted *zeroFillState, from, into source.Topic) (err error) {
	z := &zeroFillRunner{pipeRunner: r, sourceTopic: from, targetTopic: into, definition: &noted.Definition, currentRound: noted.Round}
	if z.currentRound.ReplacesLostRounds { // a recovery from a backup was interrupted; restart it, up to the current end of the source
		if z.currentRound, err = z.recordRestoredRound(ctx); err != nil {
			return err
		}
	}
	z.filler, err = zerofill.New(noted.Definition, func(batch arrow.RecordBatch) error { return z.append(ctx, batch) })
	if err != nil {
		return err
	}
	defer z.filler.Release()
	defer z.followTables(ctx).Close()
	if err := z.restore(ctx); err != nil {
		return err
	}
	if err := z.runRound(ctx); err != nil {
		return err
	}
	if z.alreadyWrittenRowsToSkip > 0 {
		noted.Round.ReplacesLostRounds = true
		return r.writeZeroRows(ctx, noted, from, into)
	}
	if !noted.Ready {
		if err := z.catchUp(ctx, noted.CloseAll); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		arrived := z.awaitRows(ctx)
		if arrived {
			retry.Sleep(ctx, settleTime)
		}
		mayPause := !arrived && z.filler.CanPause(time.Now().UnixMilli())
		if mayPause { // a source that only looks idle must not get rows of 0
			if _, err := z.awaitUpstreamPipes(ctx, &z.rec.Reads.Stream); err != nil {
				return err
			}
		}
		to, err := z.sourceEnd(ctx)
		if err != nil {
			return err
		}
		idle := slices.Equal(to, z.currentRound.To)
		// isRecorded reports whether the saved count of late rows is up to date. If it is not, the state must be saved even though the
		// source is idle, because the pipe's status shows the saved count.
		isRecorded := z.filler.Late == z.currentRound.Progress.Late
		if idle && (arrived || (isRecorded && !mayPause)) {
			continue
		}
		if err := z.nextRound(ctx, zeroFillRound{To: to, Pause: idle}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// followTables starts to read the tables that the job joins, and gives z.filler access to them. The caller closes the result.
func (z *zeroFillRunner) followTables(ctx context.Context) *tables.Set {
	z.oldestJoinedTime.Store(math.MinInt64)
	floor := func(context.Context) (lookup.Floor, error) {
		return lookup.Floor{Time: z.oldestJoinedTime.Load(), Arrival: math.MaxInt64}, nil
	}
	set := tables.NewSet(z.definition.Lookups, func(d lookup.Definition) tables.Config {
		return tables.Config{Definition: d, Stream: z.t.cfg.Source, Logger: z.log, OldestEventToJoin: floor}
	})
	z.filler.Tables = zerofill.Tables{Lookups: set.Lookups, Sync: func() ([]*lookup.Table, error) { return set.Sync(ctx) }}
	return set
}

// restore rebuilds z.filler's state as of the start of the last saved round, by reading the target and source topics. It also determines
// how many of that round's output rows the target already has.
func (z *zeroFillRunner) restore(ctx context.Context) error {
	key, err := z.targetTopic.LastKey(ctx, 0, z.rec.appendKeyPrefix(0))
	if err == nil && key != "" {
		_, z.rowsInTarget, err = source.SplitAppendKey(key)
	}
	if err != nil {
		return err
	}
	filled, err := z.targetTopic.Info(ctx)
	if err != nil {
		return err
	}
	if filled.Next[0] < z.currentRound.Offset {
		return tidemill.Invalid("topic %s has lost rows that the pipe wrote", "delete the pipe and that topic, and submit the job again", filled.Name)
	}
	z.targetSchema, z.alreadyWrittenRowsToSkip, z.filler.Progress = filled.Schema, max(0, z.rowsInTarget-z.currentRound.Written), z.currentRound.Progress
	if err := z.scanTarget(ctx, filled.First[0], z.currentRound.Offset, z.filler.RestoreSeries); err != nil {
		return err
	}
	if z.currentRound.ReplacesLostRounds {
		z.alreadyWrittenRowsToSkip = 0
		if err := z.scanTarget(ctx, max(filled.First[0], z.currentRound.Offset), filled.Next[0], z.filler.BeginOverlap); err != nil {
			return err
		}
	}
	z.replayPoints = []replayPoint{{sourceOffsets: z.currentRound.Held}}
	return z.scanSource(ctx, z.currentRound.Held, z.currentRound.From, z.filler.RestoreHeld)
}

// scanTarget passes the target's rows between two offsets to visit.
func (z *zeroFillRunner) scanTarget(ctx context.Context, first, next int64, visit func(arrow.RecordBatch) error) error {
	for b, err := range source.Scan(ctx, z.targetTopic, 0, tidemill.Range{First: first, Next: next}, chunkRows) {
		if err == nil {
			err = visit(b.Rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordRestoredRound saves and returns the round that recovers from a restored backup. The round reads the source from the start of the
// last saved round to the source's current end.
func (z *zeroFillRunner) recordRestoredRound(ctx context.Context) (round zeroFillRound, err error) {
	round = z.currentRound
	round.Number++
	round.Now = time.Now().UnixMilli()
	round.ReplacesLostRounds, round.Pause, round.CloseAll = true, false, false
	if round.To, err = z.sourceEnd(ctx); err != nil {
		return round, err
	}
	return round, z.save(ctx, func(rec *Record) { rec.Zeros.Round = round })
}

// catchUp processes the source up to its current end. It then sets Ready in the pipe's Record, for which the submission of a job may be
// waiting.
func (z *zeroFillRunner) catchUp(ctx context.Context, closeAll bool) error {
	to, err := z.sourceEnd(ctx)
	if err != nil {
		return err
	}
	if err := z.nextRound(ctx, zeroFillRound{To: to, CloseAll: closeAll}); err != nil {
		return err
	}
	// Progress is saved only at the start of a round, so run an empty round to save the progress of the round above.
	if err := z.nextRound(ctx, zeroFillRound{To: to}); err != nil {
		return err
	}
	return z.save(ctx, func(rec *Record) { rec.Zeros.Ready = true })
}

// sourceEnd returns the current end of the source.
func (z *zeroFillRunner) sourceEnd(ctx context.Context) (tidemill.Cut, error) {
	info, err := z.sourceTopic.Info(ctx)
	if err != nil {
		return nil, err
	}
	return info.Next.Max(z.currentRound.To), checkTopicIdentity(&info, z.rec.Reads.Identity)
}

// awaitRows waits up to quietTime for new rows in the source, and reports whether there are any.
func (z *zeroFillRunner) awaitRows(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(ctx, quietTime)
	defer stop()
	var readers sync.WaitGroup
	for p, next := range z.currentRound.To {
		readers.Go(func() {
			for _, err := range source.Scan(ctx, z.sourceTopic, p, tidemill.Range{First: next, Next: next + 1}, 1) {
				if err == nil { // a new row has arrived, so stop waiting; errors are left for sourceEnd to report
					stop()
				}
			}
		})
	}
	<-ctx.Done()
	readers.Wait()
	return errors.Is(ctx.Err(), context.Canceled)
}

// nextRound processes the source from the current position to next.To. It first saves that range and the starting state in the pipe's
// Record, so that another process can repeat the work.
func (z *zeroFillRunner) nextRound(ctx context.Context, next zeroFillRound) error {
	filled, err := z.targetTopic.Info(ctx)
	if err != nil {
		return err
	}
	next.Number, next.Held, next.From = z.currentRound.Number+1, z.replayPoints[0].sourceOffsets, z.currentRound.To
	next.Written = z.rowsInTarget
	next.Offset = filled.Next[0]
	next.Progress = z.filler.Progress
	next.Now = time.Now().UnixMilli()
	if err := z.save(ctx, func(rec *Record) {
		rec.Zeros.Round, rec.Cut, rec.Written = next, next.From, next.Written
	}); err != nil {
		return err
	}
	if !slices.Equal(next.Held, z.currentRound.Held) {
		if err := z.sourceTopic.Retain(ctx, z.rec.Name, next.Held); err != nil {
			z.log.Warn("could not update the rows that the stream retains for the pipe", "err", err)
		}
	}
	z.currentRound, z.isFirstAttemptAtRound = next, true
	return z.runRound(ctx)
}

// save applies change to the pipe's Record. It fails if the pipe was stopped or replaced, or if another process has saved a different
// round.
func (z *zeroFillRunner) save(ctx context.Context, change func(*Record)) error {
	z.mu.Lock()
	leftOut := maps.Clone(z.leftOut)
	z.mu.Unlock()
	return z.t.updateRecord(ctx, z.rec.Name, func(rec *Record) error {
		switch {
		case rec.Lineage != z.rec.Lineage || rec.State != tidemill.JobRunning:
			return errGone
		case rec.Zeros.Round.Number != z.currentRound.Number:
			return fmt.Errorf("another process runs the pipe too: %w", tidemill.ErrUnavailable)
		}
		change(rec)
		rec.LeftOut = mergeCountsByMax(rec.LeftOut, leftOut)
		return nil
	})
}

func (z *zeroFillRunner) runRound(ctx context.Context) error {
	round, before := &z.currentRound, z.rowsInTarget
	err := z.scanSource(ctx, round.From, round.To, z.filler.Add)
	switch {
	case err != nil:
	case round.ReplacesLostRounds:
		err = z.filler.EndOverlap()
	case round.CloseAll:
		err = z.filler.CloseAll(round.Now)
	case round.Pause:
		err = z.filler.Pause(round.Now)
	default:
		err = z.filler.WriteLateLines()
	}
	if err != nil {
		return err
	}
	z.oldestJoinedTime.Store(z.filler.OldestJoinedTime())
	mark := replayPoint{round.To, z.filler.LastHeldStep()}
	if last := len(z.replayPoints) - 1; last > 0 && z.replayPoints[last].newestBufferedTimeStep == mark.newestBufferedTimeStep {
		z.replayPoints = z.replayPoints[:last]
	}
	z.replayPoints = append(z.replayPoints, mark)
	for len(z.replayPoints) > 1 && z.replayPoints[1].newestBufferedTimeStep <= z.filler.Closed {
		z.replayPoints = z.replayPoints[1:]
	}

	z.mu.Lock()
	z.cut, z.ends, z.written, z.trouble = round.To.Clone(), round.To.Clone(), z.rowsInTarget, nil
	z.mu.Unlock()
	z.publishStatus()
	if f := z.t.cfg.Events.Moved; f != nil {
		f(z.rec.Name, round.To.Rows()-round.From.Rows(), z.rowsInTarget-before)
	}
	return nil
}

// scanSource passes the source's rows between two sets of offsets to visit, in the order of their event times. visit also gets the saved
// wall clock time to use as the present, in Unix milliseconds.
func (z *zeroFillRunner) scanSource(ctx context.Context, from, to tidemill.Cut, visit func(arrow.RecordBatch, int64) error) error {
	if from.Rows() >= to.Rows() {
		return nil
	}
	info, err := z.sourceTopic.Info(ctx)
	if err != nil {
		return err
	}
	from = from.Max(info.First[:min(len(to), len(info.First))]) // skip rows that retention has deleted while the pipe was cancelled
	to = to.Max(from)
	s := z.rec.Reads.equivalentJobSpec()
	s.Time, s.Columns = z.definition.Time, z.definition.Columns
	s.Stream.Offsets, s.Train.Backlog, s.Train.OrderBy = from, to, s.Time.Column
	return merged.Scan(ctx, z.sourceTopic, info, s, from, to, func(b tidemill.Batch, span order.Span) (bool, error) {
		defer b.Rows.Release()
		if err := z.accountForBadRecords(ctx, b.Bad, span); err != nil {
			return false, err
		}
		return true, visit(b.Rows, z.currentRound.Now)
	})
}

// accountForBadRecords counts the source records that were skipped, and writes the unreadable ones to the dead-letter topic. Records that
// are read again after a restart are not counted twice. The offsets in bad number the rows of all partitions in one sequence; span maps
// them back to partitions and offsets.
func (z *zeroFillRunner) accountForBadRecords(ctx context.Context, bad []tidemill.BadRecord, span order.Span) error {
	if z.isFirstAttemptAtRound {
		z.mu.Lock()
		addCounts(z.leftOut, countOmittedRecords(bad))
		z.mu.Unlock()
	}
	var ranks []int64
	for _, r := range bad {
		ranks = append(ranks, r.Offset)
	}
	byPartition := make([][]tidemill.BadRecord, len(span.From))
	for p, offset := range span.Locate(ranks) {
		r := bad[0]
		r.Offset = offset
		byPartition[p] = append(byPartition[p], r)
		bad = bad[1:]
	}
	for p, records := range byPartition {
		if err := writeDeadLetters(ctx, z.t.cfg.Source, z.rec, p, records); err != nil {
			return err
		}
	}
	return nil
}

// append appends a batch to the target topic, except for rows that the pipe's previous process has already appended. The idempotency key of
// each append holds two counts: the total number of rows that the pipe has written before the append, and the total after it.
func (z *zeroFillRunner) append(ctx context.Context, batch arrow.RecordBatch) error {
	skipped := min(z.alreadyWrittenRowsToSkip, batch.NumRows())
	z.alreadyWrittenRowsToSkip -= skipped
	if skipped == batch.NumRows() {
		return nil
	}
	if rows.CheckSchemaFitsTopic(z.targetSchema, batch.Schema()) != nil { // the source has new or wider columns
		if err := z.targetTopic.Evolve(ctx, batch.Schema()); err != nil {
			return err
		}
		z.targetSchema = batch.Schema()
	}
	rest := batch.NewSlice(skipped, batch.NumRows())
	defer rest.Release()
	parts := rows.Split(rest, appendBytes)
	defer rows.ReleaseAll(parts)
	for _, part := range parts {
		key := source.Key{Prefix: z.rec.appendKeyPrefix(0), After: z.rowsInTarget, Number: z.rowsInTarget + part.NumRows()}
		_, err := z.targetTopic.Append(ctx, 0, part, key.String())
		if errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrExists) {
			return fmt.Errorf("another process runs the pipe too: %v: %w", err, tidemill.ErrUnavailable)
		}
		if err != nil {
			return err
		}
		z.rowsInTarget = key.Number
	}
	return nil
}
