package mixture

import (
	"math/bits"
)

// The kinds of members, which are the component distributions of the mixture that predicts the next item. Popularity is counted with
// several half-lives, and has one kind for each.
const (
	repeatKind     = iota // gives all its probability to one item of the user's history
	listUnseenKind        // predicts items that are new to the user and often occur with one item of the user's history
	listSeenKind          // predicts items that the user has had before and that often occur with one item of the history
	uniformKind           // gives the same small probability to every item, known or not
	popularKind           // predicts popular items that are new to the user; the k-th half-life has the kind popularKind+k
	kinds          = popularKind + halfLives
)

const (
	// anyItem is the probability that the uniform distribution gives to each item.
	anyItem = 1.0 / (1 << 24)
	// listsRead is the number of a user's most recent distinct items whose lists of co-occurring items are used for a prediction.
	listsRead = 16
)

// These constants give the layout of the learned parameters that determine the mixture weights.
//
// The weight of a mixture component is proportional to the product of a bias and four multipliers, all of them learned. Each multiplier
// belongs to one of the properties below. The values of a property are divided into buckets, and each bucket has its own multiplier. For
// example, the model can learn that an item from a minute ago predicts better than an item from last month.
//
//	place   the position in the user's history of the item that the component is based on;
//	        a component that predicts co-occurring items counts only distinct items for this position
//	age     the time since that item's last event
//	length  the length of the history, and its share of repeated items
//	size    for a component that repeats an item, how often the item is in the history;
//	        for a component that predicts co-occurring items, the sum of their squared counts
//
// The popularity and uniform components are not based on an item. Their age is the time since the user's last event, and their place and
// size are 0. The weight of a repeatKind component is also multiplied by the number of the item's events in the history.
//
// Each kind of component has its own block of parameters, with the bias at offset 0. The first four constants are the offsets in a block at
// which the multipliers of each property begin.
const (
	placeFactors      = 1
	ageFactors        = placeFactors + 11
	lengthFactors     = ageFactors + 14
	sizeFactors       = lengthFactors + 11*repeatShares
	parametersPerKind = sizeFactors + sizeBuckets
	parameterCount    = kinds * parametersPerKind

	repeatShares = 9
	sizeBuckets  = 25
	noHistoryAge = 13
)

func log2(n int64) int { return bits.Len64(uint64(max(0, n))) }

// placeBucket returns the bucket of a position in a history. Positions 0 to 3 have a bucket each, and later ones share a bucket for each
// power of two.
func placeBucket(place int32) int {
	if place < 4 {
		return int(place)
	}
	return log2(int64(place)) + 1
}

// ageBucket returns the bucket for the time since an event. Each bucket spans a factor of four.
func ageBucket(seconds int64) int { return min(noHistoryAge-1, (log2(seconds)+1)/2) }

// lengthBucket returns the bucket for a history's number of events and the share of them that repeat an item.
func lengthBucket(events, distinct int) int {
	share := 0
	switch {
	case events < 2:
		share = repeatShares - 1
	case events > distinct:
		share = 1 + 6*(events-distinct)/events
	}
	return log2(int64(events))*repeatShares + share
}

// A mixtureMember is one component of the mixture that predicts the next item: a distribution over items, with a weight. It gives each item
// a probability in proportion to a count, such as the item's popularity or its co-occurrence with an item of the user's history.
type mixtureMember struct {
	kind int
	// seenItemIndex is the index in example.seenItems of the history item that this component is based on: it predicts either that item
	// again, or the items that co-occur with it. The popularity and uniform components do not use it.
	seenItemIndex       int
	weight              float64  // mixture weight; those of all components add up to 1
	totalCount          float64  // sum of this component's counts; an item's probability is its count divided by this sum
	targetItemCount     float64  // this component's count for the item that came next
	weightFactorIndexes [5]int16 // indexes in state.mixtureWeightFactors of the weight's five learned multipliers
}

// share returns the component's weight times the probability that it gives to the item that came next.
func (c *mixtureMember) share() float64 { return c.weight * min(1, c.targetItemCount/c.totalCount) }

// A mixture is the predicted distribution of the next item for one example, as a weighted sum of simpler distributions. After build,
// the weights of its members add up to 1. One value is reused for all examples.
type mixture struct {
	members        []mixtureMember
	seenItemIDs    idSet           // the items of the history, numbered as in example.seenItems
	neighbourLists []neighbourList // the co-occurrence counts of each of the user's most recent distinct items, at most listsRead
}

// exampleTableRows locates the table rows that one example needs among those that were read for its batch.
type exampleTableRows struct {
	batchItemCounts []popularityCounts // the popularity counts of each distinct item of the batch
	// indexesInBatchItemCounts has one index for each distinct item of the history. The index of the target item, if there is one, comes
	// last.
	indexesInBatchItemCounts []int32
	cooccurrenceTableRows    []float32 // the batch's rows from the table of co-occurrence counts, one after another
	cooccurrenceRowIndexes   []int32   // the row number in cooccurrenceTableRows of each of the user's most recent distinct items
}

// markSeen empties the mixture, and records the items of an example's history.
func (x *mixture) markSeen(e *example) {
	x.members, x.neighbourLists = x.members[:0], x.neighbourLists[:0]
	x.seenItemIDs.reset(len(e.seenItems))
	for i := range e.seenItems {
		x.seenItemIDs.add(e.seenItems[i].id)
	}
}

// build computes the mixture's component distributions and their weights from an example's history.
func (x *mixture) build(s *state, totals *popularityCounts, e *example, rows *exampleTableRows) {
	x.markSeen(e)
	length, gap, sum := lengthBucket(e.historyLen, len(e.seenItems)), noHistoryAge, 0.0
	if len(e.seenItems) > 0 {
		gap = ageBucket(e.seenItems[0].ageSeconds)
	}
	add := func(c mixtureMember, place, age, size int) {
		for k, offset := range [...]int{0, placeFactors + place, ageFactors + age, lengthFactors + length, sizeFactors + min(size, sizeBuckets-1)} {
			c.weightFactorIndexes[k] = int16(c.kind*parametersPerKind + offset)
			c.weight *= float64(s.mixtureWeightFactors[c.weightFactorIndexes[k]])
		}
		sum += c.weight
		x.members = append(x.members, c)
	}

	unseen := *totals
	for d := range e.seenItems {
		item := &e.seenItems[d]
		repeat := mixtureMember{kind: repeatKind, seenItemIndex: d, weight: float64(item.eventCount), totalCount: 1}
		if item.id == e.targetItemID {
			repeat.targetItemCount = 1
		}
		age := ageBucket(item.ageSeconds)
		add(repeat, placeBucket(item.positionInHistory), age, placeBucket(item.eventCount-1))
		for k, count := range &rows.batchItemCounts[rows.indexesInBatchItemCounts[d]] {
			unseen[k] -= count
		}
		if d >= listsRead {
			continue
		}
		l := listOf(rows.cooccurrenceTableRows[int(rows.cooccurrenceRowIndexes[d])*listRowLen:], s.trainedRows)
		x.neighbourLists = append(x.neighbourLists, l)
		for _, c := range x.listMembers(l, d, e.targetItemID) {
			if c.totalCount > 0 {
				add(c, placeBucket(int32(d)), age, log2(int64(2*c.totalCount)))
			}
		}
	}

	var own popularityCounts
	if e.targetItemID != 0 && x.seenItemIDs.find(e.targetItemID) < 0 {
		own = rows.batchItemCounts[rows.indexesInBatchItemCounts[len(e.seenItems)]]
	}
	for k, mass := range unseen {
		// mass is the total popularity count of the items that are not in the history. If it is a tiny part of the total, it may be only
		// rounding error, so this half-life gets no component.
		if mass > 1e-4*totals[k] {
			add(mixtureMember{kind: popularKind + k, weight: 1, totalCount: mass, targetItemCount: own[k]}, 0, gap, 0)
		}
	}
	add(mixtureMember{kind: uniformKind, weight: 1, totalCount: 1, targetItemCount: anyItem}, 0, gap, 0)
	for i := range x.members {
		x.members[i].weight /= sum
	}
}

// listMembers returns the two mixture components made from l, the co-occurrence counts of the history's d-th distinct item. The first
// component covers the items of l that are new to the user. The second covers the items of l that are in the user's history. Both use the
// squares of the counts. item is the id of the item that came next. The caller sets the learned weights.
func (x *mixture) listMembers(l neighbourList, d int, item uint64) [2]mixtureMember {
	both := [2]mixtureMember{{kind: listUnseenKind, seenItemIndex: d, weight: 1}, {kind: listSeenKind, seenItemIndex: d, weight: 1}}
	for ; len(l) >= entryLen; l = l[entryLen:] {
		id, count := l.entry(0)
		if id == 0 {
			break
		}
		c := &both[x.seenItemIDs.count(id)&1]
		c.totalCount += count * count
		if id == item {
			c.targetItemCount = count * count
		}
	}
	return both
}

// listKind returns the kind of component that covers a co-occurring item, which depends on whether the item is in the user's history.
func (x *mixture) listKind(id uint64) int { return listUnseenKind + x.seenItemIDs.count(id) }

// probability returns the probability that the mixture gives to the item that came next.
func (x *mixture) probability() (p float64) {
	for i := range x.members {
		p += x.members[i].share()
	}
	return p
}

// baselineWeights holds the fixed mixture weights of the baseline, which predicts items by their popularity alone. There is one for each
// half-life with which popularity is counted, the shortest first.
var baselineWeights = popularityCounts{0.05, 0.15, 0.3, 0.25, 0.25}

// baselineUniform is the weight of the uniform distribution in the baseline.
const baselineUniform = 0.02

// A popularityScorer computes the part of an item's probability that is due to its popularity, as a linear function of the item's decayed
// event counts.
type popularityScorer struct {
	probabilityPerCount popularityCounts // for each half-life, the probability that a count of 1 adds
	uniformProbability  float64          // the probability that every item gets
}

func baselinePopularity(totals *popularityCounts) popularityScorer {
	p := popularityScorer{uniformProbability: baselineUniform * anyItem}
	for k, total := range totals {
		p.probabilityPerCount[k] = (1 - baselineUniform) * baselineWeights[k] / max(1, total)
	}
	return p
}

// of returns the probability of an item with the given counts.
func (p *popularityScorer) of(c *popularityCounts) float64 {
	sum := p.uniformProbability
	for k, count := range c {
		sum += p.probabilityPerCount[k] * count
	}
	return sum
}
