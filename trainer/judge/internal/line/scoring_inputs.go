package line

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// scoringInputs holds the usable rows of a batch, in the form that each scored model reads.
type scoringInputs struct {
	tidemill.Batch // the rows with the windowed aggregates of the model's own job
	// rivals has the same rows with a rival's windowed columns, by the hash of its spec. An entry is nil if the rival cannot use all rows.
	rivals map[string]arrow.RecordBatch
	reader *rows.Reader
}

// scoringInputsForSample returns the inputs for a sample of the batch b, and takes ownership of the sample's rows. The rivals' windows
// count all rows of b. The caller releases the result, also after an error.
func (p *Driver) scoringInputsForSample(ctx context.Context, b, sample tidemill.Batch, live bool) (*scoringInputs, error) {
	in := &scoringInputs{Batch: p.rows.KeepUsableRows(sample), rivals: map[string]arrow.RecordBatch{}, reader: p.rows}
	for _, m := range p.rivalsWithWindows() {
		hash := m.Version().SpecHash
		if _, done := in.rivals[hash]; done {
			continue
		}
		in.rivals[hash] = nil
		if !live {
			continue
		}
		if p.windows[hash] == nil {
			p.windows[hash] = &rows.OtherJobWindows{}
		}
		own, err := p.windows[hash].Apply(ctx, p.rows, m, p.line.Counted(), b)
		if err != nil {
			return in, err
		}
		in.rivals[hash] = selectRowsInBothBatches(own, in.Batch)
	}
	maps.DeleteFunc(p.windows, func(hash string, w *rows.OtherJobWindows) bool {
		_, used := in.rivals[hash]
		if !used {
			w.Close()
		}
		return !used
	})
	return in, nil
}

// rivalsWithWindows returns the scored models from other jobs that have windowed aggregates: the rivals, the anchor if it
// is a rival's copy, and the results of importsWithOwnWindows.
func (p *Driver) rivalsWithWindows() []*predict.Model {
	var out []*predict.Model
	for _, s := range p.importsWithOwnWindows() {
		out = append(out, s.Model())
	}
	if s := p.models.Scorer(p.line.Anchor().Version); s != nil && s.Model().Version().CopyOf != 0 {
		out = append(out, s.Model())
	}
	for _, rv := range p.rivals {
		if rv.scorer != nil {
			out = append(out, rv.scorer.Model())
		}
	}
	return slices.DeleteFunc(out, func(m *predict.Model) bool { return m.WindowPlan() == nil })
}

// importsWithOwnWindows returns the scored imports that have windows which the model's own job lacks.
func (p *Driver) importsWithOwnWindows() []*predict.Scorer {
	versions := append(slices.Clone(p.quality.imports), p.line.Anchor().Version)
	for _, c := range p.line.Challengers() {
		versions = append(versions, c.Version)
	}
	slices.Sort(versions)
	var out []*predict.Scorer
	for _, n := range slices.Compact(versions) {
		if s := p.models.Scorer(n); s != nil {
			if v := s.Model().Version(); v.Imported() && !hasAllWindowsOf(&p.rows.Spec, s.Model().Spec()) {
				out = append(out, s)
			}
		}
	}
	return out
}

// selectRowsInBothBatches returns the rows of b that are also in the second batch, or nil if b lacks some rows of that batch. It takes
// ownership of the rows of b.
func selectRowsInBothBatches(b, want tidemill.Batch) arrow.RecordBatch {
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
	return feature.DropRows(b.Rows, extra)
}

// rowsForScorer returns the rows with the columns that s reads, or nil.
func (in *scoringInputs) rowsForScorer(s *predict.Scorer) arrow.RecordBatch {
	if rec, own := in.rivals[s.Model().Version().SpecHash]; own {
		return rec
	}
	return in.Rows
}

// losses returns the loss of s on each row. It returns nil if s cannot use the rows, as may happen with a version of another job.
func (in *scoringInputs) losses(s *predict.Scorer) ([]float32, error) {
	_, losses, err := in.evaluate(s)
	return losses, err
}

// evaluate is like losses, and also returns the predictions.
func (in *scoringInputs) evaluate(s *predict.Scorer) (predictions, losses []float32, err error) {
	rec := in.rowsForScorer(s)
	if rec == nil {
		return nil, nil, nil
	}
	if predictions, losses, err = in.reader.Evaluate(s, rec); errors.Is(err, tidemill.ErrInvalid) {
		return nil, nil, nil
	}
	return predictions, losses, err
}

// predict returns the predictions that s would serve, or nil if it cannot use the rows.
func (in *scoringInputs) predict(s *predict.Scorer) []float32 {
	if rec := in.rowsForScorer(s); rec != nil {
		return servedPredictionsOrNil(in.reader, s, rec)
	}
	return nil
}

func (in *scoringInputs) release() {
	in.Rows.Release()
	for _, rec := range in.rivals {
		if rec != nil {
			rec.Release()
		}
	}
}
