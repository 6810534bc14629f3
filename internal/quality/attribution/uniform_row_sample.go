package attribution

import (
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Sample is a uniform random sample of labelled rows. The same rows in the same order give the same sample.
type Sample struct {
	// Derived lists, by column, the other columns that are computed from it. Measure shuffles them together with that column.
	Derived map[string][]string

	most    int
	random  *rand.Rand
	parts   []arrow.RecordBatch
	keys    []float64 // random key of each row; the rows with the lowest keys stay in the sample
	labels  []float64
	weights []float64
}

// NewSample returns an empty sample that keeps up to most rows. The caller releases it.
func NewSample(most int) *Sample {
	return &Sample{most: most, random: rand.New(rand.NewPCG(1, 2))}
}

// Add offers rows to the sample, with their labels and weights. All batches must have the same schema.
func (s *Sample) Add(batch arrow.RecordBatch, labels, weights []float64) error {
	least := 1.0 // a row whose random key exceeds this limit could not stay in the sample
	if len(s.keys) >= s.most {
		least = slices.Max(s.keys)
	}
	var chosen []int
	for i := range labels {
		if place := s.random.Float64(); place < least {
			chosen = append(chosen, i)
			s.keys, s.labels, s.weights = append(s.keys, place), append(s.labels, labels[i]), append(s.weights, weights[i])
		}
	}
	if len(chosen) == 0 {
		return nil
	}
	part, err := rows.TakeByIndex(batch, chosen, nil)
	if err != nil {
		return err
	}
	s.parts = append(s.parts, part)
	if len(s.keys) < 2*s.most {
		return nil
	}
	return s.trimToSize()
}

// trimToSize drops the rows beyond the sample size and merges the remaining rows into one batch.
func (s *Sample) trimToSize() error {
	all, err := rows.Concat(s.parts, nil)
	if err != nil {
		return err
	}
	defer all.Release()
	order := make([]int, len(s.keys))
	for i := range order {
		order[i] = i
	}
	if len(order) > s.most {
		slices.SortFunc(order, func(a, b int) int {
			if s.keys[a] < s.keys[b] {
				return -1
			}
			return 1
		})
		order = order[:s.most]
		slices.Sort(order)
	}
	kept, err := rows.TakeByIndex(all, order, nil)
	if err != nil {
		return err
	}
	s.Release()
	s.parts = []arrow.RecordBatch{kept}
	s.keys, s.labels, s.weights = selectByIndex(s.keys, order), selectByIndex(s.labels, order), selectByIndex(s.weights, order)
	return nil
}

func selectByIndex(from []float64, order []int) []float64 {
	out := make([]float64, len(order))
	for i, at := range order {
		out[i] = from[at]
	}
	return out
}

// Rows returns the sampled rows. The caller releases the batch.
func (s *Sample) Rows() (arrow.RecordBatch, error) {
	if err := s.trimToSize(); err != nil {
		return nil, err
	}
	s.parts[0].Retain()
	return s.parts[0], nil
}

// Release frees the sampled rows.
func (s *Sample) Release() {
	for _, p := range s.parts {
		p.Release()
	}
	s.parts = nil
}
