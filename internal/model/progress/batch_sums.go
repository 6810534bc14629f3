package progress

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

// When several workers train batches in parallel, each sums the losses and labels of its own batch. The parameter server
// that keeps the job's metrics then does work per batch, not per row. The first row of a batch is sent on its own, because
// only that server knows the preceding label, and whether the row is the first of the job.

// firstOutcomeBytes is the encoded size of a batch's first row: its Outcome, followed by its weight as a float32.
const firstOutcomeBytes = outcomeBytes + 4

// CanSumBatches reports whether workers may send a job's training metrics as totals per batch (AddBatchSums) instead of row by row.
// Anomaly detection reports each alert, so it needs the result of every row.
func CanSumBatches(s *tidemill.Spec) bool { return Kind(s) != Anomalies }

// AppendBatchSums encodes the outcomes of a batch for AddBatchSums, and appends them to dst. The encoding is the first
// outcome, its weight, and a State with the totals of the other outcomes. outs must not be empty. weights is empty if all
// weights are 1.
func AppendBatchSums(dst []byte, s *tidemill.Spec, outs []Outcome, weights []float32) ([]byte, error) {
	weightAt := func(i int) float32 {
		if len(weights) == 0 {
			return 1
		}
		return weights[i]
	}
	dst = AppendEncodedOutcomes(dst, outs[:1])
	dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(weightAt(0)))
	rest := NewForJob(s)
	rest.last = []float32{outs[0].Label}
	for i := 1; i < len(outs); i++ {
		rest.addToTotal(0, outs[i], float64(weightAt(i)), nil)
	}
	return rest.AppendBinary(dst)
}

// AddBatchSums adds the totals of one batch, as encoded by AppendBatchSums, to the training metrics. The metrics are kept per range of
// offsets, and the whole batch counts in the range of its first row. The sums may round differently from those of Add.
func (s *State) AddBatchSums(partition int, first int64, sums []byte) error {
	if len(sums) < firstOutcomeBytes {
		return fmt.Errorf("progress: sums of %d bytes: %w", len(sums), tidemill.ErrCorrupt)
	}
	rest, err := Load(sums[firstOutcomeBytes:])
	if err != nil {
		return err
	}
	if rest.labelType != s.labelType || len(rest.last) != 1 || s.listsAlerts() {
		return fmt.Errorf("progress: sums of %q do not fit the metrics of %q: %w", rest.labelType, s.labelType, tidemill.ErrCorrupt)
	}
	if err := s.Add(partition, first, sums[:outcomeBytes], sums[outcomeBytes:firstOutcomeBytes]); err != nil {
		return err
	}
	s.total.merge(&rest.total)
	s.curveWindowSumsAt(first).merge(&rest.total)
	for class, weight := range rest.classes {
		s.classes[class] += weight
	}
	s.last[partition] = rest.last[0]
	s.weighted = s.weighted || rest.weighted
	return nil
}
