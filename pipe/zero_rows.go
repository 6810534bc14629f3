package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A pipe for series.missing has no lanes, because a step ends in all partitions at once. It works in rounds. Each round is
// written to the record before it is run, and its output depends only on that record and on the two topics. A new owner
// therefore runs the last round again, and skips the rows that the target already has.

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
}

// zeroRunner runs the rounds of a pipe.
type zeroRunner struct {
	*pipeRunner
	from, into source.Topic
	schema     *arrow.Schema // the target's
	def        *zerofill.Definition
	filler     *zerofill.Filler
	round      zeroRound
	appended   int64      // number of rows in the target
	skip       int64      // number of the round's rows that an earlier owner has appended
	marks      []heldMark // candidates for the next round's Held, oldest first
}

// heldMark says that the Filler holds no row before a cut once it has closed a step.
type heldMark struct {
	cut  tidemill.Cut
	step int64
}

// writeZeroRows runs a pipe for series.missing until ctx ends or an error occurs. noted is the pipe's current record.
func (r *pipeRunner) writeZeroRows(ctx context.Context, noted *zeroRows, from, into source.Topic) (err error) {
	z := &zeroRunner{pipeRunner: r, from: from, into: into, def: &noted.Definition, round: noted.Round}
	z.filler, err = zerofill.New(noted.Definition, func(batch arrow.RecordBatch) error { return z.append(ctx, batch) })
	if err != nil {
		return err
	}
	defer z.filler.Release()
	if err := z.restore(ctx); err != nil {
		return err
	}
	if err := z.runRound(ctx); err != nil {
		return err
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
		if idle && (arrived || !z.filler.CanPause(time.Now().UnixMilli())) {
			continue
		}
		if err := z.nextRound(ctx, zeroRound{To: to, Pause: idle}); err != nil {
			return err
		}
	}
	return ctx.Err()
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
	for b, err := range source.Scan(ctx, z.into, 0, tidemill.Range{First: filled.First[0], Next: z.round.Offset}, chunkRows) {
		if err == nil {
			err = z.filler.RestoreSeries(b.Rows)
		}
		if err != nil {
			return err
		}
	}
	z.marks = []heldMark{{cut: z.round.Held}}
	return z.scanSource(ctx, z.round.Held, z.round.From, z.filler.RestoreHeld)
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
	z.round = next
	return z.runRound(ctx)
}

// save changes the record, unless another process has begun a later round.
func (z *zeroRunner) save(ctx context.Context, change func(*Record)) error {
	return z.t.updateRecord(ctx, z.rec.Name, func(rec *Record) error {
		switch {
		case rec.Lineage != z.rec.Lineage || rec.State != tidemill.JobRunning:
			return errGone
		case rec.Zeros.Round.Number != z.round.Number:
			return fmt.Errorf("another process runs the pipe too: %w", tidemill.ErrUnavailable)
		}
		change(rec)
		return nil
	})
}

func (z *zeroRunner) runRound(ctx context.Context) error {
	round, before := &z.round, z.appended
	err := z.scanSource(ctx, round.From, round.To, z.filler.Add)
	switch {
	case err != nil:
	case round.CloseAll:
		err = z.filler.CloseAll()
	case round.Pause:
		err = z.filler.Pause(round.Now)
	}
	if err != nil {
		return err
	}
	z.skip = 0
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
	return merged.Scan(ctx, z.from, info, s, from, to, func(b tidemill.Batch, _ order.Span) (bool, error) {
		defer b.Rows.Release()
		return true, visit(b.Rows, z.round.Now)
	})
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
