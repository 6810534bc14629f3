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

// A warehouse updates a row of a history when it replaces it: it sets valid_to, clears is_current, or notes a reason. A past event
// would read these values, and a request never does. This file finds such columns.

const (
	// A sample has the first rows and the last row of its keys.
	sampledKeys, sampledRowsPerKey = 4096, 16
	// minEvidence is the number of rows from which a pattern is not taken for chance.
	minEvidence = 10
)

// historySample holds rows of a table.
type historySample struct {
	rows []row
	// The next three fields hold positions in rows. only has the keys with one row, and last has each key's newest row.
	replaced, last, only []int
	replacedAt           []int64 // the time of the row that follows each row in replaced
}

// sampleHistories returns rows of the keys with the smallest hashes. The caller holds mu.
func (t *Table) sampleHistories() *historySample {
	s := new(historySample)
	limit := ^uint64(0) / uint64(1+t.single.keys/sampledKeys)
	for key, r := range t.single.all() {
		if key <= limit && !r.has(flagDeleted|flagTruncated) {
			s.only = append(s.only, len(s.rows))
			s.rows = append(s.rows, r)
		}
	}
	s.last = slices.Clone(s.only)
	for key, h := range t.several {
		if key > limit {
			continue
		}
		for i, r := range h.rows {
			switch {
			case r.has(flagDeleted):
				continue
			case i == len(h.rows)-1:
				s.last = append(s.last, len(s.rows))
			case i < sampledRowsPerKey && h.rows[i+1].time() > r.time():
				s.replaced = append(s.replaced, len(s.rows))
				s.replacedAt = append(s.replacedAt, h.rows[i+1].time())
			default:
				continue
			}
			s.rows = append(s.rows, r)
		}
	}
	return s
}

// HindsightColumns returns the kept columns that the table fills in when a row is replaced or ends.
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

	// First find the columns that show whether a row is current. They tell which of the newest rows have not ended.
	others := map[string][]string{}
	current := slices.Clone(s.last)
	for _, f := range t.fields {
		a := takeColumn(f.Type, encoded)
		values := keyTexts(a)
		mark, marks := s.markOfCurrentRows(values, isTime(f))
		switch {
		case f.Name == t.def.Time || slices.Contains(t.def.Keys, f.Name):
		case marks || (f.Name == t.def.End.Column && mark == ""):
			names = append(names, f.Name)
			current = slices.DeleteFunc(current, func(i int) bool { return values[i] != mark })
		case s.holdsTimeOfNextRow(f, a):
			names = append(names, f.Name)
		default:
			others[f.Name] = values
		}
		a.Release()
	}

	// Then find the columns that have one value in all current rows, and others too often for chance.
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

// MarkHindsight sets Hindsight in those columns of a look-up that come from the given columns of its table, and clears it in the others.
// It does not change copies of l.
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

// markOfCurrentRows returns the usual value of the rows that have not been replaced. ok is true if that is null, a time or a flag, and
// replaced rows do not have it. A final state such as "closed" does not count, because keys with one row lack it.
func (s *historySample) markOfCurrentRows(values []string, isTime bool) (mark string, ok bool) {
	unreplaced := s.only
	if len(unreplaced) < minEvidence {
		unreplaced = s.last
	}
	mark, share := commonestValue(values, unreplaced)
	isFlag := slices.Contains([]string{"", "true", "false", "t", "f", "1", "0", "y", "n", "yes", "no"}, strings.ToLower(mark))
	isUsual := (isFlag && share >= 0.5) || (isTime && share*float64(len(unreplaced)) >= minEvidence && share >= 0.1)
	marked := 0
	for _, i := range s.replaced {
		if values[i] == mark {
			marked++
		}
	}
	return mark, isUsual && len(s.replaced) >= minEvidence && 50*marked <= len(s.replaced)
}

// holdsTimeOfNextRow reports whether a column of nearly all replaced rows has the time of the next row, or the day before.
func (s *historySample) holdsTimeOfNextRow(f arrow.Field, a arrow.Array) bool {
	if !isTime(f) && !isNumber(f) {
		return false
	}
	times, matches := feature.ColumnToUnixMillis(nil, a), 0
	for k, i := range s.replaced {
		if times[i] <= s.rows[i].time() {
			continue
		}
		distance := max(s.replacedAt[k]-times[i], times[i]-s.replacedAt[k])
		if distance <= 24*time.Hour.Milliseconds() && distance <= times[i]-s.rows[i].time() {
			matches++
		}
	}
	return matches > 0 && 10*matches >= 9*len(s.replaced)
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
