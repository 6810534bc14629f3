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

// A pipe for series.missing has no lanes, because a step ends in all partitions at once. It works in rounds. Each round is
// written to the record before it is run, and its output depends only on that record and on the two topics. A new owner
// therefore runs the last round again, and skips the rows that the target already has.
//
// A backup copies the record before the topics, so a restored target can be many rounds ahead. Those rounds cannot be repeated,
// because their pauses are unknown. One round then replaces them, which recognizes the written rows by their contents.

const (
	// quietTime is how long the source must get no rows before the Filler is told of a pause.
	quietTime = 2 * time.Second
	// settleTime is the wait between the arrival of rows and their round, so that one write reaches all partitions.
	settleTime = 200 * time.Millisecond
)

// zeroRows is the part of a Record that describes a pipe for series.missing.
type zeroRows struct {
	Definition zerofill.Definition `json:"definition"`
	// Ready is false from a submit until the pipe has read the source to its end. CloseAll makes it close the last step then.
	Ready    bool      `json:"ready,omitempty"`
	CloseAll bool      `json:"close_all,omitempty"`
	Round    zeroRound `json:"round"`
}

// zeroRound describes a round, and the state at its start.
type zeroRound struct {
	Number int64 `json:"number"`
	// The round reads the source from From to To. The rows that the Filler holds at its start lie between Held and From.
	Held     tidemill.Cut      `json:"held"`
	From     tidemill.Cut      `json:"from"`
	To       tidemill.Cut      `json:"to"`
	Written  int64             `json:"written"` // number of rows that earlier rounds have written
	Offset   int64             `json:"offset"`  // the target's offset after them
	Progress zerofill.Progress `json:"progress"`
	Now      int64             `json:"now"`                 // Unix milliseconds
	Pause    bool              `json:"pause,omitempty"`     // whether the round ends with Filler.Pause
	CloseAll bool              `json:"close_all,omitempty"` // whether it ends with Filler.CloseAll
	Restored bool              `json:"restored,omitempty"`  // whether it replaces rounds that a backup has not recorded
}

// zeroRunner runs the rounds of a pipe.
type zeroRunner struct {
	*pipeRunner
	from, into source.Topic
	schema     *arrow.Schema // the target's
	def        *zerofill.Definition
	filler     *zerofill.Filler
	round      zeroRound
	isNewRound bool       // false while the round of an earlier owner is repeated
	appended   int64      // number of rows in the target
	skip       int64      // number of the round's rows that an earlier owner has appended
	marks      []heldMark // candidates for the next round's Held, oldest first
	// oldestTime is the earliest event time for which the joined tables keep their rows, in Unix milliseconds.
	oldestTime atomic.Int64
}

// heldMark says that the Filler holds no row before a cut once it has closed a step.
type heldMark struct {
	cut  tidemill.Cut
	step int64
}

// writeZeroRows runs a pipe for series.missing until ctx ends or an error occurs. noted is the pipe's current record.
func (r *pipeRunner) writeZeroRows(ctx context.Context, noted *zeroRows, from, into source.Topic) (err error) {
	z := &zeroRunner{pipeRunner: r, from: from, into: into, def: &noted.Definition, round: noted.Round}
	if z.round.Restored { // the target may again be ahead of the round, if it comes from another backup
		if z.round, err = z.recordRestoredRound(ctx); err != nil {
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
	if z.skip > 0 {
		noted.Round.Restored = true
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
		to, err := z.sourceEnd(ctx)
		if err != nil {
			return err
		}
		idle := slices.Equal(to, z.round.To)
		isRecorded := z.filler.Late == z.round.Progress.Late // the status shows the late rows of the record
		if idle && (arrived || (isRecorded && !z.filler.CanPause(time.Now().UnixMilli()))) {
			continue
		}
		if err := z.nextRound(ctx, zeroRound{To: to, Pause: idle}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// followTables starts to read the job's joined tables for the Filler. The caller closes the result.
func (z *zeroRunner) followTables(ctx context.Context) *tables.Set {
	z.oldestTime.Store(math.MinInt64)
	floor := func(context.Context) (lookup.Floor, error) {
		return lookup.Floor{Time: z.oldestTime.Load(), Arrival: math.MaxInt64}, nil
	}
	set := tables.NewSet(z.def.Lookups, func(d lookup.Definition) tables.Config {
		return tables.Config{Definition: d, Stream: z.t.cfg.Source, Logger: z.log, Floor: floor}
	})
	z.filler.Tables = zerofill.Tables{Lookups: set.Lookups, Sync: func() ([]*lookup.Table, error) { return set.Sync(ctx) }}
	return set
}

// restore gives the Filler the state that it had at the start of the recorded round.
func (z *zeroRunner) restore(ctx context.Context) error {
	key, err := z.into.LastKey(ctx, 0, z.rec.appendKeyPrefix(0))
	if err == nil && key != "" {
		_, z.appended, err = source.SplitAppendKey(key)
	}
	if err != nil {
		return err
	}
	filled, err := z.into.Info(ctx)
	if err != nil {
		return err
	}
	if filled.Next[0] < z.round.Offset {
		return tidemill.Invalid("topic %s has lost rows that the pipe wrote", "delete the pipe and that topic, and submit the job again", filled.Name)
	}
	z.schema, z.skip, z.filler.Progress = filled.Schema, max(0, z.appended-z.round.Written), z.round.Progress
	if err := z.scanTarget(ctx, filled.First[0], z.round.Offset, z.filler.RestoreSeries); err != nil {
		return err
	}
	if z.round.Restored {
		z.skip = 0
		if err := z.scanTarget(ctx, max(filled.First[0], z.round.Offset), filled.Next[0], z.filler.BeginOverlap); err != nil {
			return err
		}
	}
	z.marks = []heldMark{{cut: z.round.Held}}
	return z.scanSource(ctx, z.round.Held, z.round.From, z.filler.RestoreHeld)
}

// scanTarget passes the target's rows between two offsets to visit.
func (z *zeroRunner) scanTarget(ctx context.Context, first, next int64, visit func(arrow.RecordBatch) error) error {
	for b, err := range source.Scan(ctx, z.into, 0, tidemill.Range{First: first, Next: next}, chunkRows) {
		if err == nil {
			err = visit(b.Rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordRestoredRound replaces the recorded round with one that has the same start, and reads the source to its end.
func (z *zeroRunner) recordRestoredRound(ctx context.Context) (round zeroRound, err error) {
	round = z.round
	round.Number++
	round.Now = time.Now().UnixMilli()
	round.Restored, round.Pause, round.CloseAll = true, false, false
	if round.To, err = z.sourceEnd(ctx); err != nil {
		return round, err
	}
	return round, z.save(ctx, func(rec *Record) { rec.Zeros.Round = round })
}

// catchUp reads the source to its end, and then tells the submit that waits for it.
func (z *zeroRunner) catchUp(ctx context.Context, closeAll bool) error {
	to, err := z.sourceEnd(ctx)
	if err != nil {
		return err
	}
	if err := z.nextRound(ctx, zeroRound{To: to, CloseAll: closeAll}); err != nil {
		return err
	}
	if err := z.nextRound(ctx, zeroRound{To: to}); err != nil { // an empty round records the result
		return err
	}
	return z.save(ctx, func(rec *Record) { rec.Zeros.Ready = true })
}

// sourceEnd returns the current end of the source.
func (z *zeroRunner) sourceEnd(ctx context.Context) (tidemill.Cut, error) {
	info, err := z.from.Info(ctx)
	if err != nil {
		return nil, err
	}
	return info.Next.Max(z.round.To), checkTopicIdentity(&info, z.rec.Reads.Identity)
}

// awaitRows waits up to quietTime for new rows in the source, and reports whether there are any.
func (z *zeroRunner) awaitRows(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(ctx, quietTime)
	defer stop()
	var readers sync.WaitGroup
	for p, next := range z.round.To {
		readers.Go(func() {
			for _, err := range source.Scan(ctx, z.from, p, tidemill.Range{First: next, Next: next + 1}, 1) {
				if err == nil { // sourceEnd reports an error that lasts
					stop()
				}
			}
		})
	}
	<-ctx.Done()
	readers.Wait()
	return errors.Is(ctx.Err(), context.Canceled)
}

// nextRound completes the description of a round, records it and runs it.
func (z *zeroRunner) nextRound(ctx context.Context, next zeroRound) error {
	filled, err := z.into.Info(ctx)
	if err != nil {
		return err
	}
	next.Number, next.Held, next.From = z.round.Number+1, z.marks[0].cut, z.round.To
	next.Written, next.Offset, next.Progress, next.Now = z.appended, filled.Next[0], z.filler.Progress, time.Now().UnixMilli()
	if err := z.save(ctx, func(rec *Record) { rec.Zeros.Round, rec.Cut, rec.Written = next, next.From, next.Written }); err != nil {
		return err
	}
	if !slices.Equal(next.Held, z.round.Held) {
		if err := z.from.Retain(ctx, z.rec.Name, next.Held); err != nil {
			z.log.Warn("could not update the rows that the stream retains for the pipe", "err", err)
		}
	}
	z.round, z.isNewRound = next, true
	return z.runRound(ctx)
}

// save changes the record, unless another process has begun a later round.
func (z *zeroRunner) save(ctx context.Context, change func(*Record)) error {
	z.mu.Lock()
	leftOut := maps.Clone(z.leftOut)
	z.mu.Unlock()
	return z.t.updateRecord(ctx, z.rec.Name, func(rec *Record) error {
		switch {
		case rec.Lineage != z.rec.Lineage || rec.State != tidemill.JobRunning:
			return errGone
		case rec.Zeros.Round.Number != z.round.Number:
			return fmt.Errorf("another process runs the pipe too: %w", tidemill.ErrUnavailable)
		}
		change(rec)
		rec.LeftOut = mergeCountsByMax(rec.LeftOut, leftOut)
		return nil
	})
}

func (z *zeroRunner) runRound(ctx context.Context) error {
	round, before := &z.round, z.appended
	err := z.scanSource(ctx, round.From, round.To, z.filler.Add)
	switch {
	case err != nil:
	case round.Restored:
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
	z.oldestTime.Store(z.filler.OldestJoinedTime())
	mark := heldMark{round.To, z.filler.LastHeldStep()}
	if last := len(z.marks) - 1; last > 0 && z.marks[last].step == mark.step {
		z.marks = z.marks[:last]
	}
	z.marks = append(z.marks, mark)
	for len(z.marks) > 1 && z.marks[1].step <= z.filler.Closed {
		z.marks = z.marks[1:]
	}

	z.mu.Lock()
	z.cut, z.ends, z.written, z.trouble = round.To.Clone(), round.To.Clone(), z.appended, nil
	z.mu.Unlock()
	z.publishStatus()
	if f := z.t.cfg.Events.Moved; f != nil {
		f(z.rec.Name, round.To.Rows()-round.From.Rows(), z.appended-before)
	}
	return nil
}

// scanSource passes the source's rows between two cuts to visit, in time order and with the round's time.
func (z *zeroRunner) scanSource(ctx context.Context, from, to tidemill.Cut, visit func(arrow.RecordBatch, int64) error) error {
	if from.Rows() >= to.Rows() {
		return nil
	}
	info, err := z.from.Info(ctx)
	if err != nil {
		return err
	}
	from = from.Max(info.First[:min(len(to), len(info.First))]) // the source may have dropped rows while the pipe was cancelled
	to = to.Max(from)
	s := z.rec.Reads.equivalentJobSpec()
	s.Time, s.Columns = z.def.Time, z.def.Columns
	s.Stream.Offsets, s.Train.Backlog, s.Train.OrderBy = from, to, s.Time.Column
	return merged.Scan(ctx, z.from, info, s, from, to, func(b tidemill.Batch, span order.Span) (bool, error) {
		defer b.Rows.Release()
		if err := z.accountForBadRecords(ctx, b.Bad, span); err != nil {
			return false, err
		}
		return true, visit(b.Rows, z.round.Now)
	})
}

// accountForBadRecords counts the records of the merged log that are no rows, and writes their dead letters.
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

// append appends rows to the target. Each key holds the number of rows before and after the append.
func (z *zeroRunner) append(ctx context.Context, batch arrow.RecordBatch) error {
	skipped := min(z.skip, batch.NumRows())
	z.skip -= skipped
	if skipped == batch.NumRows() {
		return nil
	}
	if rows.CheckSchemaFitsTopic(z.schema, batch.Schema()) != nil { // the source has new or wider columns
		if err := z.into.Evolve(ctx, batch.Schema()); err != nil {
			return err
		}
		z.schema = batch.Schema()
	}
	rest := batch.NewSlice(skipped, batch.NumRows())
	defer rest.Release()
	parts := rows.Split(rest, appendBytes)
	defer rows.ReleaseAll(parts)
	for _, part := range parts {
		key := source.Key{Prefix: z.rec.appendKeyPrefix(0), After: z.appended, Number: z.appended + part.NumRows()}
		_, err := z.into.Append(ctx, 0, part, key.String())
		if errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrExists) {
			return fmt.Errorf("another process runs the pipe too: %v: %w", err, tidemill.ErrUnavailable)
		}
		if err != nil {
			return err
		}
		z.appended = key.Number
	}
	return nil
}
