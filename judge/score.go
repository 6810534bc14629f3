package judge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/judge/gate"
)

// This file is the half of run that reads the stream after the cuts and scores its rows.

// errDropped: the topic has dropped rows that candidates were to be judged on, as it may once those have
// been scored; whoever takes a model over would score them again.
var errDropped = errors.New("rows that are wanted have been dropped; candidates are judged on those after them")

// follow starts reading every partition from the oldest cut that is of interest.
func (r *run) follow(ctx context.Context, wg *sync.WaitGroup) error {
	topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
	if err != nil {
		return err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
		return err
	}
	from, first := r.oldest(), r.pad(info.First)
	if r.line != nil {
		from = r.pad(r.line.Counted())
		if r.line.goesOn { // the next version is compared with the one before it on these, as far as the topic still has them
			for p := range from {
				from[p] = max(0, from[p]-int64(mostCompared/r.parts))
			}
		}
		from = from.Max(first)
	}
	if !slices.Equal(from, from.Max(first)) {
		topic.Close()
		r.first = first
		return errDropped
	}
	if r.merges(&r.spec, r.memory) {
		topic.Close()
		w, err := r.openMerged(ctx, r.trained, &r.spec, r.plan, r.memory, from, false)
		if err != nil {
			return err
		}
		r.past, r.readers, r.begin = nil, make([]*follower, len(from)), from
		for p, pos := range from {
			r.readers[p] = &follower{pos: pos}
		}
		wg.Go(func() { r.followMerged(ctx, w) })
		return nil
	}
	start, past, err := r.windowsAt(ctx, from, first)
	if err != nil {
		topic.Close()
		return err
	}
	r.past = past
	var readers []source.Reader
	for p := range start {
		reader, err := topic.Reader(ctx, p, start[p])
		if err != nil {
			for _, opened := range readers {
				opened.Close()
			}
			topic.Close()
			return err
		}
		readers = append(readers, reader)
	}
	r.readers, r.begin = make([]*follower, len(readers)), from
	var parts sync.WaitGroup
	for p, reader := range readers {
		r.readers[p] = &follower{pos: start[p]}
		parts.Add(1)
		wg.Add(1)
		go func() {
			defer wg.Done()
			defer parts.Done()
			defer reader.Close()
			for {
				b, err := reader.Next(ctx, r.j.cfg.ScoreBatch)
				if err != nil {
					select {
					case r.broken <- fmt.Errorf("read partition %d: %w", p, err):
					case <-ctx.Done():
					}
					return
				}
				select {
				case r.pieces <- b:
				case <-ctx.Done():
					b.Rows.Release()
					return
				}
			}
		}()
	}
	wg.Add(1)
	go func() {
		defer wg.Done()
		parts.Wait()
		topic.Close()
	}()
	return nil
}

// oldest returns, by partition, the offset below which no row is needed any more.
func (r *run) oldest() tidemill.Cut {
	if r.line != nil {
		return r.lineFrom()
	}
	out := r.cut.Clone() // versions to come want what is after it
	if r.end != nil {
		out = r.end.Clone()
	}
	least := func(cut tidemill.Cut) {
		for p := range out {
			if p < len(cut) {
				out[p] = min(out[p], cut[p])
			}
		}
	}
	for _, w := range r.wanted() {
		least(w.From)
	}
	// One that waits for a place will want what those under test have been scored on by then.
	if w, ok := r.book.Waiting(); ok {
		least(w.Cut)
	}
	return out.Max(r.first)
}

// wanted is what the Book wants. To say that costs it a little for each partition, so it is asked once after each of its steps.
func (r *run) wanted() []gate.Want {
	if r.line != nil {
		return nil // its rows are scored as they come
	}
	if !r.asked {
		r.want, r.asked = r.book.Wants(), true
	}
	return r.want
}

// prune forgets rows that are scored and lie before the newest cut.
func (r *run) prune() {
	if r.readers == nil {
		return
	}
	from := r.oldest()
	for p, f := range r.readers {
		for len(f.have) > 0 && f.have[0].Range.Next <= from[p] {
			r.kept -= int(f.have[0].Rows.NumRows())
			f.have[0].Rows.Release()
			f.have = f.have[1:]
		}
	}
}

// score scores what is wanted and at hand, until nothing is.
func (r *run) score(ctx context.Context) error {
	if r.readers == nil || r.line != nil {
		return nil
	}
	for again := true; again && ctx.Err() == nil; {
		again = false
		for p, f := range r.readers {
			wants := r.wanted()
			for _, b := range f.have {
				lo := b.Range.Next
				for _, w := range wants {
					lo = min(lo, max(w.From[p], b.Range.First))
				}
				if lo >= b.Range.Next {
					continue
				}
				if err := r.scorePiece(ctx, p, b, lo, wants); err != nil {
					return err
				}
				was := wants
				if wants = r.wanted(); len(wants) > 0 && sameWants(was, wants) {
					return fmt.Errorf("rows before offset %d of partition %d are wanted and no longer kept: %w", lo, p, tidemill.ErrCorrupt)
				}
				again = true
			}
		}
		r.prune()
	}
	return nil
}

// sameWants reports whether scoring has changed nothing.
func sameWants(a, b []gate.Want) bool {
	return slices.EqualFunc(a, b, func(x, y gate.Want) bool { return x.Version == y.Version && slices.Equal(x.From, y.From) })
}

// scorePiece scores the rows of a piece from offset lo on with every model that wants them.
func (r *run) scorePiece(ctx context.Context, p int, b tidemill.Batch, lo int64, wants []gate.Want) error {
	rng := tidemill.Range{First: lo, Next: b.Range.Next}
	at := 0
	for at < int(b.Rows.NumRows()) && b.Offset(at) < lo {
		at++
	}
	rows := b.Rows.NewSlice(int64(at), b.Rows.NumRows())
	defer func() { rows.Release() }()
	offsets := make([]int64, 0, rows.NumRows())
	for i := at; i < int(b.Rows.NumRows()); i++ {
		offsets = append(offsets, b.Offset(i))
	}
	if bad := r.plan.Check(rows, true); len(bad) > 0 {
		good := feature.Drop(rows, bad)
		rows.Release()
		rows = good
		for i := len(bad) - 1; i >= 0; i-- {
			offsets = slices.Delete(offsets, bad[i].Row, bad[i].Row+1)
		}
	}
	ev := gate.Rows{Partition: p, Range: rng, Offsets: offsets, Losses: map[int64][]float32{}}
	newest := int64(0)
	for _, w := range wants {
		s := r.scorers[w.Version]
		if s == nil || w.From[p] >= rng.Next || rows.NumRows() == 0 {
			continue
		}
		losses, err := s.Losses(nil, rows)
		if err != nil {
			return err
		}
		ev.Losses[w.Version], newest = losses, max(newest, w.Version)
		if ev.Prior == nil {
			if err := r.truth(s, rows, &ev); err != nil {
				return err
			}
		}
	}
	r.drifts(tidemill.Batch{Partition: p, Range: rng, Rows: rows}, ev.Losses[newest])
	return r.apply(ctx, ev)
}

// truth fills in what is true of rows whatever the model. The constant learns each row once, when it first comes.
func (r *run) truth(s *predict.Scorer, rows arrow.RecordBatch, ev *gate.Rows) error {
	labels, weights, err := s.Truth(rows)
	if err != nil {
		return err
	}
	if len(weights) > 0 {
		ev.Weights = weights
	}
	if r.spec.Label.Type == tidemill.Regression {
		ev.Labels = labels
	}
	known, _ := slices.BinarySearch(ev.Offsets, r.learned[ev.Partition])
	ev.Prior = r.constant.Losses(labels, weights, known)
	r.learned[ev.Partition] = max(r.learned[ev.Partition], ev.Range.Next)
	return nil
}

// readAll reports whether every row was seen that there is to judge the last candidates on.
func (r *run) readAll() bool {
	for p := range r.readers {
		if !r.readTo(p) {
			return false
		}
	}
	return true
}

// readTo reports whether a partition was read to the end that it had when no version was to come any more. Nothing after that is
// kept: others may still be read, however many rows this one gets meanwhile.
func (r *run) readTo(p int) bool { return p >= len(r.end) || r.readers[p].pos >= r.end[p] }

// learn has the constant learn the usable rows of ranges, one for each partition, as far as the topic still has them.
func (r *run) learn(ctx context.Context, over []tidemill.Range) error {
	rows, err := r.read(ctx, over)
	defer release(rows)
	if err != nil {
		return err
	}
	var in engine.Inputs
	for _, b := range rows {
		if err := r.plan.Labels(&in, b.Rows); err != nil {
			return err
		}
		r.constant.Losses(in.Labels[:b.Rows.NumRows()], in.Weights, 0)
	}
	return nil
}

func release(rows []tidemill.Batch) {
	for _, b := range rows {
		b.Rows.Release()
	}
}
