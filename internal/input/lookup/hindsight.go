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

// A table that records history often updates a row when a newer one replaces it: it sets valid_to, clears is_current, or notes a
// reason. A past event would be joined with these later values, which a live request never sees. This file finds such columns.

const (
	// These limits bound the sample in which columns that leak future values are sought. It has about sampledKeys keys at most, and of each
	// key the first sampledRowsPerKey rows and the newest row.
	sampledKeys, sampledRowsPerKey = 4096, 16
	// minEvidence is the smallest number of rows in which a pattern must occur to count as more than chance.
	minEvidence = 10
)

// A historySample holds the rows of some keys of a table, divided into those that a later row has replaced and those that are the
// newest of their key. Comparing the two groups shows which columns change when a row is replaced.
type historySample struct {
	rows []row
	// These fields hold indexes in rows: of the rows that were replaced, of each key's newest row, and of the rows that are the only
	// one of their key. The third list is a subset of the second.
	replacedRowIndexes, newestRowIndexes, singleRowKeyIndexes []int
	replacementTimes                                          []int64 // for each element of replacedRowIndexes, the time of the key's next row
}

// sampleHistories returns a sample of the table's keys, chosen by hash, with their old and current rows. The caller holds mu.
func (t *Table) sampleHistories() *historySample {
	s := new(historySample)
	limit := ^uint64(0) / uint64(1+t.single.keys/sampledKeys)
	for key, r := range t.single.all() {
		if key <= limit && !r.has(flagDeleted|flagTruncated) {
			s.singleRowKeyIndexes = append(s.singleRowKeyIndexes, len(s.rows))
			s.rows = append(s.rows, r)
		}
	}
	s.newestRowIndexes = slices.Clone(s.singleRowKeyIndexes)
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

// HindsightColumns returns the names of the table's columns whose values are written only when a row is replaced or ends.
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

	// First find the columns that show whether a row is still valid, such as is_current or valid_to. Use them to narrow current, which
	// starts as the newest row of each key, to the rows that are still valid.
	others := map[string][]string{}
	current := slices.Clone(s.newestRowIndexes)
	for _, f := range t.fields {
		a := takeColumn(f.Type, encoded)
		values := keyTexts(a)
		mark, marks := s.markOfCurrentRows(values, isTime(f))
		if open, ok := s.openEnd(f, a, values); ok {
			mark, marks = open, true
		}
		switch {
		case f.Name == t.def.Time || slices.Contains(t.def.Keys, f.Name):
		case marks:
			names = append(names, f.Name)
			current = slices.DeleteFunc(current, func(i int) bool { return values[i] != mark })
		case s.holdsTimeOfNextRow(f, a):
			names = append(names, f.Name)
		default:
			others[f.Name] = values
		}
		a.Release()
	}

	// Then find the columns that have the same value in all current rows, but differ in too many other rows for that to be chance.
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

// MarkHindsight flags the look-up's columns that come from the given table columns, and clears the flag of the others. The flag means that
// a value is written only after the events that read it, and so would leak the future. Copies of l do not change.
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

// keyTexts returns the values of a column as texts, with "" for a missing one.
func keyTexts(a arrow.Array) []string {
	texts := make([]string, a.Len())
	for i := range texts {
		texts[i] = string(AppendKeyText(nil, a, i))
	}
	return texts
}

// markOfCurrentRows returns a column's most common value among the rows that have not been replaced. ok is true if that value marks a row
// as current: it is null, a time or a flag, and hardly any replaced row has it. A final state such as "closed" is no such mark, because
// keys with one row lack it.
func (s *historySample) markOfCurrentRows(values []string, isTime bool) (mark string, ok bool) {
	unreplaced := s.singleRowKeyIndexes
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

// openEnd reports whether a column looks like the end of a row's validity, such as a date of cancellation. In a row that has ended, such a
// column holds a time after the row's own. In a row that is still valid it holds null or a distant date, which is returned as mark.
func (s *historySample) openEnd(f arrow.Field, a arrow.Array, values []string) (mark string, ok bool) {
	if !isTime(f) && !isNumber(f) {
		return "", false
	}
	const year = 365 * 24 * 3600 * 1000
	var open []int
	later := 0
	for i, at := range feature.ColumnToUnixMillis(nil, a) {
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
func (s *historySample) holdsTimeOfNextRow(f arrow.Field, a arrow.Array) bool {
	if !isTime(f) && !isNumber(f) {
		return false
	}
	times, matches := feature.ColumnToUnixMillis(nil, a), 0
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
