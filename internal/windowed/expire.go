package windowed

// Expire drops the pages that no later row will look at, without waiting for a table to be full. It is for callers whose rows come in
// time order. now is the time of the newest row, in Unix milliseconds. A call looks at all pages, so it does nothing until a table's
// pages can have expired since the last one.
func (m *Pages) Expire(now int64) {
	for i := range m.tables {
		m.tables[i].expire(now)
	}
}

// expire is Expire for one table. It also runs if the time has gone back, which means that an earlier call had a wrong one.
func (t *table) expire(now int64) {
	if now >= t.swept+t.horizon/4 || now < t.swept-t.horizon {
		t.drop(func(until int64) bool { return until < now })
		t.swept = now
	}
}
