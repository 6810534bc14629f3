package worker

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file implements train.negatives. A batch drops its unsampled negatives after its windowed aggregates have counted them and
// its bad rows have been found, and before any input of the model is computed.
//
// # Sampled negatives
//
// With all positives and 1 in n negatives, the log-odds in the sample are the true ones plus ln n. The built-in architectures add ln n to
// their bias while they train, and their label statistics count each negative n times. Their stored state therefore does not depend on n.
// auto learns the sample as it is, and subtracts ln n from each score, so a warm start must keep its n. A graph has its own loss, so its
// positives get the weight 1/n instead.
//
// Rejected:
//   - The weight n for each negative, in all architectures. It has a higher variance. On 900,000 generated impressions, auto had a loss of
//     0.0861 with weights and 0.0847 with the shift, and dcn predicted 0.87 of the clicks with weights.
//   - Counting the kept rows into batches. The trainer would have to read the labels before it grants a round.

// sampleSalt makes the choice of a row independent of its other random numbers, such as those of dropout.
const sampleSalt = 0x6e65676174697665

// sampleBuffers holds the reused buffers of a job that samples negatives.
type sampleBuffers struct {
	labels   engine.Inputs // the labels of all rows of the batch
	kept     []int
	offsets  []int64       // the offsets of the rows of one piece
	weighted engine.Inputs // the result of inputsForGradient
	weights  []float32
}

// sampleNegatives removes the negatives that are not in the job's sample. The batch must have no bad rows. The choice depends only
// on the job's seed and the row's position in the log, so a batch that is computed again has the same rows.
func (b *batchProcessor) sampleNegatives() error {
	spec, s := b.m.Spec, &b.sample
	if !spec.Train.SamplesNegatives() {
		return nil
	}
	if err := b.m.Plan.Labels(&s.labels, b.rec); err != nil {
		return err
	}
	b.fillRowOffsets()
	partition, shift := max(0, b.loop.source), b.loop.rankOfOffset(b.rng.First)-b.rng.First
	highestKept := math.MaxUint64 / uint64(spec.Train.Negatives)
	s.kept = s.kept[:0]
	for i, label := range s.labels.Labels {
		if label != 0 || engine.Key(spec.Seed^sampleSalt, partition, b.rowOf[i]+shift) <= highestKept {
			b.rowOf[len(s.kept)] = b.rowOf[i]
			s.kept = append(s.kept, i)
		}
	}
	skipped := len(s.labels.Labels) - len(s.kept)
	if skipped == 0 {
		return nil
	}
	b.bad = append(b.bad, snapshot.BadRow{Partition: b.loop.source, Offset: b.rng.First, Cause: tidemill.Unsampled, More: int64(skipped - 1)})
	all := b.rec
	b.rec, b.rowOf, b.stage = feature.Keep(all, s.kept), b.rowOf[:len(s.kept)], rowsRead
	all.Release()
	return nil
}

// canSampleBeforeJoining reports whether the pieces in which a batch was read can be sampled one by one, so that the skipped rows
// are never copied. Windowed aggregates need all rows, and joining adds the columns that older pieces lack.
func (b *batchProcessor) canSampleBeforeJoining(pieces []tidemill.Batch) bool {
	return b.early.samples && b.m.Memory == nil && pieces[0].Rows.Schema().Equal(pieces[len(pieces)-1].Rows.Schema())
}

// sampleAndJoin builds b.rec from the usable and sampled rows of pieces, and takes over their references.
func (b *batchProcessor) sampleAndJoin(pieces []tidemill.Batch) (err error) {
	var kept []int64
	for i := range pieces {
		p, s := &pieces[i], &b.sample
		s.offsets = s.offsets[:0]
		for row := range int(p.Rows.NumRows()) {
			s.offsets = append(s.offsets, p.Offset(row))
		}
		b.rec, b.rowOf = p.Rows, s.offsets
		b.dropBadRows(b.m.Plan.CheckAnyLabel(b.rec))
		if err := b.sampleNegatives(); err != nil {
			return err
		}
		p.Rows, kept = b.rec, append(kept, b.rowOf...)
	}
	b.rowOf = kept
	b.rec, err = joinBatches(pieces)
	return err
}

// inputsForGradient returns the inputs for the engine's step. If the engine does not correct for sampled negatives itself, the other
// rows get less weight. Giving the negatives more would make the steps of plain gradient descent too long.
func (b *batchProcessor) inputsForGradient() *engine.Inputs {
	t, s := &b.m.Spec.Train, &b.sample
	if !t.SamplesNegatives() || engine.SampleShift(b.m.Spec) != 0 {
		return b.derived
	}
	s.weights = s.weights[:0]
	for i := range b.derived.N {
		s.weights = append(s.weights, b.derived.WeightInLog(i, t.Negatives)/float32(t.Negatives))
	}
	s.weighted = *b.derived
	s.weighted.Weights = s.weights
	return &s.weighted
}
