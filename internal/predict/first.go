package predict

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/source"
)

// probeRows is the number of sample rows (probe rows) that a version stores together with its predictions for them.
const probeRows = 16

// FirstRows returns the encoded sample rows (probe rows) to store with a version. They are the first rows from begin
// on that the topic still holds and the model can use, reduced to the columns of a request. They come from a partition
// that has rows before cut. It returns nil if there are none.
func FirstRows(ctx context.Context, stream source.Stream, m *model.Model, begin, cut tidemill.Cut) ([]byte, error) {
	topic, err := source.OpenSpec(ctx, stream, &m.Spec.Stream)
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
		// The batch may extend beyond the cut, so that a job whose first version has few rows still gets a full sample.
		batch, err := firstRows(ctx, topic, p, tidemill.Range{First: from[p], Next: info.Next[p]})
		if err != nil {
			return nil, err
		}
		if batch.Rows == nil {
			continue
		}
		if memory := m.Memory; memory != nil {
			if batch, err = memory.Alone(m.Plan, batch); err != nil {
				return nil, err
			}
		}
		good := batch.Rows
		if bad := m.Plan.Check(batch.Rows, false); len(bad) > 0 {
			good = feature.Drop(batch.Rows, bad)
			batch.Rows.Release()
		}
		var probes []byte
		if good.NumRows() > 0 {
			var extra []arrow.Field // columns that a request needs in addition to the features
			if memory := m.Memory; memory.Aggregates() {
				extra = append(memory.Needs(), memory.TimeFields()...)
			}
			needed := m.Plan.Only(good, extra)
			probes, err = EncodeRows(needed)
			needed.Release()
		}
		good.Release()
		if err != nil || probes != nil {
			return probes, err
		}
	}
	return nil, nil
}

// firstRows returns the first non-empty batch in a range of partition p, which the caller releases. Its Rows is nil if
// there is none.
func firstRows(ctx context.Context, topic source.Topic, p int, rng tidemill.Range) (tidemill.Batch, error) {
	for b, err := range source.Scan(ctx, topic, p, rng, probeRows) {
		if err != nil {
			return tidemill.Batch{}, err
		}
		if b.Rows.NumRows() > 0 {
			b.Rows.Retain()
			return b, nil
		}
	}
	return tidemill.Batch{}, nil
}
