package rows

import (
	"context"
	"sort"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// baselineRows is the number of rows from which the constant baseline is computed if it cannot be read from a snapshot.
const baselineRows = 10_000

// ResetBaseline loads the constant baseline from the newest snapshot of the version's job. Without such a snapshot, it
// computes the baseline from the last rows that the version was trained on. It also sets Reader.Floor to the version's
// cut.
func (r *Reader) ResetBaseline(ctx context.Context, v *snapshot.VersionFiles) error {
	outputs := max(1, len(r.Spec.Label.Classes))
	m, err := r.newestSnapshot(ctx, &v.Version)
	if err != nil {
		return err
	}
	if r.Floor, err = r.VersionCutCappedAtEnd(ctx, v); err != nil {
		return err
	}
	r.learned = r.Floor.Clone()
	if m != nil {
		r.learned = r.PadCutToPartitionCount(m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins))
	}
	if m != nil && len(m.Metrics) > 0 && !predict.BaselineNeedsLabels(&r.Spec) {
		values, weight := m.BaselinePrediction(outputs)
		r.Baseline = predict.NewBaselineFromValues(&r.Spec, values, weight)
		return nil
	}
	return r.computeBaseline(ctx)
}

// computeBaseline makes a baseline that has learned the last rows before r.learned.
func (r *Reader) computeBaseline(ctx context.Context) error {
	r.Baseline = predict.NewBaselineFromValues(&r.Spec, make([]float32, max(1, len(r.Spec.Label.Classes))), 0)
	if r.plan == nil {
		return nil
	}
	ranges := make([]tidemill.Range, r.Parts)
	for p, next := range r.learned {
		ranges[p] = tidemill.Range{First: max(0, next-int64(max(1, baselineRows/r.Parts))), Next: next}
	}
	batches, err := r.Read(ctx, ranges)
	defer Release(batches)
	if err != nil {
		return err
	}
	var in engine.Inputs
	for i := range batches {
		batches[i] = r.KeepUsableRows(batches[i])
		if err := r.plan.Labels(&in, batches[i].Rows); err != nil {
			return err
		}
		r.Baseline.LearnRows(batches[i].Rows, in.Labels[:batches[i].Rows.NumRows()], in.Weights)
	}
	return nil
}

// ResetBaselineFromVersion is like ResetBaseline, for a version whose following rows are scored in hindsight. It uses the
// baseline stored in the version. The newest snapshot's baseline would be unfair, because it has already learned a
// varying number of these rows.
func (r *Reader) ResetBaselineFromVersion(ctx context.Context, v *snapshot.VersionFiles) error {
	if err := r.ResetBaseline(ctx, v); err != nil {
		return err
	}
	if predict.BaselineNeedsLabels(&r.Spec) {
		r.learned = r.Floor.Clone()
		return r.computeBaseline(ctx)
	}
	own, weight := v.Version.Baseline, float64(v.Version.Examples)
	if len(own) != max(1, len(r.Spec.Label.Classes)) {
		return nil
	}
	if r.Spec.Weight != "" || r.Spec.Train.SamplesNegatives() { // a version does not record the total weight of its rows
		m, err := r.newestSnapshot(ctx, &v.Version)
		if err != nil || m == nil || m.Examples == 0 {
			return err
		}
		_, all := m.BaselinePrediction(len(own))
		weight *= all / float64(m.Examples)
	}
	r.Baseline, r.learned = predict.NewBaselineFromValues(&r.Spec, own, weight), r.Floor.Clone()
	return nil
}

// Learned returns the cut up to which the baseline has learned.
func (r *Reader) Learned() tidemill.Cut { return r.learned.Clone() }

// BaselineLosses returns the baseline's loss on each row of b. It also updates the baseline with the rows that it has
// not seen yet. The results are those of predict.ConstantBaseline.LossesOn.
func (r *Reader) BaselineLosses(s *predict.Scorer, b tidemill.Batch, labels, weights []float32) (losses, typical []float32, err error) {
	learned := &r.learned[b.Partition]
	known := sort.Search(len(labels), func(i int) bool { return b.Offset(i) >= *learned })
	*learned = max(*learned, b.Range.Next)
	return r.Baseline.LossesOn(s, b.Rows, labels, weights, known)
}

// newestSnapshot returns the newest snapshot of a version's lineage, or nil.
func (r *Reader) newestSnapshot(ctx context.Context, v *tidemill.Version) (*snapshot.Manifest, error) {
	if snapshot.CheckName("job", v.Job) != nil {
		return nil, nil
	}
	chain, err := snapshot.ManifestChain(r.cfg.Bucket, v.Job)
	if err != nil {
		return nil, err
	}
	_, m, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil && !retry.IsDataLoss(err) {
		return nil, err
	}
	if m != nil && m.Lineage != v.Lineage {
		return nil, nil
	}
	return m, nil
}
