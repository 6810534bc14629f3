package windowed

import (
	"maps"
	"time"

	"github.com/tidemill/tidemill"
)

// usualLateness is the lateness up to which late rows postpone the expiry of others, in microseconds. A row that is later probably has a
// wrong time.
const usualLateness = int64(day / time.Microsecond)

// exactExpiry decides when exact windows drop rows. The log is divided into blocks of at least expiryBlock rows. At the end of a block, the
// rows go that no row of that block could have read. Times in the future therefore drop nothing.
type exactExpiry struct {
	clock medianEventTimeClock

	Rows      int64 // number of rows added
	BlockFrom int64 // value of Rows at the start of the current block
	KeepUntil int64 // no row is dropped before Rows has reached this value
	Now       int64 // the clock's last reading, in microseconds
	Earliest  int64 // the earliest time in the current block, apart from very late rows
}

func (e *exactExpiry) observe(times []int64) {
	for _, t := range times {
		e.clock.observe(t)
		e.Rows++
		if e.clock.rows%readClockEvery == 0 {
			e.Now = e.clock.now()
		}
		if t < e.Now-usualLateness {
			t = e.Now
		}
		e.Earliest = min(e.Earliest, t)
	}
}

// expireExact drops the rows that are due after a batch. It fails if a window has more keys than the job allows.
func (p *Plan) expireExact(x *exactState) error {
	e := &x.expiry
	e.observe(x.times)
	if e.Rows >= e.KeepUntil && e.Rows-e.BlockFrom >= max(expiryBlock, x.timelines()/4) { // a sweep visits every timeline
		p.dropExactRows(x, e.Earliest)
		e.BlockFrom, e.Earliest = e.Rows, farTime
	}
	for k := range x.inputs {
		s := &x.inputs[k]
		if len(s.lines) > Limit(p.spec) {
			p.dropExactRows(x, e.clock.now())
		}
		if max(len(s.lines), len(s.Folded)) > Limit(p.spec) {
			return tidemill.Invalid("the window of column %q has more than %d keys", "submit the pipe with a higher train.max_rows, or use a shorter window or a key with fewer values",
				p.exact[p.inputs[k].columns[0]].name, Limit(p.spec))
		}
	}
	return nil
}

// dropExactRows drops the rows that no row from the time now on will read, unless it is late by more than time.max_out_of_order and a
// quarter of the window.
func (p *Plan) dropExactRows(x *exactState, now int64) {
	now = min(now, time.Now().UnixMicro()) - p.slack.Microseconds()
	for k := range x.inputs {
		in, s := &p.inputs[k], &x.inputs[k]
		before := now - in.lookback()*5/4
		s.dropBefore(before)
		s.pairs.dropBefore(before)
		if s.folds && in.reach != unbounded { // the steps of a distinct count add up to 0 once a key is idle
			maps.DeleteFunc(s.Folded, func(_ uint64, steps summary) bool { return steps.X == 0 })
		}
	}
}

func (x *exactState) timelines() (n int64) {
	for _, s := range x.stores() {
		n += int64(len(s.lines))
	}
	return n
}

func (x *exactState) stores() (all []*rowStore) {
	for k := range x.inputs {
		all = append(all, &x.inputs[k].rowStore, &x.inputs[k].pairs)
	}
	return all
}

// KeepFirstRows makes the exact windows drop no row until n rows have been added, so that none of these is too late.
func (m *Pages) KeepFirstRows(n int64) { m.exact.expiry.KeepUntil = n }

// MarkEarlierRowsMissing states that m has not been given the start of its log. The rows that it has must cover the windows of the newest ones.
func (p *Plan) MarkEarlierRowsMissing(m *Pages) {
	x := &m.exact
	if x.expiry.clock.rows == 0 {
		return
	}
	now := min(x.expiry.clock.now(), time.Now().UnixMicro()) - p.slack.Microseconds()
	for k := range x.inputs {
		for _, s := range []*rowStore{&x.inputs[k].rowStore, &x.inputs[k].pairs} {
			s.GoneFrom, s.GoneBefore = -unbounded, max(s.GoneBefore, now-p.inputs[k].lookback()*5/4)
		}
	}
}

// ExactBytes estimates the memory of the exact windows.
func (m *Pages) ExactBytes() (n int64) {
	const entryBytes, keyBytes = 24, 100
	for _, s := range m.exact.stores() {
		n += entryBytes*s.held + keyBytes*int64(len(s.lines)+len(s.Folded)+len(s.Texts))
	}
	return n
}
