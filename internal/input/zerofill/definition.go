package zerofill

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/used"
)

// Definition holds the settings of a job that determine its rows of 0.
type Definition struct {
	By     []string          `json:"by,omitempty"`
	Step   tidemill.Span     `json:"step"`
	Anchor string            `json:"anchor,omitempty"`
	Label  string            `json:"label"`
	Time   tidemill.TimeSpec `json:"time"`
	Where  string            `json:"where,omitempty"` // a row that fails this condition belongs to no series
	// Columns holds the time column if the job computes it from names of periods, such as 2024-01.
	Columns []tidemill.MemorySpec `json:"columns,omitempty"`
	// Sum is series.sum. Kept then lists the columns that the job names. A sum has the values of its last line in them.
	Sum  bool     `json:"sum,omitempty"`
	Kept []string `json:"kept,omitempty"`
	// Lookups lists the job's joins, which a pipe repeats for the rows that it writes.
	Lookups []tidemill.Lookup `json:"lookups,omitempty"`
	Former  tidemill.Former   `json:"former,omitzero"` // that of the job
	// TrustsAllDates is true in the pipes of early releases. They take no date for a stray one, and their Progress lacks the counts for that.
	TrustsAllDates bool `json:"trusts_all_dates,omitempty"`
	// RepeatsLastRow is true in the pipes of earlier releases. Their rows of 0 copy all other columns from their series' last row.
	RepeatsLastRow bool `json:"repeats_last_row,omitempty"`
}

// Wanted reports whether a job reads a step without a row as 0.
func Wanted(s *tidemill.Spec) bool { return s.Series.Missing == tidemill.MissingIsZero || s.Series.Sum }

// DefinitionOf returns the definition of a job whose series are known.
func DefinitionOf(s *tidemill.Spec) Definition {
	d := Definition{
		By: s.Series.By, Step: s.Series.Step, Anchor: s.Series.Anchor, Label: s.Label.Column, Time: s.Time, Where: s.Where,
		Sum: s.Series.Sum, Lookups: s.Stream.Lookups, Former: s.Former,
	}
	for _, m := range s.Columns {
		if m.Name == s.Time.Column {
			d.Columns = []tidemill.MemorySpec{m}
		}
	}
	if d.Sum {
		stated := *s
		if s.Choice != nil { // the features were inferred, possibly from the lines
			stated.Features = nil
		}
		d.Kept = slices.Compact(slices.Sorted(slices.Values(used.Columns(&stated))))
	}
	return d
}

// Keeps reports whether the output has values in a column. A condition may spell a name in another case.
func (d *Definition) Keeps(column string) bool {
	isColumn := func(name string) bool { return strings.EqualFold(name, column) }
	return !d.Sum || slices.ContainsFunc(d.Kept, isColumn) || lookup.Giving(d.Lookups, column) != nil
}

// Serves reports whether the output for d is also that for o, apart from further columns.
func (d *Definition) Serves(o *Definition) bool {
	own, _ := json.Marshal(d.Lookups) // look-ups always marshal
	other, _ := json.Marshal(o.Lookups)
	sameJoins := len(d.Lookups)+len(o.Lookups) == 0 || bytes.Equal(own, other)
	return d.Equal(o) && sameJoins && !slices.ContainsFunc(o.Kept, func(name string) bool { return !d.Keeps(name) })
}

// storedTime returns the column of the topic that holds the times, and their format if they are names of periods.
func (d *Definition) storedTime() (string, *series.PeriodFormat) {
	column, format := series.PeriodColumnOf(d.spec())
	return cmp.Or(column, d.Time.Column), format
}

// Equal reports whether two definitions give the same times, keys and labels, whatever releases began them.
func (d *Definition) Equal(o *Definition) bool {
	sameKey := slices.Equal(slices.Sorted(slices.Values(d.By)), slices.Sorted(slices.Values(o.By)))
	times := d.Time
	times.Instants = o.Time.Instants // it depends on the rows that a submit has seen, and moves no step
	return sameKey && d.Step == o.Step && d.Anchor == o.Anchor && d.Label == o.Label && times == o.Time && d.Where == o.Where && d.Sum == o.Sum
}

// spec returns a partial job that reads the same labels and times.
func (d *Definition) spec() *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Column: d.Label, Type: tidemill.Regression}, Time: d.Time, Columns: d.Columns, Where: d.Where, Former: d.Former}
}

// TopicName returns the name of the topic that holds the rows of another topic with their rows of 0. Jobs with different
// definitions need different topics, which n numbers from 1.
func TopicName(source string, n int) string {
	if n > 1 {
		return source + ".filled-" + strconv.Itoa(n)
	}
	return source + ".filled"
}

var topicSuffix = regexp.MustCompile(`\.filled(-[0-9]+)?$`)

// SourceTopic is the inverse of TopicName. It returns any other name unchanged.
func SourceTopic(filled string) string { return topicSuffix.ReplaceAllString(filled, "") }
