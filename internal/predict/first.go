package predict

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/source"
)

// probeRows is how many rows a version carries with its answers to them.
const probeRows = 16

// FirstRows returns the first rows of a model's topic between two cuts that it still has and the model can use, as a request has them, encoded:
// the probe rows of a version. It returns nil when there are none.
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
			var asked []arrow.Field // of a request, beside features
			if memory := m.Memory; memory.Aggregates() {
				asked = append(memory.Needs(), memory.TimeFields()...)
			}
			needed := m.Plan.Only(good, asked)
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

// firstRows returns the first rows before offset next that the reader has; Rows is nil when
// there are none.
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
