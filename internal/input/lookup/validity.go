package lookup

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file handles tables whose rows are valid only until an end time, such as a calendar or a history with valid_from and valid_to.
// The periods of a key's rows may overlap. If the newest row that has begun has also ended, an event may thus get an earlier row.

// endsOf returns the time at which each row of a batch stops being valid, or nil if the table has no end times. The caller holds t.adding.
func (t *Table) endsOf(batch arrow.RecordBatch) []int64 {
	if !t.def.rowsEnd() {
		return nil
	}
	e := t.def.End
	var clock *zone.Converter // set for local times: the period of validity is added on the wall clock, where a day may have 23 hours
	if fields, _ := batch.Schema().FieldsByName(e.Column); zone.IsLocalTimeColumn(fields[0]) {
		clock = t.zone
	}
	ends := feature.NamedColumnToUnixMillis(batch, e.Column, t.zone)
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

// indexEndsFrom recomputes h.latestEnds, the running maximum of the rows' end times, from index i on.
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

// findValid returns the newest row of a key's history that is valid at time at, and had arrived by arrival. missed is a newer valid row
// that arrived too late, or "".
func (t *Table) findValid(h *history, at, arrival int64) (_, missed row, _ outcome) {
	if at < t.horizon {
		return "", "", dropped
	}
	begun := after(h.rows, at)
	if begun == 0 {
		return "", "", tooEarly
	}
	var ended row // the last row skipped as expired; earlier rows with the same time are skipped too, because it replaced them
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

// dropEndedRows drops the rows whose validity has ended by f.Time, with the rows of the same time that they have replaced. Each key
// keeps its newest row.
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
		t.stats.HistoryBytes += int64(len(h.rows[0]) - len(kept[0])) // HistoryBytes omits each key's first row, which may now be another one
		h.rows, h.ordered = kept, len(kept)
		h.indexEndsFrom(0)
	}
}
