package windowed

import (
	"slices"
	"sort"
)

const (
	leafEntries = 32
	maxBranches = 16
)

// timeline holds the entries of one key, ordered by time and then by arrival. It is a B-tree whose branches carry summaries, so an
// insertion at any time and the summary of any frame both take logarithmic time. Most keys need only one leaf. A nil timeline
// has no entries.
type timeline struct {
	entries  []entry  // of a leaf
	branches []branch // of any other node
}

type branch struct {
	summary
	node *timeline
}

func (t *timeline) asBranch(k summaryKind) branch {
	b := branch{node: t}
	t.summarize(k, &b.summary, -unbounded, unbounded)
	return b
}

// entriesUpTo returns the number of a leaf's entries that are not later than time.
func (t *timeline) entriesUpTo(time int64) int {
	n := len(t.entries)
	if n == 0 || t.entries[n-1].time() <= time {
		return n
	}
	if t.entries[0].time() > time {
		return 0
	}
	return sort.Search(n, func(i int) bool { return t.entries[i].time() > time })
}

// summarize merges the entries with times in [from, to] into s.
func (t *timeline) summarize(k summaryKind, s *summary, from, to int64) {
	if t == nil {
		return
	}
	if t.branches == nil {
		leaf := k.summarize(t.entries[t.entriesUpTo(from-1):t.entriesUpTo(to)])
		k.merge(s, &leaf)
		return
	}
	for i := range t.branches {
		switch b := &t.branches[i]; {
		case b.Last < from || b.First > to:
		case from <= b.First && b.Last <= to:
			k.merge(s, &b.summary)
		default:
			b.node.summarize(k, s, from, to)
		}
	}
}

// backward calls yield with the entries with times in [from, to], newest first. It returns false as soon as yield does.
func (t *timeline) backward(from, to int64, yield func(entry) bool) bool {
	if t == nil {
		return true
	}
	for _, e := range slices.Backward(t.entries[t.entriesUpTo(from-1):t.entriesUpTo(to)]) {
		if !yield(e) {
			return false
		}
	}
	for i := range slices.Backward(t.branches) {
		if b := &t.branches[i]; b.Last >= from && b.First <= to && !b.node.backward(from, to, yield) {
			return false
		}
	}
	return true
}

// add inserts e after all entries that are not later.
func (t *timeline) add(k summaryKind, e entry) {
	if right := t.insert(k, e, true); right != nil {
		left := *t
		*t = timeline{branches: []branch{left.asBranch(k), right.asBranch(k)}}
	}
}

// insert implements add. If t was full, it returns a new node with the later part of t. newest is true if no node follows t.
func (t *timeline) insert(k summaryKind, e entry, newest bool) *timeline {
	if t.branches == nil {
		var right []entry
		if t.entries, right = insertOrSplit(t.entries, t.entriesUpTo(e.time()), e, leafEntries, newest); right == nil {
			return nil
		}
		return &timeline{entries: right}
	}
	at := len(t.branches) - 1
	for at > 0 && t.branches[at].First > e.time() {
		at, newest = at-1, false
	}
	b := &t.branches[at]
	split := b.node.insert(k, e, newest)
	if split == nil {
		one := k.summarize([]entry{e})
		k.merge(&b.summary, &one)
		return nil
	}
	*b = b.node.asBranch(k)
	var right []branch
	if t.branches, right = insertOrSplit(t.branches, at+1, split.asBranch(k), maxBranches, newest); right == nil {
		return nil
	}
	return &timeline{branches: right}
}

// insertOrSplit inserts v at index at, and splits s if it would exceed limit. Appending to the newest node leaves that node full.
func insertOrSplit[T any](s []T, at int, v T, limit int, newest bool) (left, right []T) {
	half := limit / 2
	switch {
	case len(s) < limit:
		return slices.Insert(s, at, v), nil
	case at == limit && newest:
		return s, []T{v}
	}
	right = slices.Clone(s[half:])
	clear(s[half:])
	if at <= half {
		return slices.Insert(s[:half], at, v), right
	}
	return s[:half], slices.Insert(right, at-half, v)
}

// dropBefore removes the entries that are earlier than time, and reports whether any remain.
func (t *timeline) dropBefore(k summaryKind, time int64) bool {
	if t.branches == nil {
		t.entries = slices.Delete(t.entries, 0, t.entriesUpTo(time-1))
		return len(t.entries) > 0
	}
	t.branches = slices.DeleteFunc(t.branches, func(b branch) bool { return b.Last < time })
	if len(t.branches) == 0 {
		return false
	}
	first := t.branches[0].node
	first.dropBefore(k, time)
	t.branches[0] = first.asBranch(k)
	if len(t.branches) == 1 {
		*t = *first
	}
	return true
}
