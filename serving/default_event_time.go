package serving

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// This file gives follow.DefaultTime to the request rows that omit their event time.

// newestEvent returns the newest event that the version or its windows have seen.
func (v *version) newestEvent() follow.EventTimes {
	var pages []*windowed.Pages
	var appended time.Time
	if f := v.windows.current(); f != nil {
		f.mu.RLock()
		defer f.mu.RUnlock()
		pages, appended = f.pages, f.newestAppendTime()
	}
	return follow.NewestEvent(v.model.Spec(), v.model.Version(), pages, appended, time.Now())
}

// omitsEventTime reports whether a request lacks the input with the event time. place is as in matchedInputs.
func (v *version) omitsEventTime(place []int) (omits bool) {
	for c, p := range place {
		if role := v.columns[c].role; role == roleTime || role == roleNow {
			if p != 0 {
				return false
			}
			omits = true
		}
	}
	return omits
}

// beyondData returns Answer.BeyondData for a request that gets the default time at.
func (v *version) beyondData(in *matchedInputs, at time.Time) (gap time.Duration) {
	s := v.model.Spec()
	if v.windows != nil && !v.suppliesAllAggregates(in.place) {
		gap = follow.BeyondData(s, at, v.newestEvent().Time, v.model.WindowPlan().Longest())
	}
	if gap > 0 || !in.looksUp() {
		return gap
	}
	var few [4]*lookup.Table
	var newest int64
	var window time.Duration
	for i, table := range v.lookups.tables.AppendCurrent(few[:0]) {
		if l := &v.lookups.all[i]; l.Aggregate != nil && l.Time != "" && !in.skippedLookups[i] {
			newest = max(newest, table.Stats().Newest, v.model.Version().Watermark)
			window = max(window, l.Back+l.Aggregate.Within)
		}
	}
	if newest == 0 {
		return 0
	}
	return follow.BeyondData(s, at, time.UnixMilli(newest), window)
}

// optionalEventTimeColumn returns the name of the model's event time column if a request may omit it, and otherwise "".
func optionalEventTimeColumn(m *predict.Model) string {
	at := m.RequestTimeColumn()
	if at == nil {
		return ""
	}
	name := at.Name
	c, err := newInputColumn(name, at.Type)
	if err != nil || !follow.CanFillTimes(c.elem) {
		return ""
	}
	return name
}

// addEventTime returns a request's inputs and their places, with the current time as the event time if the request lacks it.
func (v *version) addEventTime(inputs []Input, place []int, rows int, now time.Time) ([]Input, []int) {
	at := slices.IndexFunc(v.columns, func(c inputColumn) bool { return c.role == roleNow })
	if at < 0 || place[at] != 0 {
		return inputs, place
	}
	c := &v.columns[at]
	number, text := follow.EncodeTime(c.elem, c.times, now)
	var one []byte
	if c.datatype == "BYTES" {
		one = append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...)
	} else {
		one = binary.LittleEndian.AppendUint64(nil, uint64(number))
	}
	place = slices.Clone(place)
	place[at] = len(inputs) + 1
	return append(inputs, Input{Name: c.name, Datatype: c.datatype, Shape: []int64{int64(rows)}, Raw: slices.Repeat(one, rows)}), place
}
