package mixture

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// # A mixture of counts
//
// P(item) = Σ weight · member(item). Each member is a distribution, and the weights add up to 1. Seen means in the user's history.
//
//	members                                       distribution
//	one for each distinct seen item               that item
//	two for each of the newest 16 distinct items  the squared counts in that item's list: one member over the unseen items, one over the
//	                                              seen
//	five of popularity                            counts with half-lives of 2⁸, 2¹¹, 2¹⁴, 2¹⁷ and 2²⁰ rows, over the unseen items
//	one uniform                                   2⁻²⁴ for every item, known or not
//
// The weights are a softmax. A member's logit is the sum of five parameters of its kind: a bias, and one each for its place in the history,
// its item's age, the history's length with its share of repeats, and its size. A repeat's weight is also multiplied by its occurrences.
// Adagrad learns the parameters, so the model moves to whichever members suit the log.
//
// An item's list has 64 entries of item and count. An event is paired, in both directions, with the newest 8 other distinct items of its
// history. The d-th pair counts 1/√d, and a fifth of that if it is over an hour apart. Adding w fades the list by 1 − w/2,000. A new entry
// replaces the smallest beyond the 8 most recently counted, so that it has time to grow.
//
// The longest half-life is for large catalogues. On a generated stream of a million items with Zipf's law, it raises the share of events
// whose item is known from 76 to 90 %, against a longest one of 2¹⁷ rows.
//
// A row is scored without the events of its own time. If it has any, the weights also learn from the row with them, and its pairs are
// counted with them. Without that second example, requests that complete a basket had half the NDCG.
//
// A batch of up to 64 rows is scored, and then counted row by row. The job has one lane, so the worker pushes the new rows.
//
// Rejected:
//   - Embeddings with sampled negatives. They gained 12 % of NDCG on one log and lost about 10 % on two. They also need an index beyond
//     about 10⁵ items.
//   - Space-Saving eviction in lists. It lost a fifth of NDCG on two logs.

// These constants define which items co-occur. An event's item is paired with each of the last pairedItems other items in the user's
// history. A pair counts only farWeight times as much if its events are more than nearSeconds apart.
const (
	pairedItems = 8
	nearSeconds = 3600
	farWeight   = 0.2
)

// trainingBuffers holds the sums that Step collects over one batch, and reuses for the next.
type trainingBuffers struct {
	gradient            [parameterCount]float64
	stateUpdate         update
	itemCountIncrements []popularityCounts // popularity that the batch adds to each of its distinct items, decayed to the batch's end
}

// Step implements engine.Stepper. It scores all examples first, and then adds their events to the popularity and co-occurrence counts.
func (s *Stepper) Step(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.beginBatch(in, look, p)
	if s.err != nil {
		return &s.result
	}
	c := &s.trainingBuffers
	clear(c.gradient[:])
	for i := range in.N {
		s.addGradient(s.score(i))
	}
	for i := in.N; i < len(s.batch.examples); i++ {
		s.buildMixture(i)
		s.addGradient(s.currentExampleMixture.probability())
	}
	for i, g := range c.gradient {
		c.stateUpdate.gradient[i] = float32(g)
	}

	s.result.RowGrads = engine.Sized(s.result.RowGrads, tableCount)
	for t := range s.result.RowGrads {
		s.result.RowGrads[t] = append(s.result.RowGrads[t][:0], p.Rows[t]...)
		engine.SetTickOfUnadmittedRows(s.result.RowGrads[t], s.rowLen(t), s.state.trainedRows/rowsPerTick)
	}
	s.countItems()
	for i := range in.N {
		s.countPairs(s.batch.examples[i].indexOfCopyWithBasket)
	}
	c.stateUpdate.oldestEventMillis = engine.NoTime
	for _, ms := range s.batchInputs.Times {
		c.stateUpdate.oldestEventMillis = earlier(c.stateUpdate.oldestEventMillis, ms)
	}
	s.result.Delta = c.stateUpdate.appendEncoded(s.result.Delta[:0])
	return &s.result
}

// addGradient adds the gradient of the current example's log-probability to s.trainingBuffers.gradient. The argument is the probability
// that s.currentExampleMixture gives to the example's target item.
func (s *Stepper) addGradient(probability float64) {
	for k := 0; probability > 0 && k < len(s.currentExampleMixture.members); k++ {
		member := &s.currentExampleMixture.members[k]
		gradient := member.share()/probability - member.weight
		for _, at := range member.weightFactorIndexes {
			s.trainingBuffers.gradient[at] += gradient
		}
	}
}

// rowLen returns the length of a table's rows.
func (s *Stepper) rowLen(table int) int {
	return [tableCount]int{itemRowLen, listRowLen, s.model.nameTableRowLen}[table]
}

// newRow returns the buffer for the new value of an item's row in a table. The item is the k-th distinct item of example i's history. If k
// is -1, the item is the example's target.
func (s *Stepper) newRow(i, table, k int) []float32 {
	indexes, dim := s.rowIndexes(i, table), s.rowLen(table)
	if k < 0 {
		k = len(indexes) - 1
	}
	return s.result.RowGrads[table][int(indexes[k])*dim:][:dim]
}

// countItems adds the batch's events to the counts of their items, and writes the rows of new items.
func (s *Stepper) countItems() {
	c, examples := &s.trainingBuffers, s.batch.examples[:s.itemIDsToFetch.N]
	n := int64(len(examples))
	c.stateUpdate.rowCount, c.stateUpdate.countedItems = n, c.stateUpdate.countedItems[:0]
	c.itemCountIncrements = engine.Sized(c.itemCountIncrements, len(s.batchItemCounts))
	clear(c.itemCountIncrements)
	for i := range examples {
		for k := 0; examples[i].targetItemID != 0 && k < halfLives; k++ {
			c.itemCountIncrements[s.rowIndexes(i, itemTable)[len(examples[i].seenItems)]][k] += fade(k, n-1-int64(i))
		}
	}

	for i := range examples {
		e := &examples[i]
		if e.targetItemID == 0 {
			continue
		}
		at := s.rowIndexes(i, itemTable)[len(e.seenItems)]
		row, sum := s.newRow(i, itemTable, -1), c.itemCountIncrements[at]
		// Skip the item if an earlier example has already updated its row, or if it has no row because the table is full.
		if sum == (popularityCounts{}) || row[engine.FadingHead] < 0 {
			continue
		}
		c.itemCountIncrements[at] = popularityCounts{}
		counted := countedItem{ID: e.targetItemID, OldExpiryTick: -1}
		if isPresent(row, s.state.trainedRows) {
			counted.OldExpiryTick = lastTick(row)
		}
		for k := range sum {
			sum[k] += s.batchItemCounts[at][k] * fade(k, n)
		}
		writeCounts(row, &sum, s.state.trainedRows+n)
		counted.NewExpiryTick = lastTick(row)
		copy(counted.CountByHalfLife[:], row[headLen+1:])
		c.stateUpdate.countedItems = append(c.stateUpdate.countedItems, counted)

		list, name := s.newRow(i, listTable, -1), s.newRow(i, nameTable, -1)
		if !isPresent(list, s.state.trainedRows) {
			clear(list)
		}
		writeName(name, s.itemName(i))
		copy(list, row[:headLen])
		copy(name, row[:headLen])
	}
}

// itemName returns the name of the item that came next in example i, truncated to fit a row of the table of names. Only a numeric id can be
// too long, if its column has changed to a wider type.
func (s *Stepper) itemName(i int) []byte {
	name := s.batch.itemColumn.name(i)
	return name[:min(len(name), 3*(s.model.nameTableRowLen-headLen-1))]
}

// countPairs counts the co-occurrences of example i. It pairs the target item with each of the newest pairedItems other items in the
// history, and adds each item of a pair to the other item's neighbour list.
func (s *Stepper) countPairs(i int) {
	e, pairs := &s.batch.examples[i], 0
	for d := 0; e.targetItemID != 0 && d < len(e.seenItems) && pairs < pairedItems; d++ {
		other := &e.seenItems[d]
		if other.id == e.targetItemID {
			continue
		}
		pairs++
		count := 1 / math.Sqrt(float64(pairs))
		if other.ageSeconds > nearSeconds {
			count *= farWeight
		}
		own, its := listOf(s.newRow(i, listTable, -1), s.state.trainedRows), listOf(s.newRow(i, listTable, d), s.state.trainedRows)
		if own != nil && its != nil {
			its.add(e.targetItemID, float32(count))
			own.add(other.id, float32(count))
		}
	}
}
