package lookup

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// endsOf returns the time at which each row of a batch stops being valid, as given by a column such as valid_to. It returns nil if the
// table's rows never expire. The caller holds t.adding.
func (t *Table) endsOf(batch arrow.RecordBatch) []int64 {
	if !t.def.rowsEnd() {
		return nil
	}
	e := t.def.End
	// If the column may hold local times, clock converts to and from the wall clock, so that added days respect daylight saving time.
	// Otherwise clock stays nil, and converts nothing.
	var clock *zone.Converter
	if fields, _ := batch.Schema().FieldsByName(e.Column); t.timeRule().IsLocal(fields[0]) || (t.def.DigitDates && !isTime(fields[0])) {
		clock = t.zone
	}
	ends := t.timesIn(batch, e.Column)
	for i, at := range ends {
		if at == feature.NoTime {
			ends[i] = endless
			continue
		}
		wall := time.UnixMicro(clock.ToWallClock(at * 1000)).UTC()
		later := wall.AddDate(0, e.Months, 0)
		if later.Day() != wall.Day() { // the month is too short, so take its last day
			later = later.AddDate(0, 0, -later.Day())
		}
		ends[i] = clock.ToInstant(later.Add(e.Offset).UnixMicro()) / 1000
	}
	return ends
}

// indexEndsFrom updates h.latestEnds after the rows from index i on have changed. h.latestEnds[k] is the latest expiry time in
// h.rows[:k+1]. It lets a backward search for a valid row stop once all earlier rows have expired.
func (h *history) indexEndsFrom(i int) {
	h.latestEnds = h.latestEnds[:min(i, len(h.latestEnds))]
	for k := len(h.latestEnds); k < len(h.rows); k++ {
		latest := h.rows[k].end()
		if k > 0 {
			latest = max(latest, h.latestEnds[k-1])
		}
		h.latestEnds = append(h.latestEnds, latest)
	}
}

// findValid returns the row of h to join with an event. The parameters at and arrival are the event's time and its arrival time. The result
// is the newest row that was valid at the event's time and did not arrive after the event. Periods of validity may overlap, so an older row
// can still be valid when a newer row has expired.
//
// missed is a newer valid row that could not be used because it arrived after the event. It is "" if there is no such row.
func (t *Table) findValid(h *history, at, arrival int64) (_, missed row, _ outcome) {
	if at < t.horizon {
		return "", "", dropped
	}
	begun := after(h.rows, at)
	if begun == 0 {
		return "", "", tooEarly
	}
	// ended is the last expired row that the loop has seen. Older rows with the same start time are outdated versions of that row, so the
	// loop skips them.
	var ended row
	for i := begun - 1; i >= 0 && (h.latestEnds == nil || h.latestEnds[i] > at); i-- {
		switch r := h.rows[i]; {
		case ended != "" && r.time() == ended.time():
		case r.arrival() > arrival:
			if missed == "" && r.end() > at {
				missed = r
			}
		case r.has(flagDeleted):
			return "", missed, unknown
		case r.end() > at:
			return r, missed, found
		default:
			ended = r
		}
	}
	return "", missed, expired
}

// dropEndedRows frees the rows that had expired by f.Time and arrived by f.Arrival, because no future event can be joined with them. Older
// versions of such a row, which have the same start time, are dropped with it. Each key keeps its newest row.
func (t *Table) dropEndedRows(f Floor) {
	for _, h := range t.several {
		var kept []row
		for rest := h.rows; len(rest) > 0; {
			sameTime := rest[:after(rest, rest[0].time())]
			rest = rest[len(sameTime):]
			if last := sameTime[len(sameTime)-1]; len(rest) == 0 || last.end() > f.Time || last.arrival() > f.Arrival {
				kept = append(kept, sameTime...)
				continue
			}
			t.horizon = max(t.horizon, f.Time)
			for _, r := range sameTime {
				t.count(r, -1, true)
			}
		}
		// HistoryBytes does not count the first row of a key, so the total needs a correction if another row is now the first.
		t.stats.HistoryBytes += int64(len(h.rows[0]) - len(kept[0]))
		h.rows, h.ordered = kept, len(kept)
		h.indexEndsFrom(0)
	}
}
