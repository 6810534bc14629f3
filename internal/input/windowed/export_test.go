package windowed

// KeepPagesOfThisBlock lets no page expire at the end of the current block of rows.
func (m *Pages) KeepPagesOfThisBlock() { m.earliest = minTime }

// DropExactRows drops rows of the exact windows, as the end of a block does whose earliest time is ms.
func (p *Plan) DropExactRows(m *Pages, ms int64) { p.dropExactRows(&m.exact, 1000*ms) }
