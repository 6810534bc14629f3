package autospec

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

const (
	// mostStrata is how many different labels rows are kept of apart, and perStratum how many of each.
	mostStrata, perStratum = 16, 400
	// mostKept is how many are kept of all together, where there are more labels.
	mostKept = 2000
)

// labelSample are some rows of a table with what their label is: the same number of each label, so that a rare one has its part.
type labelSample struct {
	columns map[string]*column
	prior   map[string]*column // the numbers of the row before, where it came in the same record
	before  []string           // the label of the row before
	random  *rand.Rand
	strata  map[string]*stratum // nil: there are too many labels
	all     stratum
	last    string
	rows    int
}

// stratum is where the rows of a label are kept, each with the same chance.
type stratum struct {
	seen int
	at   []int
}

func newLabelSample() *labelSample {
	return &labelSample{columns: map[string]*column{}, prior: map[string]*column{}, random: rand.New(rand.NewPCG(0x7469, 0x6465)), strata: map[string]*stratum{}}
}

// add keeps some rows of a record, whose label is column at, read as y.
func (w *labelSample) add(rec arrow.RecordBatch, at int, y *column) {
	for i, ok := range y.present {
		if !ok {
			continue
		}
		label := y.write(i)
		before := w.last
		w.last = label
		if w.strata != nil && w.strata[label] == nil {
			if len(w.strata) == mostStrata {
				w.strata = nil
			} else {
				w.strata[label] = &stratum{}
			}
		}
		if w.strata != nil {
			if to := w.strata[label].place(w.random, perStratum, w.rows); to >= 0 {
				w.put(to, rec, i, before)
			}
		}
		if to := w.all.place(w.random, mostKept, w.rows); to >= 0 {
			w.put(to, rec, i, before)
		}
	}
}

// place returns where the next row of the stratum is kept, next if that is a place of its own; -1: it is not.
func (s *stratum) place(r *rand.Rand, most, next int) int {
	s.seen++
	if len(s.at) < most {
		s.at = append(s.at, next)
		return next
	}
	if k := r.IntN(s.seen); k < most {
		return s.at[k]
	}
	return -1
}

// put keeps row i of a record in a place.
func (w *labelSample) put(to int, rec arrow.RecordBatch, i int, before string) {
	if to == w.rows {
		w.rows++
		w.before = append(w.before, "")
	}
	w.before[to] = before
	for k, f := range rec.Schema().Fields() {
		w.of(w.columns, f).keep(to, rec.Column(k), i)
		if kindOf(f.Type) == number {
			w.of(w.prior, f).keep(to, rec.Column(k), i-1)
		}
	}
}

// of returns a column of as many rows as are kept.
func (w *labelSample) of(all map[string]*column, f arrow.Field) *column {
	c := all[f.Name]
	if c == nil {
		c = &column{name: f.Name, kind: kindOf(f.Type), whole: arrow.IsInteger(f.Type.ID())}
		all[f.Name] = c
	}
	for c.len() < w.rows {
		c.add(0, "", false)
	}
	return c
}

// keep sets row to from row i of an array, if it has one.
func (c *column) keep(to int, a arrow.Array, i int) {
	if i < 0 {
		c.set(to, 0, "", false)
		return
	}
	x, s, present := c.at(a, i)
	c.set(to, x, s, present)
}

// chosen returns the places of the rows that a label of many values, or one of few, is judged by, with how many rows each stands for.
func (w *labelSample) chosen(few bool) (at []int, weights []float64) {
	take := func(s *stratum) {
		for _, i := range s.at {
			at, weights = append(at, i), append(weights, float64(s.seen)/float64(len(s.at)))
		}
	}
	if few && w.strata != nil {
		for _, label := range slices.Sorted(maps.Keys(w.strata)) {
			take(w.strata[label])
		}
		return at, weights
	}
	take(&w.all)
	return at, weights
}
