package windowed

import "time"

// Expire drops the pages that no later row will read, without waiting for a table to fill up. It is for callers whose
// rows arrive in time order. now is the time of the newest row, in Unix milliseconds. Expiry scans all pages, so it
// skips a table until enough time has passed since its last scan.
func (m *Pages) Expire(now int64) {
	for i := range m.tables {
		m.tables[i].evictExpiredIfDue(now)
	}
}

// evictExpiredIfDue implements Expire for one table. It also scans if the time has jumped back, which means that an earlier call
// had a wrong time.
func (t *pageTable) evictExpiredIfDue(now int64) {
	if now >= t.swept+t.horizon/4 || now < t.swept-t.horizon {
		t.dropPagesIf(func(until int64) bool { return until < now })
		t.swept = now
	}
}

// ExpireBefore is like Expire, at the given duration before the median time of the latest rows.
func (m *Pages) ExpireBefore(age time.Duration) {
	if m.clock.rows > 0 {
		m.Expire(min(m.clock.now(), time.Now().UnixMilli()) - age.Milliseconds())
	}
}
