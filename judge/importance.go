package judge

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
)

// This file measures the importance of a model's columns, on rows that the measured version was not trained on.

const (
	enoughRows    = 500  // minimum number of rows after the cut of the version to measure
	mostBack      = 128  // maximum number of versions to search back for one with enough rows
	mostMeasured  = 2500 // maximum number of rows in the sample
	mostImportant = 100  // maximum number of columns; more would take too long
)

// Importance measures the permutation importance of a recent version's columns, on rows that it was not trained on.
func (j *Judge) Importance(ctx context.Context, model string) (*history.Matters, error) {
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil {
		return nil, err
	}
	for back := 1; back <= min(mostBack, 2*len(numbers)-1); back *= 2 {
		m, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, numbers[max(0, len(numbers)-back)])
		if err != nil {
			return nil, err
		}
		out, err := j.importanceFor(ctx, m)
		if !errors.Is(err, errFewRows) {
			return out, err
		}
	}
	return nil, fmt.Errorf("cannot measure column importance: fewer than %d rows arrived after the recent versions of model %s: %w", enoughRows, model, tidemill.ErrNotFound)
}

var errFewRows = errors.New("too few rows arrived after the version")

func (j *Judge) importanceFor(ctx context.Context, v *snapshot.VersionManifest) (*history.Matters, error) {
	topic, err := source.OpenSpec(ctx, j.cfg.Source, &v.Spec.Stream)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	name := v.Spec.Stream.Topic
	from := make(tidemill.Cut, info.Partitions)
	copy(from, v.Version.Cut.OfTopic(name, name, v.Version.Origins))
	from = from.Max(info.First)
	if info.Next.Rows()-from.Rows() < enoughRows {
		return nil, errFewRows
	}
	files, err := j.cfg.Tables.ReadFiles(ctx, j.cfg.Bucket, v, nil)
	if err != nil {
		return nil, err
	}
	m, err := predict.LoadIn(files, j.cfg.Isolator)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	columns := make([]string, 0, len(m.Columns()))
	for _, c := range m.Columns() {
		columns = append(columns, c.Name)
	}
	if m.Memory().Aggregates() || len(columns) > mostImportant {
		return nil, tidemill.Invalid("column importance is not measured here for a model with windowed aggregates or more than %d columns", "run tidemill evaluate MODEL ROWS --importance", mostImportant)
	}
	sample := attribution.NewSample(mostMeasured)
	defer sample.Release()
	for p := range from {
		rows := tidemill.Range{First: max(from[p], info.Next[p]-int64(mostMeasured/info.Partitions)), Next: info.Next[p]}
		if err := addToSample(ctx, topic, p, rows, m, columns, sample); err != nil {
			return nil, err
		}
	}
	i, err := sample.Measure(ctx, v.Spec.Label, columns, func(_ context.Context, rows arrow.RecordBatch) ([]float32, error) {
		return m.NewScorer().Predict(nil, rows)
	})
	return &history.Matters{Version: v.Version.Number, Importance: i}, err
}

// addToSample adds the usable rows in a range of a partition to a sample.
func addToSample(ctx context.Context, topic source.Topic, partition int, rows tidemill.Range, m *predict.Model, columns []string, sample *attribution.Sample) error {
	s := m.NewScorer()
	for b, err := range source.Scan(ctx, topic, partition, rows, math.MaxInt) {
		if err != nil {
			return err
		}
		good := feature.Drop(b.Rows, m.Features().Check(b.Rows, true))
		labels, weights, err := s.Truth(good)
		if err == nil && len(labels) > 0 {
			y, w := make([]float64, len(labels)), slices.Repeat([]float64{1}, len(labels))
			for i := range labels {
				y[i] = float64(labels[i])
				if len(weights) > 0 {
					w[i] = float64(weights[i])
				}
			}
			err = sample.Add(good, y, w)
		}
		good.Release()
		if err != nil {
			return err
		}
	}
	return nil
}
