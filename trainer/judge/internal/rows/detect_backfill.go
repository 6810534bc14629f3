package rows

import (
	"context"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file detects history: old events that are appended to a live topic. Rows are compared with the event time that a
// version has reached, and not with each other, because the judge reads the partitions in no particular order.

const (
	// A row counts as a backfilled old event if it is older than the topic's current event time by historyAge plus
	// time.max_out_of_order.
	historyAge = 24 * time.Hour
	// A topic is live if a version's last rows are at most liveAge old, apart from the label delay. That includes nightly loads.
	liveAge = 48 * time.Hour
	// The topic's current event time (Present) is the lower quartile of the times of presentRows rows. A few wrong
	// times or shuffled rows do not move it.
	presentRows = 16
	// presentEvery is the time between two measurements of the present, once the topic is known to be live.
	presentEvery = 10 * time.Minute
)

// backfillDetector is the state of the detector of old events.
type backfillDetector struct {
	measured time.Time    // creation time of the last version that showed the topic to be live
	previous tidemill.Cut // the cut of the last version
	seen     tidemill.Cut // DetectBackfill has processed the rows before this cut
	excess   int64        // number of old events minus number of current rows; never below 0
}

// gateIgnoresBackfill reports whether a job's gate excludes old events from its evidence.
func gateIgnoresBackfill(s *tidemill.Spec) bool {
	return s.Train.End == nil && s.Gate.Mode != tidemill.GateOff && s.Gate.History != tidemill.HistoryServe
}

// AdvanceCurrentEventTime advances the topic's current event time (Reader.Present) from the last rows that a version was trained
// on, if these rows are recent.
func (r *Reader) AdvanceCurrentEventTime(ctx context.Context, v *tidemill.Version, cut tidemill.Cut) error {
	h := &r.history
	before := r.PadCutToPartitionCount(h.previous)
	h.previous = cut.Clone()
	oldest := v.Created.Add(-liveAge - r.Spec.Label.Delay.Time - 2*r.Spec.Time.MaxOutOfOrder).UnixMilli()
	if r.clock == nil || !gateIgnoresBackfill(&r.Spec) || !r.IsTopicUsable() || v.Created.Sub(h.measured) < presentEvery || v.Watermark > 0 && v.Watermark < oldest {
		return nil
	}
	busiest, ranges := 0, make([]tidemill.Range, len(cut))
	for p := range cut {
		if cut[p]-before[p] > cut[busiest]-before[busiest] {
			busiest = p
		}
	}
	ranges[busiest] = tidemill.Range{First: max(0, cut[busiest]-presentRows), Next: cut[busiest]}
	times, err := r.readEventTimes(ctx, ranges)
	times = slices.DeleteFunc(times, func(ms int64) bool { return ms == feature.NoTime })
	if err != nil || len(times) < presentRows/4 {
		return err
	}
	slices.Sort(times)
	// Times without a zone may be some hours ahead. Times further ahead come from a wrong clock.
	if at := times[len(times)/4]; at >= max(oldest, r.Present.Time) && at < v.Created.Add(historyAge).UnixMilli() {
		expected := v.Created.Add(-r.Spec.Label.Delay.Time).UnixMilli()
		r.Present, h.measured = gate.Present{Time: min(at, expected), Cut: cut.Clone()}, v.Created
	}
	return nil
}

// backfilledRows returns whether each row of b is a backfilled old event. It returns nil if none is.
func (r *Reader) backfilledRows(b tidemill.Batch) (old []bool) {
	if r.clock == nil || r.Present.Time == 0 {
		return nil
	}
	limit := r.Present.Time - (historyAge + r.Spec.Time.MaxOutOfOrder).Milliseconds()
	for i, ms := range r.clock.Times(nil, b.Rows) {
		if ms != feature.NoTime && ms < limit && b.Offset(i) >= PartitionOffsetInCut(r.Present.Cut, b.Partition) {
			if old == nil {
				old = make([]bool, b.Rows.NumRows())
			}
			old[i] = true
		}
	}
	return old
}

// DetectBackfill detects a backfill of old events. It counts each row of b once, and ignores the rows before the given
// offsets. It returns an event for the gate whenever old events outnumber current rows by the given threshold.
func (r *Reader) DetectBackfill(b tidemill.Batch, after tidemill.Cut, least int64) (e gate.History, found bool) {
	if r.Present.Time == 0 {
		return e, false
	}
	h, old := &r.history, r.backfilledRows(b)
	if len(h.seen) != r.Parts {
		h.seen = r.PadCutToPartitionCount(h.seen)
	}
	if old != nil {
		for _, bad := range r.plan.Check(b.Rows, true) { // the job does not train on bad rows
			old[bad.Row] = false
		}
	}
	from := max(h.seen[b.Partition], PartitionOffsetInCut(after, b.Partition))
	for i := range int(b.Rows.NumRows()) {
		switch {
		case b.Offset(i) < from:
		case old == nil || !old[i]:
			h.excess = max(0, h.excess-1)
		default:
			if h.excess++; h.excess >= least {
				e.Rows, h.excess = e.Rows+h.excess, 0
			}
		}
	}
	h.seen[b.Partition] = max(from, b.Range.Next)
	e.End = h.seen
	return e, e.Rows > 0
}
