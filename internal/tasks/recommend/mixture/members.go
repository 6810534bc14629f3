package mixture

import (
	"math/bits"
)

// The kinds of members. Popularity has one kind for each half-life.
const (
	repeatKind     = iota // one item of the history
	listUnseenKind        // the squared counts in an item's list, over the items that are not in the history
	listSeenKind          // the same, over those that are
	uniformKind           // anyItem for every item, known or not
	popularKind           // the counts of a half-life, over the items that are not in the history
	kinds          = popularKind + halfLives
)

const (
	anyItem = 1.0 / (1 << 24)
	// listsRead is the number of the newest distinct items of a history whose lists are members.
	listsRead = 16
)

// A member's weight is proportional to the product of five factors of its kind: a bias, and one for each of four buckets. These
// are the offsets of the factors.
const (
	placeFactors      = 1                 // by the place of the member's item in the history
	ageFactors        = placeFactors + 11 // by the age of that item, or else of the newest event
	lengthFactors     = ageFactors + 14   // by the history's length and its share of repeats
	sizeFactors       = lengthFactors + 11*repeatShares
	parametersPerKind = sizeFactors + sizeBuckets // by the item's events in the history, or by the mass of its list
	parameters        = kinds * parametersPerKind

	repeatShares = 9
	sizeBuckets  = 25
	noHistoryAge = 13
)

func log2(n int64) int { return bits.Len64(uint64(max(0, n))) }

// placeBucket returns 0, 1, 2, 3, and then one bucket for each power of two.
func placeBucket(place int32) int {
	if place < 4 {
		return int(place)
	}
	return log2(int64(place)) + 1
}

// ageBucket returns one bucket for each power of four seconds.
func ageBucket(seconds int64) int { return min(noHistoryAge-1, (log2(seconds)+1)/2) }

// lengthBucket combines the length of a history with its share of repeats.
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

// A member is one distribution of an example's mixture.
type member struct {
	kind    int
	seen    int     // for a repeat or a list, the index of its item in example.seen
	weight  float64 // the weights of all members add up to 1
	mass    float64 // the sum by which its counts are divided
	own     float64 // its count of the example's item
	factors [5]int16
}

// share returns what the member adds to the probability of the example's item.
func (c *member) share() float64 { return c.weight * min(1, c.own/c.mass) }

// A mixture holds the members of one example.
type mixture struct {
	members []member
	seen    idSet  // numbered as in example.seen
	lists   []list // of the first listsRead items of example.seen
}

// exampleRows holds the rows of the tables that an example reads.
type exampleRows struct {
	counts []counts // of each distinct item of the batch
	items  []int32  // index in counts of each seen item, and then of the example's item if it has one
	lists  []float32
	listAt []int32 // index among the rows in lists of the first listsRead seen items
}

// markSeen starts the mixture of an example.
func (x *mixture) markSeen(e *example) {
	x.members, x.lists = x.members[:0], x.lists[:0]
	x.seen.reset(len(e.seen))
	for i := range e.seen {
		x.seen.add(e.seen[i].id)
	}
}

// build computes the members of an example.
func (x *mixture) build(s *state, totals *counts, e *example, rows *exampleRows) {
	x.markSeen(e)
	length, gap, sum := lengthBucket(e.events, len(e.seen)), noHistoryAge, 0.0
	if len(e.seen) > 0 {
		gap = ageBucket(e.seen[0].age)
	}
	add := func(c member, place, age, size int) {
		for k, offset := range [...]int{0, placeFactors + place, ageFactors + age, lengthFactors + length, sizeFactors + min(size, sizeBuckets-1)} {
			c.factors[k] = int16(c.kind*parametersPerKind + offset)
			c.weight *= float64(s.factors[c.factors[k]])
		}
		sum += c.weight
		x.members = append(x.members, c)
	}

	unseen := *totals
	for d := range e.seen {
		item := &e.seen[d]
		repeat := member{kind: repeatKind, seen: d, weight: float64(item.events), mass: 1}
		if item.id == e.item {
			repeat.own = 1
		}
		age := ageBucket(item.age)
		add(repeat, placeBucket(item.place), age, placeBucket(item.events-1))
		for k, count := range &rows.counts[rows.items[d]] {
			unseen[k] -= count
		}
		if d >= listsRead {
			continue
		}
		l := listOf(rows.lists[int(rows.listAt[d])*listRowLen:], s.rows)
		x.lists = append(x.lists, l)
		for _, c := range x.listMembers(l, d, e.item) {
			if c.mass > 0 {
				add(c, placeBucket(int32(d)), age, log2(int64(2*c.mass)))
			}
		}
	}

	var own counts
	if e.item != 0 && x.seen.find(e.item) < 0 {
		own = rows.counts[rows.items[len(e.seen)]]
	}
	for k, mass := range unseen {
		if mass > 1e-4*totals[k] { // a smaller rest may be a rounding error
			add(member{kind: popularKind + k, weight: 1, mass: mass, own: own[k]}, 0, gap, 0)
		}
	}
	add(member{kind: uniformKind, weight: 1, mass: 1, own: anyItem}, 0, gap, 0)
	for i := range x.members {
		x.members[i].weight /= sum
	}
}

// listMembers returns the two members for the list of the d-th seen item, without their factors.
func (x *mixture) listMembers(l list, d int, item uint64) [2]member {
	both := [2]member{{kind: listUnseenKind, seen: d, weight: 1}, {kind: listSeenKind, seen: d, weight: 1}}
	for k := 0; ; k++ {
		id, count := l.entry(k)
		if id == 0 {
			return both
		}
		c := &both[x.listKind(id)-listUnseenKind]
		c.mass += count * count
		if id == item {
			c.own = count * count
		}
	}
}

// listKind returns the kind of the list members that cover an item.
func (x *mixture) listKind(id uint64) int {
	if x.seen.find(id) >= 0 {
		return listSeenKind
	}
	return listUnseenKind
}

// probability returns the probability of the example's item.
func (x *mixture) probability() (p float64) {
	for i := range x.members {
		p += x.members[i].share()
	}
	return p
}

// The baseline is recent popularity with fixed weights, over all items.
var baselineWeights = counts{0.05, 0.15, 0.3, 0.25, 0.25}

const baselineUniform = 0.02

// popularity is the part of a mixture that follows from an item's counts.
type popularity struct {
	perCount counts
	floor    float64
}

func baselinePopularity(totals *counts) popularity {
	p := popularity{floor: baselineUniform * anyItem}
	for k, total := range totals {
		p.perCount[k] = (1 - baselineUniform) * baselineWeights[k] / max(1, total)
	}
	return p
}

// of returns the probability of an item with the given counts.
func (p *popularity) of(c *counts) float64 {
	sum := p.floor
	for k, count := range c {
		sum += p.perCount[k] * count
	}
	return sum
}
