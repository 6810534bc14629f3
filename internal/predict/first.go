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

// FirstRows returns the encoded sample rows (probe rows) to store with a version. They are the first rows between the
// two given positions that the topic still holds and the model can use, reduced to the columns of a request. It returns
// nil if there are none.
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
		if cut[p] <= from[p] {
			continue
		}
		reader, err := topic.Reader(ctx, p, from[p])
		if err != nil {
			return nil, err
		}
		batch, err := firstRows(ctx, reader, cut[p])
		reader.Close()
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

// firstRows returns the reader's first non-empty batch that begins before offset next. Its Rows is nil if there is
// none.
func firstRows(ctx context.Context, reader source.Reader, next int64) (tidemill.Batch, error) {
	for reader.Position() < next {
		b, err := reader.Next(ctx, probeRows)
		if err != nil || b.Rows.NumRows() > 0 {
			return b, err
		}
		b.Rows.Release()
	}
	return tidemill.Batch{}, nil
}
