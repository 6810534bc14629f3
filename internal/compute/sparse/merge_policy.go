package sparse

// MaxLayers bounds the layers of a stored table, and so the cost of a lookup.
const MaxLayers = 8

// Compact merges layers of a table that is about to be stored. The result has at most MaxLayers layers, and their
// entries outnumber the table's current rows by at most a quarter. Compact returns t itself if that holds already.
func (t *Table) Compact() (*Table, error) {
	for {
		var entries []int64
		for _, l := range t.Layers() {
			entries = append(entries, int64(l.run.Entries()))
		}
		rows, err := t.countRows()
		if err != nil {
			return t, err
		}
		n := layersToMerge(entries, rows)
		if n < 2 {
			return t, nil
		}
		if t, err = t.Collapse(n, nil); err != nil {
			return nil, err
		}
	}
}

// layersToMerge returns how many of the newest layers to merge. entries holds the number of entries in each layer,
// oldest first, and current is the number of rows that the table has now.
func layersToMerge(entries []int64, current int64) int {
	var total int64
	for _, n := range entries {
		total += n
	}
	all := len(entries)
	if total-current > current/4 {
		// merging only the upper layers may suffice, since they may mostly replace each other's rows
		if upper := total - entries[0]; all > 2 && upper <= entries[0]/2 {
			return all - 1
		}
		return all
	}
	// A merge leaves each layer larger than all newer ones together, as in Bigtable, so a row is rewritten only a few
	// times. Small layers are merged only when there are too many. A large layer is merged at once and with a margin,
	// so that a later small version does not trigger a large rewrite.
	large := entries[all-1] >= current/largeShare
	for i, n := range entries {
		if total -= n; large && n <= 2*total || all > MaxLayers && n <= total {
			return all - i
		}
	}
	if all > MaxLayers {
		return 2
	}
	return 0
}

// largeShare defines a large layer: one that has at least 1/largeShare of the table's rows.
const largeShare = 32
