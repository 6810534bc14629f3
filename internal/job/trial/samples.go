package trial

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// FirstStageRows is the number of rows on which a progressive trial looks for promise.
const FirstStageRows = 15_000

// A Sample holds rows in the order of a job's log. The specs that it trains must have their defaults, and the architecture auto.
type Sample struct {
	Schema  *arrow.Schema
	Batches []arrow.RecordBatch
	// Stale has Score predict each batch whole before it learns any of it. Like a stored version, the model then cannot follow a short episode.
	Stale bool
}

// Rows returns the number of rows.
func (s Sample) Rows() (n int64) {
	for _, b := range s.Batches {
		n += b.NumRows()
	}
	return n
}

// Head returns the fewest leading batches that have the given number of rows, or all of them.
func (s Sample) Head(rows int64) Sample {
	for i, b := range s.Batches {
		if rows -= b.NumRows(); rows <= 0 {
			s.Batches = s.Batches[:i+1]
			break
		}
	}
	return s
}

// Score predicts each row before it learns it. The older half of the rows does not count in comparisons, because a further input raises
// the loss until the model has learned it.
func (s Sample) Score(ctx context.Context, spec *tidemill.Spec) (*Scores, error) {
	return s.score(ctx, spec, math.MaxInt64)
}

// Progressive returns the Model that Score scores.
func (s Sample) Progressive(spec *tidemill.Spec) Model {
	head := s.Head(FirstStageRows)
	if 2*s.Rows() <= 3*head.Rows() { // a first stage would save little
		head = s
	}
	m := Model{Numbers: func(ctx context.Context) (map[string][]float64, error) { return head.numbers(ctx, spec) }}
	m.Stages = append(m.Stages, func(ctx context.Context) (*Scores, error) { return head.Score(ctx, spec) })
	if len(head.Batches) < len(s.Batches) {
		m.Stages = append(m.Stages, func(ctx context.Context) (*Scores, error) { return s.Score(ctx, spec) })
	}
	return m
}

// Holdout returns the Model that trains on the first rows, and scores the others. adjust may change the scores.
func (s Sample) Holdout(spec *tidemill.Spec, trained int64, adjust func(*Scores)) Model {
	score := func(ctx context.Context) (*Scores, error) {
		scores, err := s.score(ctx, spec, trained)
		if err == nil {
			adjust(scores)
		}
		return scores, err
	}
	return Model{
		Stages:  []func(context.Context) (*Scores, error){score},
		Numbers: func(ctx context.Context) (map[string][]float64, error) { return s.numbers(ctx, spec) },
	}
}

// Extrapolating returns the Model that scores the last two fifths of the rows, each by a job that ends before it. One fifth alone would be a
// weak test, since its rows share a season. The newest fifth is most like the rows to come, so it is the first stage.
func (s Sample) Extrapolating(spec *tidemill.Spec) Model {
	const parts = 5
	var (
		m      Model
		losses []float64
	)
	for _, part := range []int64{parts - 1, parts - 2} {
		from, to := s.Rows()*part/parts, s.Rows()*(part+1)/parts
		m.Stages = append(m.Stages, func(ctx context.Context) (*Scores, error) {
			scores, err := s.Head(to).score(ctx, spec, from)
			if err != nil {
				return nil, err
			}
			losses = slices.Concat(scores.Losses[from:to], losses)
			return &Scores{Losses: losses}, nil
		})
	}
	return m
}
