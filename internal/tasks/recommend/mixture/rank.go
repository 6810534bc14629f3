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
// The items of the history and of its lists are scored first. Every other item has only its popularity. The leaders of each
// half-life are then scored to a growing depth, until the counts at that depth show that no other item can be among the best. If the
// leaders do not suffice, as when filters remove them, all items are scanned. The result is that of a scan in every case.

// A recommendation is one item of an answer.
type recommendation struct {
	id          uint64
	probability float64
	name        []byte
	reason      reason
	follows     int32  // for followsItem, the index of that item among the values of the history's column
	cutTo       string // the limit that may have cut the history, if the request wants no repeats
}

// A reason names the part of a mixture that gives an item most of its probability.
type reason uint8

const (
	isPopular reason = iota
	seenBefore
	followsItem
)

// personal holds the parts of an item's probability that come from the history.
type personal struct {
	repeat, lists float64
	bestList      float64 // the largest part of lists
	follows       int32   // as in recommendation
}

// ranker holds the buffers of one ranking.
type ranker struct {
	filters    filters
	popularity popularity
	listed     idSet      // the items with a personal part, followed by the leaders that have been scored
	personal   []personal // numbered as in listed
	best       []recommendation
	least      float64 // the lowest probability in best, once that was full
	rows       []float32
	counts     []counts
}

// rowsPerRead is the number of rows that are read from a table at a time.
const rowsPerRead = 1024

// readCounts appends the counts of items to dst.
func (r *ranker) readCounts(s *Stepper, dst []counts, ids []uint64) []counts {
	r.rows = engine.Sized(r.rows, len(ids)*itemRowLen)
	s.tables.ReadRows(itemTable, r.rows, ids)
	for row := range slices.Chunk(r.rows, itemRowLen) {
		dst = append(dst, readCounts(row, s.state.rows))
	}
	return dst
}

// rank returns the answer to example i, or sets s.err.
func (s *Stepper) rank(i int) []recommendation {
	r := &s.ranker
	if s.answers[i] != nil || s.err != nil {
		return s.answers[i]
	}
	if s.err = r.filters.read(s.source.Rows, i); s.err != nil {
		return nil
	}
	cutTo := s.excludeWholeHistory(i)
	s.buildMixture(i)
	for {
		r.distribute(s, &s.batch.examples[i])
		r.search(s)
		if r.readNames(s) {
			for k := range r.best {
				r.best[k].cutTo = cutTo
			}
			s.answers[i] = append([]recommendation{}, r.best...)
			return s.answers[i]
		}
	}
}

// excludeWholeHistory implements task.RepeatsInput for the items of row i's history that its example lacks. It returns the limit
// that may have cut the history, such as "256 events", or "".
func (s *Stepper) excludeWholeHistory(i int) (cutTo string) {
	filters := &s.ranker.filters
	if !filters.noRepeats || !s.m.nextVisits {
		return ""
	}
	from, to, _ := s.batch.history.Span(i)
	for k := from; k < to; k++ {
		filters.exclude.add(s.batch.history.ID(k))
	}
	switch {
	case to-from == s.m.historyLen:
		return strconv.Itoa(s.m.historyLen) + " events"
	case s.isPastWindow(i):
		return windowed.Span(s.m.window)
	}
	return ""
}

// isPastWindow reports whether row i names a user, and the model has counted events that are too old for the row's history.
func (s *Stepper) isPastWindow(i int) bool {
	isMissing := func(name string) bool {
		values := column(s.source.Rows, name)
		return values == nil || values.IsNull(i)
	}
	if s.m.window == 0 || s.state.oldestTime == engine.NoTime || len(s.source.Times) == 0 || slices.ContainsFunc(s.m.spec.Recommend.By, isMissing) {
		return false
	}
	return s.source.Times[i] >= s.state.oldestTime+s.m.window.Milliseconds()
}

// distribute divides the mixture into its popularity and the personal parts of items.
func (r *ranker) distribute(s *Stepper, e *example) {
	x := &s.mixture
	r.listed.reset(len(e.seen) + len(x.lists)*listLen)
	r.personal, r.popularity = r.personal[:0], popularity{}
	if s.isBaseline {
		r.popularity = baselinePopularity(&s.totals)
	}
	partsOf := func(id uint64) *personal {
		number, added := r.listed.add(id)
		if added {
			r.personal = append(r.personal, personal{})
		}
		return &r.personal[number]
	}
	for _, c := range x.members {
		switch c.kind {
		case repeatKind:
			partsOf(e.seen[c.seen].id).repeat = c.weight
		case uniformKind:
			r.popularity.floor = c.weight * anyItem
		case listUnseenKind, listSeenKind:
			for k := range listLen {
				id, count := x.lists[c.seen].entry(k)
				if id == 0 || x.listKind(id) != c.kind {
					continue
				}
				p, share := partsOf(id), c.weight*count*count/c.mass
				p.lists += share
				if share > p.bestList {
					p.bestList, p.follows = share, e.seen[c.seen].value
				}
			}
		default:
			r.popularity.perCount[c.kind-popularKind] = c.weight / c.mass
		}
	}
}

// search fills r.best.
func (r *ranker) search(s *Stepper) {
	r.best, r.least = r.best[:0], 0
	defer r.trim()
	if r.filters.restricted {
		r.consider(s, r.filters.among.ids)
		return
	}
	scored := 0
	for from, depth := 0, 16; from < leadersLen; from, depth = depth, 4*depth {
		var bound counts // no item beyond this depth has larger counts
		for k, l := range s.state.leaders {
			for _, item := range l[min(from, len(l)):min(depth, len(l))] {
				r.listed.add(item.id)
			}
			if depth <= len(l) {
				bound[k] = 1.0001 * l[depth-1].countAt(k, s.state.rows)
			}
		}
		r.consider(s, r.listed.ids[scored:])
		scored = len(r.listed.ids)
		r.trim()
		if depth > len(s.state.leaders[0]) || r.least > r.popularity.of(&bound) {
			return
		}
	}
	for ids := range s.tables.AllIDs(itemTable) {
		r.consider(s, ids)
	}
}

// consider scores items, and adds those that the filters allow to r.best.
func (r *ranker) consider(s *Stepper, all []uint64) {
	for ids := range slices.Chunk(all, rowsPerRead) {
		r.counts = r.readCounts(s, r.counts[:0], ids)
		for k, id := range ids {
			seen := s.mixture.seen.find(id) >= 0
			if r.counts[k][halfLives-1] == 0 || seen && r.filters.noRepeats {
				continue
			}
			item := recommendation{id: id, probability: r.popularity.floor}
			if !seen || s.isBaseline {
				item.probability = r.popularity.of(&r.counts[k])
			}
			if at := r.listed.find(id); at >= 0 && at < len(r.personal) {
				item.addPersonal(&r.personal[at])
			}
			if item.probability >= r.least && r.filters.exclude.find(id) < 0 {
				r.best = append(r.best, item)
			}
			if len(r.best) >= 2*r.filters.top+32 {
				r.trim()
			}
		}
	}
}

// addPersonal adds to an item that has only its popularity so far, and chooses its reason.
func (item *recommendation) addPersonal(p *personal) {
	switch largest := max(item.probability, p.repeat, p.lists); largest {
	case p.repeat:
		item.reason = seenBefore
	case p.lists:
		item.reason, item.follows = followsItem, p.follows
	}
	item.probability += p.repeat + p.lists
}

// trim sorts r.best, and keeps as many items as the answer has.
func (r *ranker) trim() {
	slices.SortFunc(r.best, func(a, b recommendation) int {
		return cmp.Or(cmp.Compare(b.probability, a.probability), cmp.Compare(a.id, b.id))
	})
	r.best = slices.CompactFunc(r.best, func(a, b recommendation) bool { return a.id == b.id })
	if top := r.filters.top; len(r.best) >= top {
		r.best, r.least = r.best[:top], r.best[top-1].probability
	}
}

// readNames gives the best items their names, and reports whether all have one. It excludes those that have none, which happens
// if the table of names has reached train.max_rows.
func (r *ranker) readNames(s *Stepper) bool {
	ids := make([]uint64, len(r.best))
	for k := range ids {
		ids[k] = r.best[k].id
	}
	r.rows = engine.Sized(r.rows, len(ids)*s.m.nameLen)
	s.tables.ReadRows(nameTable, r.rows, ids)
	complete, text := true, []byte(nil)
	for k, id := range ids {
		row := r.rows[k*s.m.nameLen:][:s.m.nameLen]
		if !isPresent(row, s.state.rows) {
			r.filters.exclude.add(id)
			complete = false
			continue
		}
		first := len(text)
		text = appendName(text, row)
		r.best[k].name = text[first:]
	}
	return complete
}
