package lookup

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// These constants tune the search for table columns that leak the future into training. A history table often sets columns such as valid_to
// or is_current only when a row is replaced. A past event would be joined with these later values, which a live request never sees.

const (
	// sampledKeys is the approximate limit on the number of keys in a historySample. For each key, the sample takes the first
	// sampledRowsPerKey rows and the newest row.
	sampledKeys, sampledRowsPerKey = 4096, 16
	// minEvidence is the smallest number of rows in which a pattern must occur to count as more than chance.
	minEvidence = 10
)

// A historySample holds the rows of some keys of a table, divided into those that a later row has replaced and those that are the
// newest of their key. Comparing the two groups shows which columns change when a row is replaced.
type historySample struct {
	rows []row // all sampled rows; the next three fields hold indexes into this slice

	replacedRowIndexes    []int   // the rows that a later row of the same key has replaced
	newestRowIndexes      []int   // the newest row of each key
	soleVersionRowIndexes []int   // the rows whose key has no other row; a subset of newestRowIndexes
	replacementTimes      []int64 // for each element of replacedRowIndexes, the time of the key's next row
}

// sampleHistories returns a sample of the table's keys, chosen by hash, with their old and current rows. The caller holds mu.
func (t *Table) sampleHistories() *historySample {
	s := new(historySample)
	limit := ^uint64(0) / uint64(1+t.single.keys/sampledKeys)
	for key, r := range t.single.all() {
		if key <= limit && !r.has(flagDeleted|flagTruncated) {
			s.soleVersionRowIndexes = append(s.soleVersionRowIndexes, len(s.rows))
			s.rows = append(s.rows, r)
		}
	}
	s.newestRowIndexes = slices.Clone(s.soleVersionRowIndexes)
	for key, h := range t.several {
		if key > limit {
			continue
		}
		for i, r := range h.rows {
			switch {
			case r.has(flagDeleted):
				continue
			case i == len(h.rows)-1:
				s.newestRowIndexes = append(s.newestRowIndexes, len(s.rows))
			case i < sampledRowsPerKey && h.rows[i+1].time() > r.time():
				s.replacedRowIndexes = append(s.replacedRowIndexes, len(s.rows))
				s.replacementTimes = append(s.replacementTimes, h.rows[i+1].time())
			default:
				continue
			}
			s.rows = append(s.rows, r)
		}
	}
	return s
}

// HindsightColumns returns the names of the columns that would leak the future into a join with past events. These are columns, such as
// valid_to, that are filled in only when a row is replaced or expires.
func (t *Table) HindsightColumns() (names []string) {
	if t.def.Query != nil || t.def.Time == "" || t.def.End.Column == t.def.Time {
		return nil
	}
	t.mu.RLock()
	s := t.sampleHistories()
	t.mu.RUnlock()
	encoded := make([]string, len(s.rows))
	for i, r := range s.rows {
		encoded[i] = r.values()
	}

	// First find the columns that show whether a row is still valid, such as is_current or valid_to. others collects the values of the
	// remaining columns, by name, for a second test.
	others := map[string][]string{}
	current := slices.Clone(s.newestRowIndexes)
	for _, f := range t.fields {
		a := takeColumn(f.Type, encoded)
		values := keyTexts(a)
		var times []int64
		if isTime(f) || isNumber(f) {
			times = t.timeRule().UnixMillis(nil, f, a)
		}
		mark, marks := s.markOfCurrentRows(values, isTime(f))
		if open, ok := s.holdsExpiryTimes(times, values); ok {
			mark, marks = open, true
		}
		switch {
		case f.Name == t.def.Time || slices.Contains(t.def.Keys, f.Name):
		case marks:
			names = append(names, f.Name)
			current = slices.DeleteFunc(current, func(i int) bool { return values[i] != mark })
		case s.holdsTimeOfNextRow(times):
			names = append(names, f.Name)
		default:
			others[f.Name] = values
		}
		a.Release()
	}

	// Then find the other columns that are set when a row is replaced, such as a reason for the change. Such a column has the same value in
	// all current rows, and different values in many old rows. If the first test found no column, nothing else shows that the table updates
	// its old rows. The value in the current rows must then be null.
	isUpdated := len(names) > 0
	for _, name := range slices.Sorted(maps.Keys(others)) {
		value, share := commonestValue(others[name], current)
		differing := len(slices.DeleteFunc(others[name], func(v string) bool { return v == value }))
		if share == 1 && (isUpdated || value == "") && differing*len(current) >= minEvidence*len(s.rows) {
			names = append(names, name)
		}
	}
	return names
}

// MarkHindsight records which of a look-up's columns leak the future into training. columns names the table columns that leak it (see
// [Table.HindsightColumns]). MarkHindsight sets the field Hindsight in each element of l.Columns that reads one of those columns, and
// clears it in the others. l.Columns is cloned first, so other copies of the look-up do not change.
func MarkHindsight(l *tidemill.Lookup, columns []string) {
	l.Columns = slices.Clone(l.Columns)
	for i := range l.Columns {
		l.Columns[i].Hindsight = slices.Contains(columns, l.Columns[i].Column)
	}
}

// Same reports whether two look-ups give the same values.
func Same(a, b tidemill.Lookup) bool {
	MarkHindsight(&a, nil)
	MarkHindsight(&b, nil)
	return reflect.DeepEqual(a, b)
}

// keyTexts returns the values of a column as strings. A missing value becomes "".
func keyTexts(a arrow.Array) []string {
	texts := make([]string, a.Len())
	for i := range texts {
		texts[i] = string(AppendKeyText(nil, a, i))
	}
	return texts
}

// markOfCurrentRows looks for a value that marks a row as current, such as true in is_current or null in valid_to. values holds one column
// of the sample. mark is the column's most common value in the rows that were never replaced. ok is true if mark is common in those rows,
// and hardly any replaced row has it. mark must also be null, a time, or a boolean such as true, 0 or "yes".
func (s *historySample) markOfCurrentRows(values []string, isTime bool) (mark string, ok bool) {
	unreplaced := s.soleVersionRowIndexes
	if len(unreplaced) < minEvidence {
		unreplaced = s.newestRowIndexes
	}
	mark, share := commonestValue(values, unreplaced)
	isFlag := slices.Contains([]string{"", "true", "false", "t", "f", "1", "0", "y", "n", "yes", "no"}, strings.ToLower(mark))
	isUsual := (isFlag && share >= 0.5) || (isTime && share*float64(len(unreplaced)) >= minEvidence && share >= 0.1)
	marked := 0
	for _, i := range s.replacedRowIndexes {
		if values[i] == mark {
			marked++
		}
	}
	return mark, isUsual && len(s.replacedRowIndexes) >= minEvidence && 50*marked <= len(s.replacedRowIndexes)
}

// holdsExpiryTimes reports whether a column seems to hold the time at which each row expires, such as a date of cancellation. Nearly all
// its values must either be later than the row's own time, or be the same placeholder for "not yet". The placeholder is null or a distant
// date such as 9999-12-31, and is returned as mark.
func (s *historySample) holdsExpiryTimes(times []int64, values []string) (mark string, ok bool) {
	if len(times) == 0 {
		return "", false
	}
	const year = 365 * 24 * 3600 * 1000
	var open []int
	later := 0
	for i, at := range times {
		switch own := s.rows[i].time(); {
		case at == feature.NoTime || at > own+50*year:
			open = append(open, i)
		case at > own:
			later++
		}
	}
	mark, share := commonestValue(values, open)
	return mark, share > 0.9 && later > 0 && 10*later >= 9*(len(values)-len(open))
}

// holdsTimeOfNextRow reports whether a column behaves like valid_to: in nearly all rows that a newer row of their key has replaced, it
// holds a time within a day of that newer row's time.
func (s *historySample) holdsTimeOfNextRow(times []int64) bool {
	if len(times) == 0 {
		return false
	}
	matches := 0
	for k, i := range s.replacedRowIndexes {
		if times[i] <= s.rows[i].time() {
			continue
		}
		distance := max(s.replacementTimes[k]-times[i], times[i]-s.replacementTimes[k])
		if distance <= 24*time.Hour.Milliseconds() && distance <= times[i]-s.rows[i].time() {
			matches++
		}
	}
	return matches > 0 && 10*matches >= 9*len(s.replacedRowIndexes)
}

// commonestValue returns the most frequent of the values at the given positions, and its share.
func commonestValue(values []string, positions []int) (value string, share float64) {
	counts := map[string]int{}
	for _, i := range positions {
		v := values[i]
		counts[v]++
		if counts[v] > counts[value] || (counts[v] == counts[value] && v < value) {
			value = v
		}
	}
	return value, float64(counts[value]) / float64(max(1, len(positions)))
}
