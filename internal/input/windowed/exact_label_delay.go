package windowed

// A window over the label ends with the newest tile that is entirely older than the delay. That alone would hide a label that
// is exactly one delay old, such as yesterday's in daily rows. The next tile cannot be read whole, because in training it may
// hold younger labels. A page therefore keeps apart the rows that have the first time that was added to each tile:
//
//	the tiles | the same layout, with only those rows | for each tile, 1 + that time's distance from the tile's start, in two words
//
// A row reads that part of the next tile if its time is at least one delay old. Whether it does depends only on labels that are
// that old, so training and serving agree.

// needsFirstTimes reports whether the pages of a group keep the rows of each tile's first time apart.
func (p *Plan) needsFirstTimes(g *aggregateGroup) bool {
	tiled := g.label && g.ring == 0 && g.history == nil && !g.series && !g.isSeasonal()
	return tiled && !p.spec.Former.InexactDelay && p.labels.age > 0 && !p.tileHoldsOneStep(g)
}

// tileHoldsOneStep reports whether the job has series whose steps are at least as long as the group's tiles.
func (p *Plan) tileHoldsOneStep(g *aggregateGroup) bool {
	return p.series != nil && p.series.StepMillis() >= g.tile
}

// reserveWordsForFirstTimes appends the words for the rows of each tile's first time to the group's page.
func (g *aggregateGroup) reserveWordsForFirstTimes() {
	g.firsts = g.words
	g.words += g.firsts + timeWords*pageTiles
}

// firstTimeField returns the words of a page that hold the first time of a tile.
func (g *aggregateGroup) firstTimeField(page []float32, tile int) []float32 {
	return page[2*g.firsts+timeWords*tile:][:timeWords]
}

// addIfFirstTime adds the labelled row i, whose time is ms, to the separate part of its tile if it has the tile's first time.
func (g *aggregateGroup) addIfFirstTime(page []float32, tile int, r *groupInput, i int, ms int64) {
	field, since := g.firstTimeField(page, tile), 1+ms-floorDiv(ms, g.tile)*g.tile
	if slotTimeSincePageStart(field) == 0 {
		field[0], field[1] = float32(since%high), float32(since/high)
	}
	if slotTimeSincePageStart(field) == since {
		g.add(page[g.firsts:], tile, r, i)
	}
}

// pageWithFirstTimeOnly returns a copy of a page in which the tile with the given number has only the rows of its first time. The
// copy is in scratch. It returns nil if the tile has no such rows, or if they are later than newest.
func (g *aggregateGroup) pageWithFirstTimeOnly(page []float32, number, newest int64, scratch *[]float32) []float32 {
	if page == nil {
		return nil
	}
	tile := int(number - floorDiv(number, pageTiles)*pageTiles)
	since := slotTimeSincePageStart(g.firstTimeField(page, tile))
	if since == 0 || number*g.tile+since-1 > newest {
		return nil
	}
	out := append((*scratch)[:0], page[:g.firsts]...)
	g.forEachTileSection(tile, func(at, words int) { copy(out[at:][:words], page[g.firsts+at:]) })
	*scratch = out
	return out
}
