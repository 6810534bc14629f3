package windowed

import (
	"math"
	"time"
)

// expiryBlock is the number of rows for which an expired page of a window stays. Parameter servers keep it at most about as long, and
// a starting replica reads as many rows.
const expiryBlock = 1 << 18

// readClockEvery is the number of rows between two readings of the clock for expireWindowPages.
const readClockEvery = 1 << 12

// FollowerPages is like Pages, for a reader that follows a topic for long. It also removes pages by a watermark, as the job's parameter
// servers do, because a slow topic takes long to fill a block of rows.
func (p *Plan) FollowerPages() *Pages {
	m := p.Pages()
	m.watermark = &watermark{current: math.MaxInt64, previous: minTime}
	return m
}

// watermark holds the earliest event times of the current and the previous readClockEvery rows. Late rows lower it, and wrong times in
// the future do not raise it.
type watermark struct{ current, previous int64 }

// advance starts the next run of rows, and returns the earliest time of the last two runs, rounded down to an hour.
func (w *watermark) advance() int64 {
	earliest := min(w.current, w.previous)
	w.current, w.previous = math.MaxInt64, w.current
	return floorDiv(earliest, hour) * hour
}

// expireAtRow drops the pages of windows that are due after a row with the time ms.
func (p *Plan) expireAtRow(m *Pages, ms int64) {
	if m.watermark != nil {
		m.watermark.current = min(m.watermark.current, ms)
	}
	if m.clock.rows%readClockEvery != 0 {
		return
	}
	p.expireWindowPages(m)
	if m.watermark == nil {
		return
	}
	now := min(m.watermark.advance(), time.Now().UnixMilli())
	for i := range m.tables {
		if t := &m.tables[i]; now > t.swept && HoldsWindows(p.tables[i].Name) {
			t.evictExpiredIfDue(now)
		}
	}
}

// expireWindowPages drops, at the end of each block of rows, the pages of windows that expired before that block.
func (p *Plan) expireWindowPages(m *Pages) {
	m.earliest = min(m.earliest, m.clock.now())
	if m.clock.rows%expiryBlock != 0 {
		return
	}
	for i := range m.tables {
		if HoldsWindows(p.tables[i].Name) {
			m.tables[i].evictExpiredIfDue(min(m.earliest, time.Now().UnixMilli()))
		}
	}
	m.earliest = math.MaxInt64
}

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
