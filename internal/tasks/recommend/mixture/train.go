package mixture

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// An event is paired with the newest pairedItems other distinct items of its history. A pair counts less if it is over
// nearSeconds apart.
const (
	pairedItems = 8
	nearSeconds = 3600
	farWeight   = 0.2
)

// counter holds the buffers of Step.
type counter struct {
	gradient [parameters]float64
	update   update
	added    []counts // what the batch adds to each pulled row of items, as of its end
}

// Step implements engine.Stepper. It scores all examples, and then counts them.
func (s *Stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.beginBatch(in, look, p)
	if s.err != nil {
		return &s.result
	}
	c := &s.counter
	clear(c.gradient[:])
	for i := range in.N {
		s.addGradient(s.score(i))
	}
	for i := in.N; i < len(s.batch.examples); i++ {
		s.buildMixture(i)
		s.addGradient(s.mixture.probability())
	}
	for i, g := range c.gradient {
		c.update.gradient[i] = float32(g)
	}

	s.result.RowGrads = engine.Sized(s.result.RowGrads, tableCount)
	for t := range s.result.RowGrads {
		s.result.RowGrads[t] = append(s.result.RowGrads[t][:0], p.Rows[t]...)
		engine.SetTickOfUnadmittedRows(s.result.RowGrads[t], s.rowLen(t), s.state.rows/rowsPerTick)
	}
	s.countItems()
	for i := range in.N {
		s.countPairs(s.batch.examples[i].whole)
	}
	c.update.oldestTime = engine.NoTime
	if s.m.nextVisits {
		for _, ms := range s.source.Times {
			c.update.oldestTime = earlier(c.update.oldestTime, ms)
		}
	}
	s.result.Delta = c.update.appendEncoded(s.result.Delta[:0])
	return &s.result
}

// addGradient adds the gradient of the current mixture, which gives its item the given probability.
func (s *Stepper) addGradient(probability float64) {
	for k := 0; probability > 0 && k < len(s.mixture.members); k++ {
		member := &s.mixture.members[k]
		for _, at := range member.factors {
			s.counter.gradient[at] += member.share()/probability - member.weight
		}
	}
}

// rowLen returns the length of a table's rows.
func (s *Stepper) rowLen(table int) int {
	return [tableCount]int{itemRowLen, listRowLen, s.m.nameLen}[table]
}

// newRow returns the new value of the k-th row that example i has in a table. -1 is the row of its own item.
func (s *Stepper) newRow(i, table, k int) []float32 {
	indexes, dim := s.rowIndexes(i, table), s.rowLen(table)
	if k < 0 {
		k = len(indexes) - 1
	}
	return s.result.RowGrads[table][int(indexes[k])*dim:][:dim]
}

// countItems adds the batch's events to the counts of their items, and writes the rows of new items.
func (s *Stepper) countItems() {
	c, examples := &s.counter, s.batch.examples[:s.derived.N]
	n := int64(len(examples))
	c.update.rows, c.update.items = n, c.update.items[:0]
	c.added = engine.Sized(c.added, len(s.counts))
	clear(c.added)
	for i := range examples {
		for k := 0; examples[i].item != 0 && k < halfLives; k++ {
			c.added[s.rowIndexes(i, itemTable)[len(examples[i].seen)]][k] += fade(k, n-1-int64(i))
		}
	}

	for i := range examples {
		e := &examples[i]
		if e.item == 0 {
			continue
		}
		at := s.rowIndexes(i, itemTable)[len(e.seen)]
		row, sum := s.newRow(i, itemTable, -1), c.added[at]
		if sum == (counts{}) || row[engine.FadingHead] < 0 { // the item has been written, or its table is full
			continue
		}
		c.added[at] = counts{}
		counted := countedItem{ID: e.item, Was: -1}
		if isPresent(row, s.state.rows) {
			counted.Was = lastTick(row)
		}
		for k := range sum {
			sum[k] += s.counts[at][k] * fade(k, n)
		}
		writeCounts(row, &sum, s.state.rows+n)
		counted.Is = lastTick(row)
		copy(counted.Counts[:], row[headLen+1:])
		c.update.items = append(c.update.items, counted)

		list, name := s.newRow(i, listTable, -1), s.newRow(i, nameTable, -1)
		if !isPresent(list, s.state.rows) {
			clear(list)
		}
		writeName(name, s.itemName(i))
		copy(list, row[:headLen])
		copy(name, row[:headLen])
	}
}

// itemName returns the name of the item of example i. Only a number in a column that has widened can be too long, and is cut.
func (s *Stepper) itemName(i int) []byte {
	name := s.batch.items.name(i)
	return name[:min(len(name), 3*(s.m.nameLen-headLen-1))]
}

// countPairs adds the item of example i to the lists of its history's newest items, and those to its own list.
func (s *Stepper) countPairs(i int) {
	e, pairs := &s.batch.examples[i], 0
	for d := 0; e.item != 0 && d < len(e.seen) && pairs < pairedItems; d++ {
		other := &e.seen[d]
		if other.id == e.item {
			continue
		}
		pairs++
		count := 1 / math.Sqrt(float64(pairs))
		if other.age > nearSeconds {
			count *= farWeight
		}
		own, its := listOf(s.newRow(i, listTable, -1), s.state.rows), listOf(s.newRow(i, listTable, d), s.state.rows)
		if own != nil && its != nil {
			its.add(e.item, float32(count))
			own.add(other.id, float32(count))
		}
	}
}
