package windowed

import "github.com/tidemill/tidemill"

// rowStore holds the values of one argument by key, for the exact windows that read it.
type rowStore struct {
	kind  summaryKind
	folds bool // whether dropped entries are merged into Folded
	spare int  // number of each key's newest old entries that are not dropped
	lines map[uint64]*timeline
	held  int64 // number of entries in lines

	Folded   map[uint64]summary // the dropped entries of each key
	Texts    map[uint64]string
	LastText uint64 // the key of the newest text
	// Entries with times in [GoneFrom, GoneBefore) may have been dropped.
	GoneFrom, GoneBefore int64
}

func newRowStore(kind summaryKind, folds bool) rowStore {
	return rowStore{
		kind: kind, folds: folds, lines: map[uint64]*timeline{}, Folded: map[uint64]summary{}, Texts: map[uint64]string{},
		GoneFrom: unbounded, GoneBefore: -unbounded,
	}
}

// add adds e to line, which is the timeline of key or nil, and returns the timeline.
func (s *rowStore) add(line *timeline, key uint64, e entry) *timeline {
	if line == nil {
		line = &timeline{}
		s.lines[key] = line
	}
	line.add(s.kind, e)
	s.held++
	return line
}

// summarize returns the summary of a key's entries with times in [from, to]. line is the key's timeline. complete is false if a
// dropped entry may belong to the frame and cannot be told apart from the others.
func (s *rowStore) summarize(line *timeline, key uint64, from, to int64) (all summary, complete bool) {
	if complete = s.holdsAllOf(key, from, to); s.folds && !complete {
		all = s.Folded[key]
		complete = from <= all.First && all.Last <= to
	}
	line.summarize(s.kind, &all, from, to)
	return all, complete
}

// holdsAll reports whether no entry with a time in [from, to] was dropped.
func (s *rowStore) holdsAll(from, to int64) bool { return from >= s.GoneBefore || to < s.GoneFrom }

// holdsAllOf is like holdsAll, for the entries of one key.
func (s *rowStore) holdsAllOf(key uint64, from, to int64) bool {
	if !s.folds {
		return s.holdsAll(from, to)
	}
	gone := s.Folded[key]
	return gone.N == 0 || gone.First > to || gone.Last < from
}

// dropBefore removes the entries that are earlier than limit, and the keys that have no others.
func (s *rowStore) dropBefore(limit int64) {
	for key, line := range s.lines {
		time := limit
		if left := s.spare; left > 0 {
			line.backward(-unbounded, limit-1, func(e entry) bool {
				time, left = e.time(), left-1
				return left > 0
			})
		}
		var gone summary
		line.summarize(s.kind, &gone, -unbounded, time-1)
		if gone.N == 0 {
			continue
		}
		s.held, s.GoneFrom, s.GoneBefore = s.held-gone.N, min(s.GoneFrom, gone.First), max(s.GoneBefore, time)
		was, now := s.Folded[key], summary{}
		if s.folds {
			now = was
			s.kind.merge(&now, &gone)
			s.Folded[key] = now
		}
		if len(s.Texts) > 0 {
			dropText := func(e entry) bool {
				if e.valueType() == textValue && e != now.Pick {
					delete(s.Texts, e.Bits)
				}
				return true
			}
			dropText(was.Pick)
			line.backward(-unbounded, time-1, dropText)
		}
		if !line.dropBefore(s.kind, time) {
			delete(s.lines, key)
		}
	}
}

// A distinct count uses two stores. One has the times of each pair of a key and a value. A value is in the frames of the rows from
// its time until one window later, so the other store has +1 where such a range of a key begins, and -1 where it has ended. The
// count at a time is the sum of these steps up to that time.

// addDistinct adds an occurrence of a value to the stores of the distinct count c.
func addDistinct(c *exactColumn, steps, pairs *rowStore, key, value uint64, time int64) {
	pair := tidemill.Mix(key ^ value)
	times, length := pairs.lines[pair], c.back+c.ahead
	before, _ := pairs.summarize(times, pair, time-length, time)
	if before.N > 0 && (before.Last == time || c.back == unbounded) {
		return
	}
	after, _ := pairs.summarize(times, pair, time+1, time+length)
	pairs.add(times, pair, entry{}.at(time))

	from, to := time-c.ahead, time+c.back+1 // the range that no other occurrence covers
	if before.N > 0 {
		from = before.Last + c.back + 1
	}
	if after.N > 0 {
		to = after.First - c.ahead
	}
	if from >= to {
		return
	}
	line := steps.add(steps.lines[key], key, intEntry(1).at(from))
	if to <= farTime {
		steps.add(line, key, intEntry(-1).at(to))
	}
}
