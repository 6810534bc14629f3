// Package classes decides which new values of a multiclass label become classes, in a job with label.max_classes.
//
// A worker treats a row with such a value as a bad row, and names the value in the row's BadRowReasonForNewClass. Before the trainer
// commits a snapshot, it reads the values back with Value and passes them to SelectClassesToAdd. If that adds classes, the snapshot
// is discarded and its rows are trained again (docs/guide/training.md#new-classes).
package classes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

const (
	// MaxName is the length of the longest value that can become a class, in bytes.
	MaxName = 200
	// Confirmed is the number of rows that a suspect label value, such as a likely misspelling, needs to become a
	// class.
	Confirmed = 3
	// maxRare limits the new label values in one snapshot that have fewer than Confirmed rows. Above it, all new values
	// are suspect, because the column may hold ids by mistake.
	maxRare = 10
	// maxWaiting limits the number of suspect values whose rows are counted.
	maxWaiting = 1000
)

const isNew = " is none of label.classes, and "

// BadRowReasonForNewClass returns the bad-row reason for a row whose label is not yet a class of l but could become one.
func BadRowReasonForNewClass(l *tidemill.LabelSpec, value string) string {
	why := fmt.Sprintf("may be misspelt: it becomes a class once %d rows have it, and this row is trained then", Confirmed)
	if len(l.Classes) >= l.MaxClasses {
		why = fmt.Sprintf("the list is full: to add classes, raise label.max_classes above %d and submit the job with --from", l.MaxClasses)
	}
	return "label " + strconv.Quote(value) + isNew + why
}

// Value extracts the label value from a bad row's reason, if BadRowReasonForNewClass wrote it. The reason must begin with the name of
// the label column.
func Value(l *tidemill.LabelSpec, reason string) (value string, ok bool) {
	rest, ok := strings.CutPrefix(reason, l.Column+": label ")
	quoted, err := strconv.QuotedPrefix(rest)
	if !ok || err != nil || !strings.HasPrefix(rest[len(quoted):], isNew) {
		return "", false
	}
	value, err = strconv.Unquote(quoted)
	return value, err == nil
}

// SelectClassesToAdd returns the values to append to l.Classes, in the order of their first rows. labels holds the label of each new
// row that belongs to no class, oldest first. waiting holds the number of earlier such rows per value. If not all
// values fit within l.MaxClasses, the most frequent ones are added.
//
// With cautious set, a suspect value needs Confirmed rows. A value is suspect if it resembles a class, if it arrives
// with many other rare values, or if the class list is at least half full.
//
// If nothing is added, the caller passes next as waiting in its next call. Otherwise the caller trains the rows again
// and keeps its waiting map.
func SelectClassesToAdd(l *tidemill.LabelSpec, labels []string, waiting map[string]int64, cautious bool) (added []string, next map[string]int64) {
	if len(l.Classes) >= l.MaxClasses {
		return nil, nil
	}
	rows, first := map[string]int64{}, map[string]int{}
	var values []string
	for _, v := range labels {
		if rows[v] == 0 {
			rows[v], first[v], values = waiting[v], len(values), append(values, v)
		}
		rows[v]++
	}
	rare := 0
	for _, n := range rows {
		if n < Confirmed {
			rare++
		}
	}
	slices.SortStableFunc(values, func(a, b string) int { return cmp.Compare(rows[b], rows[a]) })
	all := slices.Clone(l.Classes)
	for _, v := range values {
		if len(all) == l.MaxClasses {
			break
		}
		suspect := func() bool {
			return rare > maxRare || 2*len(all) >= l.MaxClasses || slices.ContainsFunc(all, func(c string) bool { return mayBeMisspelling(v, c) })
		}
		if !slices.Contains(all, v) && (!cautious || rows[v] >= Confirmed || !suspect()) {
			all = append(all, v)
		}
	}
	if added = all[len(l.Classes):]; len(added) > 0 {
		slices.SortFunc(added, func(a, b string) int { return first[a] - first[b] })
		return added, nil
	}
	if len(waiting)+len(rows) > maxWaiting { // reset the counts; the rows stay in the dead-letter topic
		waiting = nil
	}
	next = map[string]int64{}
	maps.Copy(next, waiting)
	for _, v := range values[:min(len(values), maxWaiting)] {
		next[v] = rows[v]
	}
	maps.DeleteFunc(next, func(v string, _ int64) bool { return slices.Contains(l.Classes, v) })
	return nil, next
}

// leastMisspelt is the minimum length at which a difference of one letter counts as a misspelling. Shorter values are
// usually codes.
const leastMisspelt = 4

// mayBeMisspelling reports whether one value may be a misspelling of the other. That is so if they differ only in case and
// surrounding space, in one non-digit character, or in the order of two adjacent non-digit characters.
func mayBeMisspelling(a, b string) bool {
	x, y := []rune(strings.ToLower(strings.TrimSpace(a))), []rune(strings.ToLower(strings.TrimSpace(b)))
	long := max(len(x), len(y)) >= leastMisspelt
	for len(x) > 0 && len(y) > 0 && x[0] == y[0] {
		x, y = x[1:], y[1:]
	}
	for len(x) > 0 && len(y) > 0 && x[len(x)-1] == y[len(y)-1] {
		x, y = x[:len(x)-1], y[:len(y)-1]
	}
	if len(x)+len(y) == 0 {
		return true
	}
	swapped := len(x) == 2 && len(y) == 2 && x[0] == y[1] && x[1] == y[0]
	return long && (swapped || len(x) <= 1 && len(y) <= 1) && !slices.ContainsFunc(slices.Concat(x, y), unicode.IsDigit)
}

// IsValidName reports whether a value can be the name of a new class.
func IsValidName(value string) bool {
	return len(value) <= MaxName && utf8.ValidString(value) && !tidemill.NoLabel(value)
}

// ExtendsClassList reports whether the first class list consists of the second list followed by more classes. It is false if the
// second list is empty.
func ExtendsClassList(now, was []string) bool {
	return len(was) > 0 && len(now) > len(was) && slices.Equal(now[:len(was)], was)
}
