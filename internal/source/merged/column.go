package merged

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/source"
)

// InTimeOrder reports whether a job reads its topic as one log.
func InTimeOrder(s *tidemill.Spec) bool {
	return s.Rules >= tidemill.RulesLanes && s.Train.Order != tidemill.OrderOff
}

const (
	// orderSampleRows is the number of rows in which Column compares times, and leastPairs the comparisons that decide.
	orderSampleRows = 8192
	leastPairs      = 20
)

// Column returns the column by whose times a job merges its topic, or "". That is time.column, or else the first column
// that was inferred to be a time, as long as its times rise within the partitions. Merging by any other column would group the rows by partition.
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
		pairs, falls, err := fallingTimes(ctx, s, name, topic, info)
		if err != nil {
			return "", err
		}
		if named := name == s.Time.Column; pairs < leastPairs && named || pairs >= leastPairs && 4*falls <= pairs {
			return name, nil
		}
	}
	return "", nil
}

// fallingTimes compares the times of distant rows in a sample of each partition, and counts the pairs in which the later row is older.
func fallingTimes(ctx context.Context, s *tidemill.Spec, column string, topic source.Topic, info source.Info) (pairs, falls int, err error) {
	by := *s
	if by.Time.Column = column; !feature.Extend(&by, info.Schema).HasField(column) {
		return 0, 0, nil // the check of the spec reports it
	}
	clock, times := feature.NewClock(&by, info.Schema), make([][]int64, info.Partitions)
	err = source.Sample(ctx, topic, info, orderSampleRows, func(p int, rec arrow.RecordBatch) {
		times[p] = append(times[p], clock.Times(nil, rec)...)
	})
	for _, all := range times {
		for i, later := range all[(len(all)+1)/2:] {
			if all[i] != feature.NoTime && later != feature.NoTime {
				pairs++
				falls += max(0, cmp.Compare(all[i], later))
			}
		}
	}
	return pairs, falls, err
}
