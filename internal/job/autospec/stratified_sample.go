package autospec

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

const (
	// Up to maxStrata label values are sampled separately, with perStratum rows each.
	maxStrata, perStratum = 16, 400
	// maxKept is the size of the unstratified sample, which is used if there are more label values.
	maxKept = 2000
)

// labelSample is a sample of labelled rows. It keeps the same number of rows for each label value, so that rare labels
// are represented.
type labelSample struct {
	columns map[string]*column
	prior   map[string]*column // numeric columns of each kept row's predecessor, if that was in the same record batch
	before  []string           // label of each kept row's predecessor
	random  *rand.Rand
	strata  map[string]*labelValueReservoir // one reservoir per label value; nil if there are too many values
	all     labelValueReservoir
	last    string
	rows    int
}

// labelValueReservoir is a reservoir sample of the rows with one label value. Every such row has the same chance of being kept.
type labelValueReservoir struct {
	seen int
	at   []int
}

func newLabelSample() *labelSample {
	return &labelSample{columns: map[string]*column{}, prior: map[string]*column{}, random: rand.New(rand.NewPCG(0x7469, 0x6465)), strata: map[string]*labelValueReservoir{}}
}

// add samples rows from rec. The argument at is the index of the label column, and y holds that column's values.
func (w *labelSample) add(rec arrow.RecordBatch, at int, y *column) {
	for i, ok := range y.present {
		if !ok {
			continue
		}
		label := y.formatValue(i)
		before := w.last
		w.last = label
		if w.strata != nil && w.strata[label] == nil {
			if len(w.strata) == maxStrata {
				w.strata = nil
			} else {
				w.strata[label] = &labelValueReservoir{}
			}
		}
		if w.strata != nil {
			if to := w.strata[label].chooseSlotForNextRow(w.random, perStratum, w.rows); to >= 0 {
				w.storeRowInSlot(to, rec, i, before)
			}
		}
		if to := w.all.chooseSlotForNextRow(w.random, maxKept, w.rows); to >= 0 {
			w.storeRowInSlot(to, rec, i, before)
		}
	}
}

// chooseSlotForNextRow returns the slot in which to keep the stratum's next row, or -1 if the row is not sampled. While the stratum is
// not full, it returns the unused slot that the caller passes as next.
func (s *labelValueReservoir) chooseSlotForNextRow(r *rand.Rand, most, next int) int {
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

// storeRowInSlot stores row i of rec in the given slot of the sample.
func (w *labelSample) storeRowInSlot(to int, rec arrow.RecordBatch, i int, before string) {
	if to == w.rows {
		w.rows++
		w.before = append(w.before, "")
	}
	w.before[to] = before
	for k := range int(rec.NumCols()) {
		f := rec.Schema().Field(k)
		w.getOrCreateColumn(w.columns, f).copyValue(to, rec.Column(k), i)
		if columnKindOfArrowType(f.Type) == number {
			w.getOrCreateColumn(w.prior, f).copyValue(to, rec.Column(k), i-1)
		}
	}
}

// getOrCreateColumn looks up the column for field f in the given map. It creates the column if needed, and pads it to the
// number of kept rows.
func (w *labelSample) getOrCreateColumn(all map[string]*column, f arrow.Field) *column {
	c := all[f.Name]
	if c == nil {
		c = &column{name: f.Name, kind: columnKindOfArrowType(f.Type), whole: arrow.IsInteger(f.Type.ID())}
		all[f.Name] = c
	}
	for c.len() < w.rows {
		c.add(0, "", false)
	}
	return c
}

// copyValue copies element i of an array to the given row of the column. A negative i stores a missing value.
func (c *column) copyValue(to int, a arrow.Array, i int) {
	if i < 0 {
		c.set(to, 0, "", false)
		return
	}
	x, s, present := c.arrayValueAt(a, i)
	c.set(to, x, s, present)
}

// leakCheckRows returns the slots of the rows for the leak check, and the number of original rows that each represents. It
// prefers the stratified sample if the argument few is true, which means that the label has classes.
func (w *labelSample) leakCheckRows(few bool) (at []int, weights []float64) {
	take := func(s *labelValueReservoir) {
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
