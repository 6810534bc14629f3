// Package classes decides which new values of a multiclass label become classes, in a job with label.max_classes.
//
// A worker sets a row with such a value aside, and names the value in the row's Reason. Before the trainer commits a snapshot, it reads
// the values back with Value and passes them to Admit. If that adds classes, the snapshot is given up and its rows are trained again
// (docs/design/rows.md#new-classes).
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
	// Confirmed is the number of rows that make a doubtful value a class.
	Confirmed = 3
	// flood is the number of unconfirmed values in one snapshot above which all are doubtful: the column may hold ids by mistake.
	flood = 10
	// maxWaiting bounds the doubtful values whose rows are counted.
	maxWaiting = 1000
)

const isNew = " is none of label.classes, and "

// Reason returns why a row is set aside whose label is a value that could be a class of l.
func Reason(l *tidemill.LabelSpec, value string) string {
	why := fmt.Sprintf("may be misspelt: it becomes a class once %d rows have it, and this row is trained then", Confirmed)
	if len(l.Classes) >= l.MaxClasses {
		why = fmt.Sprintf("the list is full: to add classes, raise label.max_classes above %d and submit the job with --from", l.MaxClasses)
	}
	return "label " + strconv.Quote(value) + isNew + why
}

// Value returns the value that Reason has named in the reason of a bad row, which begins with the label's column.
func Value(l *tidemill.LabelSpec, reason string) (value string, ok bool) {
	rest, ok := strings.CutPrefix(reason, l.Column+": label ")
	quoted, err := strconv.QuotedPrefix(rest)
	if !ok || err != nil || !strings.HasPrefix(rest[len(quoted):], isNew) {
		return "", false
	}
	value, err = strconv.Unquote(quoted)
	return value, err == nil
}

// Admit returns the values to append to l.Classes, in the order of their first rows. labels has the value of each new row that is of no
// class, oldest first, and waiting the number of earlier rows by value. If there is no room for all values, the most frequent ones are added.
//
// With cautious set, a doubtful value needs Confirmed rows. A value is doubtful if it resembles a class, if it comes with many other rare
// values, or if half of the room is taken.
//
// If nothing is added, next is the waiting of the next call. Otherwise the caller repeats the rows, and keeps its waiting.
func Admit(l *tidemill.LabelSpec, labels []string, waiting map[string]int64, cautious bool) (added []string, next map[string]int64) {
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
		doubtful := func() bool {
			return rare > flood || 2*len(all) >= l.MaxClasses || slices.ContainsFunc(all, func(c string) bool { return resembles(v, c) })
		}
		if !slices.Contains(all, v) && (!cautious || rows[v] >= Confirmed || !doubtful()) {
			all = append(all, v)
		}
	}
	if added = all[len(l.Classes):]; len(added) > 0 {
		slices.SortFunc(added, func(a, b string) int { return first[a] - first[b] })
		return added, nil
	}
	if len(waiting)+len(rows) > maxWaiting { // the counts begin again; the rows stay in the dead-letter topic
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

// leastMisspelt is the length from which two values that differ in one letter are taken for one word. Shorter ones are usually codes.
const leastMisspelt = 4

// resembles reports whether two values differ only in case and surrounding space, in one character that is no digit, or in the order of
// two such characters.
func resembles(a, b string) bool {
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

// CanName reports whether a value can be the name of a new class.
func CanName(value string) bool {
	return len(value) <= MaxName && utf8.ValidString(value) && !tidemill.NoLabel(value)
}

// Extends reports whether the list now begins with all of was, and has more.
func Extends(now, was []string) bool {
	return len(was) > 0 && len(now) > len(was) && slices.Equal(now[:len(was)], was)
}
