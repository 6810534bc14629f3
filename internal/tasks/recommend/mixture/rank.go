package mixture

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// This file finds the most probable items of an example.
//
// The items of the history and of their neighbour lists are scored first. The probability of any other item depends only on its
// popularity. The lists of the most popular items are then scored to a growing depth, until the counts at that depth show that no other
// item can be among the best. If these lists do not suffice, as when filters remove their items, all items are scanned. In every case
// the result equals that of a full scan.
//
// # Finding the best items
//
// The history and its lists name at most 1,280 items. Any other item has only its popularity. The learned state lists the 1,024 most
// popular items of each half-life, which is cheap because fading does not change their order. A request scores these lists to a growing
// depth, until the counts at that depth show that no other item can be among the best.
//
// The result always equals that of a scan. A request scans only if the lists do not settle it: when filters remove most of their items, or
// when a user without a history meets a large catalogue of equal popularity.

// A recommendation is one item in the answer to a request.
type recommendation struct {
	id          uint64
	probability float64
	name        []byte
	reason      reason
	// reasonItemIndex identifies the item X in the explanation "follows X". X is the item of the user's history that contributes most to
	// this recommendation by co-occurrence. The field is an index into the history column's values, and is set only if reason is
	// followsItem.
	reasonItemIndex int32
	// historyLimitForWarning is the text, such as "256 events", that completes the warning "may be a repeat, because the history was cut to
	// ...". A request that excludes seen items gets this warning if older events may be missing from the user's history. The field is "" if
	// there is no warning.
	historyLimitForWarning string
}

// A reason tells why an item is recommended: which of popularity, repetition and co-occurrence adds most to its probability.
type reason uint8

const (
	isPopular reason = iota
	seenBefore
	followsItem
)

// scoreFromHistory holds the parts of an item's probability that come from the user's history.
type scoreFromHistory struct {
	// The item gets repeatProbability because it is in the user's history, and cooccurrenceProbability because it co-occurs with items there.
	repeatProbability, cooccurrenceProbability float64
	largestCooccurrenceProbability             float64 // the largest part of cooccurrenceProbability due to one history item
	// largestContributorIndex identifies the history item that contributes largestCooccurrenceProbability. It is an index into the history
	// column's values.
	largestContributorIndex int32
}

// A ranker finds the most probable items for one example at a time, and reuses its buffers for the next.
type ranker struct {
	filters           filters
	popularity        popularityScorer
	candidateIDs      idSet              // the history's items and those that co-occur with them, then the popular items scored so far
	scoresFromHistory []scoreFromHistory // one for each history item and co-occurring item, in the order of candidateIDs
	bestItems         []recommendation   // the best items so far; trim sorts them and drops the surplus
	cutoffProbability float64            // an item with a lower probability cannot enter the answer; 0 until enough items have been found
	tableRowBuffer    []float32
	candidateCounts   []popularityCounts // the popularity counts of the items that are being scored
}

// rowsPerRead is the number of rows that are read from a table at a time.
const rowsPerRead = 1024

// readCounts reads the decayed popularity counts of the items with the given ids, and appends them to dst.
func (r *ranker) readCounts(s *Stepper, dst []popularityCounts, ids []uint64) []popularityCounts {
	r.tableRowBuffer = engine.Sized(r.tableRowBuffer, len(ids)*itemRowLen)
	s.tables.ReadRows(itemTable, r.tableRowBuffer, ids)
	for row := range slices.Chunk(r.tableRowBuffer, itemRowLen) {
		dst = append(dst, readCounts(row, s.state.trainedRows))
	}
	return dst
}

// rank returns the items to recommend for example i, the most probable first. If the row's filters are invalid, it sets s.err.
func (s *Stepper) rank(i int) []recommendation {
	r := &s.ranker
	if s.recommendationsByRow[i] != nil || s.err != nil {
		return s.recommendationsByRow[i]
	}
	if s.err = r.filters.read(s.batchInputs.Rows, i); s.err != nil {
		return nil
	}
	cutTo := s.excludeWholeHistory(i)
	s.buildMixture(i)
	for {
		r.distribute(s, &s.batch.examples[i])
		r.search(s)
		if r.readNames(s) {
			for k := range r.bestItems {
				r.bestItems[k].historyLimitForWarning = cutTo
			}
			s.recommendationsByRow[i] = append([]recommendation{}, r.bestItems...)
			return s.recommendationsByRow[i]
		}
	}
}

// excludeWholeHistory adds every item of row i's history to the excluded ids, if the row asks for no repeats. It does nothing for a version with
// tidemill.Former.BasketsInHistory.
//
// A history is limited in length or in time, so the user may have had older items that are not excluded. In that case excludeWholeHistory
// returns the limit as text, such as "256 events". Otherwise it returns "".
func (s *Stepper) excludeWholeHistory(i int) (cutTo string) {
	filters := &s.ranker.filters
	if !filters.excludesSeenItems || !s.model.historyOmitsSameTimeEvents {
		return ""
	}
	from, to, _ := s.batch.historyColumn.Span(i)
	for k := from; k < to; k++ {
		filters.excludedIDs.add(s.batch.historyColumn.ID(k))
	}
	switch {
	case to-from == s.model.maxHistoryLen:
		return strconv.Itoa(s.model.maxHistoryLen) + " events"
	case s.isPastWindow(i):
		return windowed.Span(s.model.historyWindow)
	}
	return ""
}

// isPastWindow reports whether the time limit on histories may have dropped events of row i's user. That is so if the row names a user, and
// the model has trained on events that are older than the limit.
func (s *Stepper) isPastWindow(i int) bool {
	isMissing := func(name string) bool {
		values := column(s.batchInputs.Rows, name)
		return values == nil || values.IsNull(i)
	}
	if s.model.historyWindow == 0 || s.state.oldestEventMillis == engine.NoTime || len(s.batchInputs.Times) == 0 ||
		slices.ContainsFunc(s.model.spec.Recommend.By, isMissing) {
		return false
	}
	return s.batchInputs.Times[i] >= s.state.oldestEventMillis+s.model.historyWindow.Milliseconds()
}

// distribute precomputes the mixture's probabilities, so that many items can be scored quickly. The part that depends only on an item's
// popularity goes into r.popularity. The part that comes from the user's history goes into r.scoresFromHistory.
func (r *ranker) distribute(s *Stepper, e *example) {
	x := &s.currentExampleMixture
	r.candidateIDs.reset(len(e.seenItems) + len(x.neighbourLists)*listLen)
	r.scoresFromHistory, r.popularity = r.scoresFromHistory[:0], popularityScorer{}
	if s.isBaseline {
		r.popularity = baselinePopularity(&s.totalPopularityCounts)
	}
	partsOf := func(id uint64) *scoreFromHistory {
		number, added := r.candidateIDs.add(id)
		if added {
			r.scoresFromHistory = append(r.scoresFromHistory, scoreFromHistory{})
		}
		return &r.scoresFromHistory[number]
	}
	for _, c := range x.members {
		switch c.kind {
		case repeatKind:
			partsOf(e.seenItems[c.seenItemIndex].id).repeatProbability = c.weight
		case uniformKind:
			r.popularity.uniformProbability = c.weight * anyItem
		case listUnseenKind, listSeenKind:
			for k := range listLen {
				id, count := x.neighbourLists[c.seenItemIndex].entry(k)
				if id == 0 || x.listKind(id) != c.kind {
					continue
				}
				p, share := partsOf(id), c.weight*count*count/c.totalCount
				p.cooccurrenceProbability += share
				if share > p.largestCooccurrenceProbability {
					p.largestCooccurrenceProbability, p.largestContributorIndex = share, e.seenItems[c.seenItemIndex].indexInHistoryColumn
				}
			}
		default:
			r.popularity.probabilityPerCount[c.kind-popularKind] = c.weight / c.totalCount
		}
	}
}

// search fills r.bestItems with the most probable items that the filters allow.
func (r *ranker) search(s *Stepper) {
	r.bestItems, r.cutoffProbability = r.bestItems[:0], 0
	defer r.trim()
	if r.filters.hasAllowList {
		r.consider(s, r.filters.allowedIDs.ids)
		return
	}
	scored := 0
	for from, depth := 0, 16; from < maxRankingLen; from, depth = depth, 4*depth {
		var bound popularityCounts // no item that is still unscored has higher popularity counts than these
		for k, l := range s.state.mostPopularItems {
			for _, item := range l[min(from, len(l)):min(depth, len(l))] {
				r.candidateIDs.add(item.id)
			}
			if depth <= len(l) {
				bound[k] = 1.0001 * l[depth-1].countAt(k, s.state.trainedRows)
			}
		}
		r.consider(s, r.candidateIDs.ids[scored:])
		scored = len(r.candidateIDs.ids)
		r.trim()
		if depth > len(s.state.mostPopularItems[0]) || r.cutoffProbability > r.popularity.of(&bound) {
			return
		}
	}
	for ids := range s.tables.AllIDs(itemTable) {
		r.consider(s, ids)
	}
}

// consider scores items, and adds those that the filters allow to r.bestItems.
func (r *ranker) consider(s *Stepper, all []uint64) {
	for ids := range slices.Chunk(all, rowsPerRead) {
		r.candidateCounts = r.readCounts(s, r.candidateCounts[:0], ids)
		for k, id := range ids {
			seen := s.currentExampleMixture.seenItemIDs.find(id) >= 0
			if r.candidateCounts[k][halfLives-1] == 0 || seen && r.filters.excludesSeenItems {
				continue
			}
			item := recommendation{id: id, probability: r.popularity.uniformProbability}
			if !seen || s.isBaseline {
				item.probability = r.popularity.of(&r.candidateCounts[k])
			}
			if at := r.candidateIDs.find(id); at >= 0 && at < len(r.scoresFromHistory) {
				item.addPersonal(&r.scoresFromHistory[at])
			}
			if item.probability >= r.cutoffProbability && r.filters.excludedIDs.find(id) < 0 {
				r.bestItems = append(r.bestItems, item)
			}
			if len(r.bestItems) >= 2*r.filters.maxItems+32 {
				r.trim()
			}
		}
	}
}

// addPersonal adds p's repeat and co-occurrence probabilities to item.probability, which so far holds only the part from popularity. The
// largest of these three parts determines item.reason.
func (item *recommendation) addPersonal(p *scoreFromHistory) {
	switch largest := max(item.probability, p.repeatProbability, p.cooccurrenceProbability); largest {
	case p.repeatProbability:
		item.reason = seenBefore
	case p.cooccurrenceProbability:
		item.reason, item.reasonItemIndex = followsItem, p.largestContributorIndex
	}
	item.probability += p.repeatProbability + p.cooccurrenceProbability
}

// trim sorts r.bestItems, removes duplicates, and keeps at most as many items as the request asks for.
func (r *ranker) trim() {
	slices.SortFunc(r.bestItems, func(a, b recommendation) int {
		return cmp.Or(cmp.Compare(b.probability, a.probability), cmp.Compare(a.id, b.id))
	})
	r.bestItems = slices.CompactFunc(r.bestItems, func(a, b recommendation) bool { return a.id == b.id })
	if top := r.filters.maxItems; len(r.bestItems) >= top {
		r.bestItems, r.cutoffProbability = r.bestItems[:top], r.bestItems[top-1].probability
	}
}

// readNames reads the name of each item in r.bestItems, and reports whether every item has a name. A name can be missing if the table of
// names has reached train.max_rows. readNames adds an item without a name to the excluded ids, so that the next search skips it.
func (r *ranker) readNames(s *Stepper) bool {
	ids := make([]uint64, len(r.bestItems))
	for k := range ids {
		ids[k] = r.bestItems[k].id
	}
	r.tableRowBuffer = engine.Sized(r.tableRowBuffer, len(ids)*s.model.nameTableRowLen)
	s.tables.ReadRows(nameTable, r.tableRowBuffer, ids)
	complete, text := true, []byte(nil)
	for k, id := range ids {
		row := r.tableRowBuffer[k*s.model.nameTableRowLen:][:s.model.nameTableRowLen]
		if !isPresent(row, s.state.trainedRows) {
			r.filters.excludedIDs.add(id)
			complete = false
			continue
		}
		first := len(text)
		text = appendName(text, row)
		r.bestItems[k].name = text[first:]
	}
	return complete
}
