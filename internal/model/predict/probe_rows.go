package predict

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// probeRows is the number of sample rows (probe rows) that a version stores together with its predictions for them.
const probeRows = 16

// SampleProbeRows returns the encoded sample rows (probe rows) to store with a version. They are the first rows from begin
// on that the topic still holds and the model can use, reduced to the columns of a request. They come from a partition
// that has rows before cut. It returns nil if there are none.
func SampleProbeRows(ctx context.Context, stream source.Stream, m *model.Model, begin, cut tidemill.Cut) ([]byte, error) {
	topic, err := source.OpenSpecTopic(ctx, stream, &m.Spec.Stream)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	from := begin.Max(info.First)
	for p := range cut[:min(len(cut), len(from))] {
		if cut[p] <= from[p] || p >= len(info.Next) {
			continue
		}
		// The rows may extend beyond the cut, so that a job whose first version has few rows still gets a full sample.
		good, err := findFirstProbeRows(ctx, topic, m, p, tidemill.Range{First: from[p], Next: info.Next[p]})
		if err != nil {
			return nil, err
		}
		if good == nil {
			continue
		}
		var extra []arrow.Field // columns that a request needs in addition to the features
		if memory := m.Memory; memory.Aggregates() {
			extra = append(memory.Needs(), memory.TimeFields()...)
		}
		needed := m.Plan.Only(good, extra)
		probes, err := EncodeRows(needed)
		needed.Release()
		good.Release()
		return probes, err
	}
	return nil, nil
}

// searchRows is the number of rows that are read at a time if the first batch has no usable row.
const searchRows = 4096

// findFirstProbeRows returns the usable rows of the first batch that has any, in a range of partition p. Their windowed
// aggregates are computed as if no rows came before that batch. The result is nil if there are none; otherwise the
// caller releases it.
func findFirstProbeRows(ctx context.Context, topic source.Topic, m *model.Model, p int, rng tidemill.Range) (arrow.RecordBatch, error) {
	for _, size := range []int{probeRows, searchRows} {
		for b, err := range source.Scan(ctx, topic, p, rng, size) {
			if err != nil {
				return nil, err
			}
			rng.First = b.Range.Next
			if good, err := selectProbeRows(m, b); good != nil || err != nil {
				return good, err
			}
			if size == probeRows && b.Rows.NumRows() > 0 {
				break
			}
		}
	}
	return nil, nil
}

// selectProbeRows returns the first probeRows rows of b that the model can predict, or nil if there are none.
func selectProbeRows(m *model.Model, b tidemill.Batch) (_ arrow.RecordBatch, err error) {
	b.Rows.Retain()
	if m.Memory != nil {
		if b, err = m.Memory.Follow(m.Memory.Pages(), b); err != nil {
			return nil, err
		}
	}
	defer b.Rows.Release()
	good := feature.DropRows(b.Rows, m.Plan.Check(b.Rows, false))
	defer good.Release()
	if good.NumRows() == 0 {
		return nil, nil
	}
	return good.NewSlice(0, min(good.NumRows(), probeRows)), nil
}

// DropNonFiniteRows returns probe rows without those for which an output of a graph is not finite, as for a division of 0 by 0. It
// returns nil if there is no such row, or if all rows are such, which is the model's fault. The caller releases the result.
func (m *Model) DropNonFiniteRows(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if m.Spec().Architecture.Kind != tidemill.Graph {
		return nil, nil
	}
	s := m.NewScorer()
	predictions, err := s.Predict(nil, rows)
	if err != nil {
		return nil, err
	}
	n := int(rows.NumRows())
	outputs := append([][]float32{predictions}, s.further...)
	var bad []feature.BadRow
	for i := range n {
		if slices.ContainsFunc(outputs, func(all []float32) bool { return !allFinite(all[i*len(all)/n : (i+1)*len(all)/n]) }) {
			bad = append(bad, feature.BadRow{Row: i})
		}
	}
	if len(bad) == 0 || len(bad) == n {
		return nil, nil
	}
	return feature.DropRows(rows, bad), nil
}
