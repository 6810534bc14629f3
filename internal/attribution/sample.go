package attribution

import (
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/source/rows"
)

// Sample keeps some of many labelled rows, each as likely as any other. The same rows in the same order give the same sample.
type Sample struct {
	// Derived lists, by column, the other columns that are computed from it. Measure shuffles them together with that column.
	Derived map[string][]string

	most    int
	chance  *rand.Rand
	parts   []arrow.RecordBatch
	places  []float64 // of each row: the lowest ones stay
	labels  []float64
	weights []float64
}

// NewSample returns one of at most so many rows. The caller releases it.
func NewSample(most int) *Sample {
	return &Sample{most: most, chance: rand.New(rand.NewPCG(1, 2))}
}

// Add offers rows of the same schema as those before, with their labels and weights.
func (s *Sample) Add(batch arrow.RecordBatch, labels, weights []float64) error {
	least := 1.0 // a row with a higher place would go at once
	if len(s.places) >= s.most {
		least = slices.Max(s.places)
	}
	var chosen []int
	for i := range labels {
		if place := s.chance.Float64(); place < least {
			chosen = append(chosen, i)
			s.places, s.labels, s.weights = append(s.places, place), append(s.labels, labels[i]), append(s.weights, weights[i])
		}
	}
	if len(chosen) == 0 {
		return nil
	}
	part, err := rows.Take(batch, chosen, nil)
	if err != nil {
		return err
	}
	s.parts = append(s.parts, part)
	if len(s.places) < 2*s.most {
		return nil
	}
	return s.thin()
}

// thin makes one batch of those rows that stay.
func (s *Sample) thin() error {
	all, err := s.join()
	if err != nil {
		return err
	}
	defer all.Release()
	order := make([]int, len(s.places))
	for i := range order {
		order[i] = i
	}
	if len(order) > s.most {
		slices.SortFunc(order, func(a, b int) int {
			if s.places[a] < s.places[b] {
				return -1
			}
			return 1
		})
		order = order[:s.most]
		slices.Sort(order)
	}
	kept, err := rows.Take(all, order, nil)
	if err != nil {
		return err
	}
	s.Release()
	s.parts = []arrow.RecordBatch{kept}
	s.places, s.labels, s.weights = pick(s.places, order), pick(s.labels, order), pick(s.weights, order)
	return nil
}

func pick(from []float64, order []int) []float64 {
	out := make([]float64, len(order))
	for i, at := range order {
		out[i] = from[at]
	}
	return out
}

func (s *Sample) join() (arrow.RecordBatch, error) {
	if len(s.parts) == 1 {
		s.parts[0].Retain()
		return s.parts[0], nil
	}
	columns := make([]arrow.Array, s.parts[0].NumCols())
	defer release(columns)
	n := int64(0)
	for _, p := range s.parts {
		n += p.NumRows()
	}
	for c := range columns {
		var pieces []arrow.Array
		for _, p := range s.parts {
			pieces = append(pieces, p.Column(c))
		}
		var err error
		if columns[c], err = array.Concatenate(pieces, memory.DefaultAllocator); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(s.parts[0].Schema(), columns, n), nil
}

// Rows returns what was kept. The caller releases it.
func (s *Sample) Rows() (arrow.RecordBatch, error) {
	if err := s.thin(); err != nil {
		return nil, err
	}
	s.parts[0].Retain()
	return s.parts[0], nil
}

// Release gives the rows back.
func (s *Sample) Release() {
	for _, p := range s.parts {
		p.Release()
	}
	s.parts = nil
}
