package windowed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// mostKeys is how many keys a Spread knows of each kind. Where there are more it goes by a part of them, chosen by their hash.
const mostKeys = 1 << 18

// Spread finds keys whose rows lie in several partitions: a row remembers its own partition alone, and would miss the others.
type Spread struct {
	topic  string
	reader reader
	sets   []*spreadSet
	// Grown: the topic had fewer partitions once, so that keys have moved.
	Grown bool
}

type spreadSet struct {
	by       []string
	column   string // one that remembers by this key
	mask     uint64 // keys with one of these bits are passed over
	home     map[uint64]int
	repeated int64 // rows whose key was there before
	strays   int64 // in another partition than the first one
}

// Spread returns one that has seen nothing.
func (p *Plan) Spread(topic string) *Spread {
	s := &Spread{topic: topic}
	for i := range p.groups {
		g := &p.groups[i]
		if !slices.ContainsFunc(s.sets, func(x *spreadSet) bool { return slices.Equal(x.by, g.by) }) {
			s.sets = append(s.sets, &spreadSet{by: g.by, column: p.columns[g.columns[0]].name, home: map[uint64]int{}})
		}
	}
	return s
}

// See looks at rows of a partition. It refuses a topic in which more than one row in twenty lies elsewhere than its key's first
// one; fewer are strays, that a producer has put there.
func (s *Spread) See(partition int, batch arrow.RecordBatch) error {
	for _, x := range s.sets {
		keys, err := s.reader.keys(x.by, 0, batch)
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
				x.thin()
				continue
			}
			x.repeated++
			if home != partition {
				x.strays++
				example = i
			}
		}
		if example >= 0 && !s.Grown && 20*x.strays > x.repeated {
			return s.refuse(x, partition, batch, example)
		}
	}
	return nil
}

// thin halves what is known until there is room.
func (x *spreadSet) thin() {
	for len(x.home) > mostKeys {
		x.mask = x.mask<<1 | 1
		for k := range x.home {
			if k&x.mask != 0 {
				delete(x.home, k)
			}
		}
	}
}

func (s *Spread) refuse(x *spreadSet, partition int, batch arrow.RecordBatch, i int) error {
	if len(x.by) == 0 {
		return tidemill.Invalid("column %q remembers all rows, but topic %q has them in several partitions, and a row knows its own alone",
			"add by: [COLUMN], or produce the rows into a topic of one partition", x.column, s.topic)
	}
	var values []string
	for _, name := range x.by {
		col := batch.Column(batch.Schema().FieldIndices(name)[0])
		values = append(values, fmt.Sprintf("%s %s", name, rows.AppendJSONValue(nil, col, i)))
	}
	return tidemill.Invalid("column %q remembers by %s, but topic %q has rows of one key in several partitions (%s in %d, among others), and a row knows its own alone",
		fmt.Sprintf("produce the rows into a topic of their own with --key %[1]s, or deal them anew by a statement: INSERT INTO %[2]s WITH (key = '%[1]s') SELECT * FROM %[3]s",
			x.by[0], expr.Quote(s.topic+"_by_"+x.by[0]), expr.Quote(s.topic)),
		x.column, strings.Join(x.by, " and "), s.topic, strings.Join(values, ", "), partition)
}

// Strays returns about how many rows in a thousand lie in another partition than the first of their key.
func (s *Spread) Strays() (perMille int64) {
	for _, x := range s.sets {
		if x.strays > 0 {
			perMille = max(perMille, 1, 1000*x.strays/x.repeated)
		}
	}
	return perMille
}
