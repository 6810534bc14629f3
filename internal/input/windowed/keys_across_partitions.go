package windowed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// maxKeys is the number of key values that a Spread tracks per set of key columns. If there are more, it tracks a
// sample chosen by hash.
const maxKeys = 1 << 18

// Spread detects keys whose rows are spread over several partitions. Aggregates are computed per partition, so they
// would miss the rows in the others.
type Spread struct {
	topic  string
	reader inputReader
	sets   []*groupKeyPartitionTracker
	// Grown indicates that partitions were added to the topic, so that keys have moved.
	Grown bool
}

type groupKeyPartitionTracker struct {
	*aggregateGroup
	column   string // name of an aggregate that uses this key, for error messages
	mask     uint64 // sampling mask: a key is not tracked if its hash has any of these bits set
	home     map[uint64]int
	repeated int64 // number of rows whose key was seen before
	strays   int64 // number of rows in a different partition than their key's first row
}

// Spread returns a Spread that has seen no rows.
func (p *Plan) Spread(topic string) *Spread {
	s := &Spread{topic: topic, reader: inputReader{emptyIsText: p.spec.Former.EmptyIsText}}
	for i := range p.groups {
		g, column := &p.groups[i], p.columns[0].name
		if len(g.columns) > 0 {
			column = p.columns[g.columns[0]].name
		}
		if !slices.ContainsFunc(s.sets, func(x *groupKeyPartitionTracker) bool { return slices.Equal(x.by, g.by) }) {
			s.sets = append(s.sets, &groupKeyPartitionTracker{aggregateGroup: g, column: column, home: map[uint64]int{}})
		}
	}
	return s
}

// See records which keys occur in a batch of a partition. It returns an error if more than 5 % of the rows with a known
// key are in a different partition than the key's first row. A smaller share is tolerated as a producer's stray rows.
func (s *Spread) See(partition int, batch arrow.RecordBatch) error {
	for _, x := range s.sets {
		keys, err := s.reader.hashKeys(x.aggregateGroup, 0, batch)
		if err != nil {
			return err
		}
		example := -1
		for i, k := range keys {
			if k&x.mask != 0 {
				continue
			}
			home, known := x.home[k]
			if !known {
				x.home[k] = partition
				x.downsampleKeys()
				continue
			}
			x.repeated++
			if home != partition {
				x.strays++
				example = i
			}
		}
		if example >= 0 && !s.Grown && 20*x.strays > x.repeated {
			return s.keySpansPartitionsError(x, partition, batch, example)
		}
	}
	return nil
}

// downsampleKeys repeatedly discards about half of the tracked keys, until at most maxKeys remain.
func (x *groupKeyPartitionTracker) downsampleKeys() {
	for len(x.home) > maxKeys {
		x.mask = x.mask<<1 | 1
		for k := range x.home {
			if k&x.mask != 0 {
				delete(x.home, k)
			}
		}
	}
}

func (s *Spread) keySpansPartitionsError(x *groupKeyPartitionTracker, partition int, batch arrow.RecordBatch, i int) error {
	if len(x.by) == 0 {
		return tidemill.Invalid("column %q aggregates all rows, but topic %q has several partitions, and aggregates are computed per partition",
			"add by: [COLUMN], or produce the rows into a topic with one partition", x.column, s.topic)
	}
	key := x.by[0]
	if x.computed != nil {
		at := slices.Index(x.computed, nil)
		if at < 0 {
			return tidemill.Invalid("column %q aggregates by a computed key, but topic %q has several partitions, and aggregates are computed per partition",
				"add a column of the topic to the key, or produce the rows into a topic with one partition", x.column, s.topic)
		}
		key = x.by[at]
	}
	return tidemill.Invalid("column %q aggregates by %s, but topic %q has rows of one key in several partitions (%s in %d, among others), and aggregates are computed per partition",
		fmt.Sprintf("produce the rows into a topic of their own with --key %[1]s, or repartition them with a statement: INSERT INTO %[2]s WITH (key = '%[1]s') SELECT * FROM %[3]s",
			key, expr.QuoteIdentifier(s.topic+"_by_"+key), expr.QuoteIdentifier(s.topic)),
		x.column, strings.Join(x.by, " and "), s.topic, s.reader.describeKey(x.aggregateGroup, batch, i), partition)
}

// Strays estimates how many rows per thousand are in a different partition than their key's first row.
func (s *Spread) Strays() (perMille int64) {
	for _, x := range s.sets {
		if x.strays > 0 {
			perMille = max(perMille, 1, 1000*x.strays/x.repeated)
		}
	}
	return perMille
}
