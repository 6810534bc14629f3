package judge

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/windowed"
)

// This file gives rows the windowed columns of rivals, which may differ from those of the model's own job.

// windows is the state of one rival's windowed columns.
type windows struct {
	pages []*windowed.Pages // by partition
	next  tidemill.Cut      // the pages hold the rows before it
	// merged takes the place of both for a rival that reads the topic as one log.
	merged *mergedWindows
}

func (w *windows) close() {
	if w != nil && w.merged != nil {
		w.merged.close()
	}
}

// closeWindows ends the reading for all rivals' windows. l may be nil.
func (l *line) closeWindows() {
	if l == nil {
		return
	}
	for _, w := range l.windows {
		w.close()
	}
	clear(l.windows)
}

// arrived is the usable rows of a piece, as each model that scores them reads them.
type arrived struct {
	tidemill.Batch                              // with the windowed columns of the model's own job
	rivals         map[string]arrow.RecordBatch // the same rows with those of a rival, by the hash of its spec; nil: it cannot use all of them
}

// arrive takes the rows of b over. The result is to be released, also with an error.
func (r *run) arrive(ctx context.Context, b tidemill.Batch, live bool) (*arrived, error) {
	b.Rows.Retain() // windows count unusable rows too
	defer b.Rows.Release()
	p := &arrived{rivals: map[string]arrow.RecordBatch{}}
	p.Batch, _ = r.usable(b)
	for _, m := range r.windowedRivals() {
		hash := m.Version().SpecHash
		if _, done := p.rivals[hash]; done {
			continue
		}
		if p.rivals[hash] = nil; !live {
			continue
		}
		own, err := r.withWindows(ctx, m, b)
		if err != nil {
			return p, err
		}
		p.rivals[hash] = sameRows(own, p.Batch)
	}
	maps.DeleteFunc(r.line.windows, func(hash string, w *windows) bool {
		_, used := p.rivals[hash]
		if !used {
			w.close()
		}
		return !used
	})
	return p, nil
}

// windowedRivals returns the rivals' versions that are scored and have windowed columns. A copy that is kept is among them.
func (r *run) windowedRivals() []*predict.Model {
	var out []*predict.Model
	if s := r.scorers[r.line.Anchor().Version]; s != nil && s.Model().Version().CopyOf != 0 {
		out = append(out, s.Model())
	}
	for _, rv := range r.line.rivals {
		if rv.scorer != nil {
			out = append(out, rv.scorer.Model())
		}
	}
	return slices.DeleteFunc(out, func(m *predict.Model) bool { return m.Memory() == nil })
}

// withWindows returns the rows of b with the windowed columns of m in place of the job's own. The caller releases them, and still owns b.
func (r *run) withWindows(ctx context.Context, m *predict.Model, b tidemill.Batch) (tidemill.Batch, error) {
	p, hash := b.Partition, m.Version().SpecHash
	if r.merges(m.Spec(), m.Memory()) {
		return r.withMergedWindows(ctx, m, b)
	}
	if w := r.line.windows[hash]; w == nil || w.next[p] != b.Range.First {
		if err := r.catchUp(ctx, m, p, b.Range.First); err != nil {
			return b, err
		}
	}
	w := r.line.windows[hash]
	w.next[p] = b.Range.Next
	var fields []arrow.Field
	var columns []arrow.Array
	for i, f := range b.Rows.Schema().Fields() {
		if m.InStream(f.Name) {
			fields, columns = append(fields, f), append(columns, b.Rows.Column(i))
		}
	}
	b.Rows = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, b.Rows.NumRows())
	return m.Memory().Follow(m.Features(), w.pages[p], b)
}

// withMergedWindows is withWindows for a rival that reads the topic as one log.
func (r *run) withMergedWindows(ctx context.Context, m *predict.Model, b tidemill.Batch) (tidemill.Batch, error) {
	v := m.Version()
	w := r.line.windows[v.SpecHash]
	if w == nil || w.merged.from[b.Partition] > b.Range.First {
		w.close()
		delete(r.line.windows, v.SpecHash)
		from := r.pad(r.line.Counted()).Clone()
		from[b.Partition] = min(from[b.Partition], b.Range.First)
		merged, err := r.openMerged(ctx, v.Job, m.Spec(), m.Features(), m.Memory(), from, false)
		if err != nil {
			return b, err
		}
		w = &windows{merged: merged}
		r.line.windows[v.SpecHash] = w
	}
	pieces, err := w.merged.take(ctx, b.Partition, b.Range)
	if err != nil {
		return b, err
	}
	defer release(pieces)
	if b.Offsets = []int64{}; len(pieces) == 0 { // retention has dropped them
		b.Rows = b.Rows.NewSlice(0, 0)
		return b, nil
	}
	var (
		from []arrow.RecordBatch
		refs []rows.Ref
	)
	for k, piece := range pieces {
		from = append(from, piece.Rows)
		for i := range int(piece.Rows.NumRows()) {
			b.Offsets, refs = append(b.Offsets, piece.Offset(i)), append(refs, rows.Ref{Batch: int32(k), Row: int32(i)})
		}
	}
	b.Rows, err = rows.Gather(from, refs, nil)
	return b, err
}

// catchUp reads a partition up to an offset into the windows of m, which begin at a snapshot of its job.
func (r *run) catchUp(ctx context.Context, m *predict.Model, p int, to int64) error {
	topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	v := m.Version()
	w := r.line.windows[v.SpecHash]
	if w == nil || w.next[p] > to {
		w = &windows{}
		if w.next, w.pages, err = r.windowsOf(ctx, v.Job, m.Memory(), false, r.pad(r.line.Counted()), r.pad(info.First)); err != nil {
			return err
		}
		r.line.windows[v.SpecHash] = w
	}
	reader, err := topic.Reader(ctx, p, max(w.next[p], lower(info.First, p)))
	if err != nil {
		return err
	}
	defer reader.Close()
	for reader.Position() < to {
		b, err := reader.Next(ctx, int(min(to-reader.Position(), int64(r.j.cfg.ScoreBatch))))
		if err != nil {
			return err
		}
		if err := m.Memory().Note(m.Features(), w.pages[p], b); err != nil {
			return err
		}
	}
	return nil
}

// sameRows returns the rows of b that want has too, or nil where b lacks some of these. It takes the rows of b over.
func sameRows(b, want tidemill.Batch) arrow.RecordBatch {
	var extra []feature.BadRow
	found := 0
	for i := range int(b.Rows.NumRows()) {
		if found < int(want.Rows.NumRows()) && b.Offset(i) == want.Offset(found) {
			found++
		} else {
			extra = append(extra, feature.BadRow{Row: i})
		}
	}
	defer b.Rows.Release()
	if found < int(want.Rows.NumRows()) {
		return nil
	}
	return feature.Drop(b.Rows, extra)
}

// rowsFor returns the rows as s reads them; nil: it cannot.
func (p *arrived) rowsFor(s *predict.Scorer) arrow.RecordBatch {
	if rows, own := p.rivals[s.Model().Version().SpecHash]; own {
		return rows
	}
	return p.Rows
}

// losses returns the loss of s on each row; nil: it cannot use the rows, which a version with other columns than the job's may not.
func (p *arrived) losses(s *predict.Scorer) ([]float32, error) {
	rows := p.rowsFor(s)
	if rows == nil {
		return nil, nil
	}
	losses, err := s.Losses(nil, rows)
	if errors.Is(err, tidemill.ErrInvalid) {
		return nil, nil
	}
	return losses, err
}

// predict returns the predictions of s for the rows; nil: it has none.
func (p *arrived) predict(s *predict.Scorer) []float32 {
	if rows := p.rowsFor(s); rows != nil {
		return answersFor(s, rows)
	}
	return nil
}

func (p *arrived) release() {
	p.Rows.Release()
	for _, rows := range p.rivals {
		if rows != nil {
			rows.Release()
		}
	}
}
