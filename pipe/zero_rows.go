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

// A pipe for series.missing copies a topic, and adds a row with the label 0 for each time step in which a series has no row. It
// reads all partitions together, because a time step ends in all of them at once. It works in rounds. Each round is saved in the
// pipe's Record before it is run, and its output depends only on that Record and on the two topics. A process that takes over the
// pipe therefore runs the last round again, and skips the rows that the target already has.
//
// A backup copies the Record before the topics, so a restored target can be many rounds ahead of it. Those rounds cannot be repeated,
// because it is unknown where the source paused. One round then replaces them, which recognizes the written rows by their contents.

const (
	// quietTime is how long the source must get no rows before it counts as idle. The newest time step may then be closed, and its missing
	// rows filled with zeros.
	quietTime = 2 * time.Second
	// settleTime is how long the pipe waits after new rows arrive before it reads them. It lets a write to several partitions reach all of
	// them.
	settleTime = 200 * time.Millisecond
)

// zeroRowsRecord is the saved state of a pipe that fills missing time steps with zeros (series.missing). Together with the source and
// target topics, it is all that a process needs to take over the pipe. The pipe reads its source in ranges, called rounds. LatestRound may
// not have finished, but all earlier rounds have.
type zeroRowsRecord struct {
	Definition zerofill.Definition `json:"definition"`
	// CaughtUp is false from the submission of the job until the pipe has read the source to its end. If CloseStepsOnCatchUp is set, the
	// pipe then also fills the newest time steps with zeros, without waiting for later rows.
	CaughtUp            bool      `json:"ready,omitempty"`
	CloseStepsOnCatchUp bool      `json:"close_all,omitempty"`
	LatestRound         zeroRound `json:"round"`
}

// zeroRound describes one unit of work of a pipe that fills missing time steps with zeros: the range of the source to read, and the state
// at its start. It is saved before the round runs, and includes the wall clock, so a repetition of the round produces the same rows.
type zeroRound struct {
	Number int64 `json:"number"`
	// The round reads the source from ReadStart to ReadEnd. Rows that earlier rounds have read but still buffer, because their time step is
	// not complete, lie between HeldRowsStart and ReadStart.
	HeldRowsStart      tidemill.Cut      `json:"held"`
	ReadStart          tidemill.Cut      `json:"from"`
	ReadEnd            tidemill.Cut      `json:"to"`
	RowsWrittenBefore  int64             `json:"written"` // number of rows that earlier rounds have written
	TargetStartOffset  int64             `json:"offset"`  // the target's offset after the rows of earlier rounds
	FillerProgress     zerofill.Progress `json:"progress"`
	StartUnixMillis    int64             `json:"now"`                 // the wall clock when the round was recorded; a repeated round uses the same time
	EndsWithPause      bool              `json:"pause,omitempty"`     // the source was idle, so the newest time step is closed if it is over
	ClosesAllSteps     bool              `json:"close_all,omitempty"` // the round closes the time steps up to the newest label
	ReplacesLostRounds bool              `json:"restored,omitempty"`  // the round redoes all work whose record was lost in a restore from a backup
}

// zeroRunner runs a pipe that fills missing time steps with zeros (series.missing). It passes one range of the source at a time, called a
// round, to a zerofill.Filler, and appends the output to the target topic. Each output row is appended once: a round is saved before it
// runs, and the key of each append counts the rows before it, so a repeated round knows how many rows to skip.
type zeroRunner struct {
	*pipeRunner
	sourceTopic, targetTopic source.Topic
	targetSchema             *arrow.Schema
	definition               *zerofill.Definition
	filler                   *zerofill.Filler
	currentRound             zeroRound
	isNewRound               bool            // false while work is repeated that the pipe's previous process began
	rowsInTarget             int64           // number of rows that the pipe has appended to the target
	rowsToSkip               int64           // number of upcoming output rows that the pipe's previous process has already appended
	heldRowsBounds           []heldRowsBound // source offsets from which a restart could reread the buffered rows, oldest first
	// oldestJoinMillisNeeded is the earliest event time for which the joined tables keep their rows, in Unix milliseconds.
	oldestJoinMillisNeeded atomic.Int64
}

// heldRowsBound is a point from which the source can be read again after a restart. Once the time step lastHeldTimeStep is closed, all rows
// before sourceOffsets have been written to the target, and are no longer needed.
type heldRowsBound struct {
	sourceOffsets    tidemill.Cut
	lastHeldTimeStep int64
}

// writeZeroRows copies the topic from to the topic into, and adds a row with the label 0 for each time step that a series lacks. It runs
// until ctx ends or an error occurs. noted is the pipe's saved state.
func (r *pipeRunner) writeZeroRows(ctx context.Context, noted *zeroRowsRecord, from, into source.Topic) (err error) {
	z := &zeroRunner{pipeRunner: r, sourceTopic: from, targetTopic: into, definition: &noted.Definition, currentRound: noted.LatestRound}
	if z.currentRound.ReplacesLostRounds { // the topics may have been restored from a later backup since, so extend the range to redo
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
	if z.rowsToSkip > 0 {
		noted.LatestRound.ReplacesLostRounds = true
		return r.writeZeroRows(ctx, noted, from, into)
	}
	if !noted.CaughtUp {
		if err := z.catchUp(ctx, noted.CloseStepsOnCatchUp); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		arrived := z.awaitRows(ctx)
		if arrived {
			retry.Sleep(ctx, settleTime)
		}
		to, err := z.sourceEnd(ctx)
		if err != nil {
			return err
		}
		idle := slices.Equal(to, z.currentRound.ReadEnd)
		// isRecorded is false if the count of late rows has changed; the pipe's status shows the saved count, so it must be saved even if
		// the source is idle.
		isRecorded := z.filler.Late == z.currentRound.FillerProgress.Late
		if idle && (arrived || (isRecorded && !z.filler.CanPause(time.Now().UnixMilli()))) {
			continue
		}
		if err := z.nextRound(ctx, zeroRound{ReadEnd: to, EndsWithPause: idle}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// followTables starts to read the tables that the job joins, and gives z.filler access to them. The caller closes the result.
func (z *zeroRunner) followTables(ctx context.Context) *tables.Set {
	z.oldestJoinMillisNeeded.Store(math.MinInt64)
	floor := func(context.Context) (lookup.Floor, error) {
		return lookup.Floor{Time: z.oldestJoinMillisNeeded.Load(), Arrival: math.MaxInt64}, nil
	}
	set := tables.NewSet(z.definition.Lookups, func(d lookup.Definition) tables.Config {
		return tables.Config{Definition: d, Stream: z.t.cfg.Source, Logger: z.log, OldestEventToServe: floor}
	})
	z.filler.Tables = zerofill.Tables{Lookups: set.Lookups, Sync: func() ([]*lookup.Table, error) { return set.Sync(ctx) }}
	return set
}

// restore rebuilds z.filler's state as of the start of the last saved range of work, by reading the target and source topics. It also
// determines how many of that range's output rows the target already has.
func (z *zeroRunner) restore(ctx context.Context) error {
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
	if filled.Next[0] < z.currentRound.TargetStartOffset {
		return tidemill.Invalid("topic %s has lost rows that the pipe wrote", "delete the pipe and that topic, and submit the job again", filled.Name)
	}
	z.targetSchema, z.rowsToSkip, z.filler.Progress = filled.Schema, max(0, z.rowsInTarget-z.currentRound.RowsWrittenBefore), z.currentRound.FillerProgress
	if err := z.scanTarget(ctx, filled.First[0], z.currentRound.TargetStartOffset, z.filler.RestoreSeries); err != nil {
		return err
	}
	if z.currentRound.ReplacesLostRounds {
		z.rowsToSkip = 0
		if err := z.scanTarget(ctx, max(filled.First[0], z.currentRound.TargetStartOffset), filled.Next[0], z.filler.BeginOverlap); err != nil {
			return err
		}
	}
	z.heldRowsBounds = []heldRowsBound{{sourceOffsets: z.currentRound.HeldRowsStart}}
	return z.scanSource(ctx, z.currentRound.HeldRowsStart, z.currentRound.ReadStart, z.filler.RestoreHeld)
}

// scanTarget passes the target's rows between two offsets to visit.
func (z *zeroRunner) scanTarget(ctx context.Context, first, next int64, visit func(arrow.RecordBatch) error) error {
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

// recordRestoredRound saves and returns the range of the source to process again after a restore from a backup. The range starts where the
// last saved one did, and extends to the current end of the source.
func (z *zeroRunner) recordRestoredRound(ctx context.Context) (round zeroRound, err error) {
	round = z.currentRound
	round.Number++
	round.StartUnixMillis = time.Now().UnixMilli()
	round.ReplacesLostRounds, round.EndsWithPause, round.ClosesAllSteps = true, false, false
	if round.ReadEnd, err = z.sourceEnd(ctx); err != nil {
		return round, err
	}
	return round, z.save(ctx, func(rec *Record) { rec.Zeros.LatestRound = round })
}

// catchUp processes the source up to its current end. It then sets CaughtUp in the pipe's Record, for which the submission of a job may be
// waiting.
func (z *zeroRunner) catchUp(ctx context.Context, closeAll bool) error {
	to, err := z.sourceEnd(ctx)
	if err != nil {
		return err
	}
	if err := z.nextRound(ctx, zeroRound{ReadEnd: to, ClosesAllSteps: closeAll}); err != nil {
		return err
	}
	if err := z.nextRound(ctx, zeroRound{ReadEnd: to}); err != nil { // progress is saved only when a round starts, so start one that reads nothing
		return err
	}
	return z.save(ctx, func(rec *Record) { rec.Zeros.CaughtUp = true })
}

// sourceEnd returns the current end of the source.
func (z *zeroRunner) sourceEnd(ctx context.Context) (tidemill.Cut, error) {
	info, err := z.sourceTopic.Info(ctx)
	if err != nil {
		return nil, err
	}
	return info.Next.Max(z.currentRound.ReadEnd), checkTopicIdentity(&info, z.rec.Reads.Identity)
}

// awaitRows waits up to quietTime for new rows in the source, and reports whether there are any.
func (z *zeroRunner) awaitRows(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(ctx, quietTime)
	defer stop()
	var readers sync.WaitGroup
	for p, next := range z.currentRound.ReadEnd {
		readers.Go(func() {
			for _, err := range source.Scan(ctx, z.sourceTopic, p, tidemill.Range{First: next, Next: next + 1}, 1) {
				if err == nil { // errors are ignored here, because sourceEnd reports a persistent one
					stop()
				}
			}
		})
	}
	<-ctx.Done()
	readers.Wait()
	return errors.Is(ctx.Err(), context.Canceled)
}

// nextRound processes the source from the current position to next.ReadEnd. It first saves that range and the starting state in the pipe's
// Record, so that another process can repeat the work.
func (z *zeroRunner) nextRound(ctx context.Context, next zeroRound) error {
	filled, err := z.targetTopic.Info(ctx)
	if err != nil {
		return err
	}
	next.Number, next.HeldRowsStart, next.ReadStart = z.currentRound.Number+1, z.heldRowsBounds[0].sourceOffsets, z.currentRound.ReadEnd
	next.RowsWrittenBefore = z.rowsInTarget
	next.TargetStartOffset = filled.Next[0]
	next.FillerProgress = z.filler.Progress
	next.StartUnixMillis = time.Now().UnixMilli()
	if err := z.save(ctx, func(rec *Record) {
		rec.Zeros.LatestRound, rec.Cut, rec.Written = next, next.ReadStart, next.RowsWrittenBefore
	}); err != nil {
		return err
	}
	if !slices.Equal(next.HeldRowsStart, z.currentRound.HeldRowsStart) {
		if err := z.sourceTopic.Retain(ctx, z.rec.Name, next.HeldRowsStart); err != nil {
			z.log.Warn("could not update the rows that the stream retains for the pipe", "err", err)
		}
	}
	z.currentRound, z.isNewRound = next, true
	return z.runRound(ctx)
}

// save applies change to the pipe's Record. It fails if the pipe was stopped or replaced, or if another process has taken it over and moved
// on.
func (z *zeroRunner) save(ctx context.Context, change func(*Record)) error {
	z.mu.Lock()
	leftOut := maps.Clone(z.leftOut)
	z.mu.Unlock()
	return z.t.updateRecord(ctx, z.rec.Name, func(rec *Record) error {
		switch {
		case rec.Lineage != z.rec.Lineage || rec.State != tidemill.JobRunning:
			return errGone
		case rec.Zeros.LatestRound.Number != z.currentRound.Number:
			return fmt.Errorf("another process runs the pipe too: %w", tidemill.ErrUnavailable)
		}
		change(rec)
		rec.LeftOut = mergeCountsByMax(rec.LeftOut, leftOut)
		return nil
	})
}

func (z *zeroRunner) runRound(ctx context.Context) error {
	round, before := &z.currentRound, z.rowsInTarget
	err := z.scanSource(ctx, round.ReadStart, round.ReadEnd, z.filler.Add)
	switch {
	case err != nil:
	case round.ReplacesLostRounds:
		err = z.filler.EndOverlap()
	case round.ClosesAllSteps:
		err = z.filler.CloseAll(round.StartUnixMillis)
	case round.EndsWithPause:
		err = z.filler.Pause(round.StartUnixMillis)
	default:
		err = z.filler.WriteLateLines()
	}
	if err != nil {
		return err
	}
	z.oldestJoinMillisNeeded.Store(z.filler.OldestJoinedTime())
	mark := heldRowsBound{round.ReadEnd, z.filler.LastHeldStep()}
	if last := len(z.heldRowsBounds) - 1; last > 0 && z.heldRowsBounds[last].lastHeldTimeStep == mark.lastHeldTimeStep {
		z.heldRowsBounds = z.heldRowsBounds[:last]
	}
	z.heldRowsBounds = append(z.heldRowsBounds, mark)
	for len(z.heldRowsBounds) > 1 && z.heldRowsBounds[1].lastHeldTimeStep <= z.filler.Closed {
		z.heldRowsBounds = z.heldRowsBounds[1:]
	}

	z.mu.Lock()
	z.cut, z.ends, z.written, z.trouble = round.ReadEnd.Clone(), round.ReadEnd.Clone(), z.rowsInTarget, nil
	z.mu.Unlock()
	z.publishStatus()
	if f := z.t.cfg.Events.Moved; f != nil {
		f(z.rec.Name, round.ReadEnd.Rows()-round.ReadStart.Rows(), z.rowsInTarget-before)
	}
	return nil
}

// scanSource passes the source's rows between two sets of offsets to visit, in the order of their event times. visit also gets the saved
// wall clock time to use as the present, in Unix milliseconds.
func (z *zeroRunner) scanSource(ctx context.Context, from, to tidemill.Cut, visit func(arrow.RecordBatch, int64) error) error {
	if from.Rows() >= to.Rows() {
		return nil
	}
	info, err := z.sourceTopic.Info(ctx)
	if err != nil {
		return err
	}
	from = from.Max(info.First[:min(len(to), len(info.First))]) // the source may have dropped rows while the pipe was cancelled
	to = to.Max(from)
	s := z.rec.Reads.equivalentJobSpec()
	s.Time, s.Columns = z.definition.Time, z.definition.Columns
	s.Stream.Offsets, s.Train.Backlog, s.Train.OrderBy = from, to, s.Time.Column
	return merged.Scan(ctx, z.sourceTopic, info, s, from, to, func(b tidemill.Batch, span order.Span) (bool, error) {
		defer b.Rows.Release()
		if err := z.accountForBadRecords(ctx, b.Bad, span); err != nil {
			return false, err
		}
		return true, visit(b.Rows, z.currentRound.StartUnixMillis)
	})
}

// accountForBadRecords counts the source's records that were left out, and writes dead letters for the unreadable ones. The offsets in bad
// are positions in the merged order of all partitions; span converts them to partition offsets. Work that is repeated after a restart does
// not count the records again.
func (z *zeroRunner) accountForBadRecords(ctx context.Context, bad []tidemill.BadRecord, span order.Span) error {
	if z.isNewRound {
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
// each append holds the number of the pipe's rows before and after it.
func (z *zeroRunner) append(ctx context.Context, batch arrow.RecordBatch) error {
	skipped := min(z.rowsToSkip, batch.NumRows())
	z.rowsToSkip -= skipped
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
