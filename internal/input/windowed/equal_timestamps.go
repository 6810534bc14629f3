package windowed

import "github.com/tidemill/tidemill"

// Rows with the same key and time, such as the items of one page, are predicted in one request. None of their labels is
// known then. Without a label delay, a page of a group over the label therefore ends with:
//
//	the number of times in use | the last distinct times that were added, newest first | the saved tile
//
// The saved tile is the tile of the newest of these times, as it was before the first row with that time was added. A
// ring has no tiles, and is saved whole. A history needs none of this, because it stores the time of each value.

const (
	// tieTimes is the number of distinct times that a page remembers. Rows with one time are hidden from each other
	// unless that many other times of their key lie between them in the log.
	tieTimes = 8
	tieHead  = 1 + 2*tieTimes
)

// excludesTiedTimes reports whether the job's windows over the label omit the rows that have the current row's time. With a
// label delay, the delay decides which labels are known.
func excludesTiedTimes(s *tidemill.Spec) bool {
	return !s.Former.VisibleTies && s.Label.Delay.IsZero() && s.Time.Column != ""
}

// reserveWordsForTiedTimes appends the words that hide rows with equal times to the group's page.
func (g *aggregateGroup) reserveWordsForTiedTimes() {
	g.ties = g.words
	saved := 0
	g.forEachTileSection(0, func(_, words int) { saved += words })
	g.words += tieHead + saved
}

// forEachTileSection calls f with the offset and length of each part of a page that belongs to a tile.
func (g *aggregateGroup) forEachTileSection(tile int, f func(at, words int)) {
	if g.ring > 0 {
		f(0, g.ties)
	}
	for k := range g.measures {
		m := &g.measures[k]
		f(m.at+tile, 1)
		if m.summed {
			f(m.at+pageTiles+2*tile, 2)
		}
		if words := m.wordsPerTile(); words > 0 {
			f(m.at+pageTiles+words*tile, words)
		}
	}
}

// indexOfTimeInPage returns the position of ms among the times that a page remembers, or -1.
func (g *aggregateGroup) indexOfTimeInPage(page []float32, ms int64) int {
	for k := range int(page[g.ties]) {
		if w := page[g.ties+1+2*k:]; int64(w[0])|int64(w[1])<<wordBits == ms&timeMask {
			return k
		}
	}
	return -1
}

// pageWithoutTiedRows returns a page as a row at time ms may read it. tile is the row's tile in the page. If rows with that
// time were added, the result is a copy in scratch.
func (g *aggregateGroup) pageWithoutTiedRows(page []float32, tile int, ms int64, scratch *[]float32) []float32 {
	at := g.indexOfTimeInPage(page, ms)
	if at < 0 {
		return page
	}
	out := append((*scratch)[:0], page[:g.ties]...)
	saved := page[g.ties+tieHead:]
	g.forEachTileSection(tile, func(from, words int) {
		if at == 0 {
			copy(out[from:][:words], saved)
		} else { // rows with other times have been added since, and the tile cannot be separated from them
			clear(out[from:][:words])
		}
		saved = saved[words:]
	})
	*scratch = out
	return out
}

// recordRowTimeInPage prepares a page for a row at time ms, which is about to be added to the given tile.
func (g *aggregateGroup) recordRowTimeInPage(page []float32, tile int, ms int64) {
	at := g.indexOfTimeInPage(page, ms)
	if at == 0 {
		return
	}
	saved := page[g.ties+tieHead:]
	g.forEachTileSection(tile, func(from, words int) {
		if at < 0 {
			copy(saved, page[from:][:words])
		} else { // the tile already holds rows with this time
			clear(saved[:words])
		}
		saved = saved[words:]
	})
	if at < 0 {
		at = min(int(page[g.ties]), tieTimes-1)
		page[g.ties] = float32(at + 1)
	}
	times := page[g.ties+1:]
	copy(times[2:2*at+2], times)
	times[0], times[1] = float32(ms&(nullWord-1)), float32(ms&timeMask>>wordBits)
}
