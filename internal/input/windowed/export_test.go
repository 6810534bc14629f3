package windowed

// KeepPagesOfThisBlock lets no page expire at the end of the current block of rows.
func (m *Pages) KeepPagesOfThisBlock() { m.earliest = minTime }
