package merged

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// UsesTimeOrder reports whether a job merges its topic's partitions into one log in time order.
func UsesTimeOrder(s *tidemill.Spec) bool {
	return s.Train.Order != tidemill.OrderOff
}

const (
	// Column compares the times of up to comparedRows rows in each of the comparedPartitions longest partitions.
	comparedRows, comparedPartitions = 512, 8
	// minPairs is the number of compared pairs of rows needed to decide whether a column's times increase.
	minPairs = 20
)

// Column returns the time column by which a job merges its topic, or "" if there is none. The candidate is time.column,
// or else the columns that were inferred to be times. The first candidate whose times increase within the partitions is
// chosen. Merging by any other column would group the rows by partition.
func Column(ctx context.Context, s *tidemill.Spec, topic source.Topic, info source.Info) (string, error) {
	var names []string
	if s.Time.Column != "" {
		names = []string{s.Time.Column}
	} else if s.Choice != nil {
		for _, c := range s.Choice.Columns {
			if c.As == tidemill.AsTime && info.Schema.HasField(c.Name) {
				names = append(names, c.Name)
			}
		}
	}
	for _, name := range names {
		pairs, falls, err := countOutOfOrderPairs(ctx, s, name, topic, info)
		if err != nil {
			return "", err
		}
		if named := name == s.Time.Column; pairs < minPairs && named || pairs >= minPairs && 4*falls <= pairs {
			return name, nil
		}
	}
	return "", nil
}

// countOutOfOrderPairs compares the times of distant rows in a sample of the longest partitions, and counts the pairs in which the later row is older.
func countOutOfOrderPairs(ctx context.Context, s *tidemill.Spec, column string, topic source.Topic, info source.Info) (pairs, falls int, err error) {
	by := *s
	by.Time.Column = column
	if !feature.SchemaWithComputedColumns(&by, info.Schema).HasField(column) {
		return 0, 0, nil // spec validation reports the missing column
	}
	clock, longest := feature.NewEventTimeReader(&by, info.Schema), make([]int, info.Partitions)
	for p := range longest {
		longest[p] = p
	}
	slices.SortStableFunc(longest, func(p, q int) int { return cmp.Compare(info.Next[q]-info.First[q], info.Next[p]-info.First[p]) })
	for _, p := range longest[:min(len(longest), comparedPartitions)] {
		var all []int64
		rng := tidemill.Range{First: info.First[p], Next: info.Next[p]}
		for b, err := range source.ScanFirstRows(ctx, topic, p, rng, comparedRows, math.MaxInt) {
			if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
				break
			}
			if err != nil {
				return 0, 0, err
			}
			all = append(all, clock.Times(nil, b.Rows)...)
		}
		for i, later := range all[(len(all)+1)/2:] {
			if all[i] != feature.NoTime && later != feature.NoTime {
				pairs++
				falls += max(0, cmp.Compare(all[i], later))
			}
		}
	}
	return pairs, falls, nil
}
