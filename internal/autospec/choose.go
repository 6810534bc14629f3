package autospec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
)

// Sample is some rows of a topic: for each partition, parts of it in the order of their offsets.
type Sample [][]arrow.RecordBatch

// Release frees all parts.
func (s Sample) Release() {
	for _, p := range s {
		for _, r := range p {
			r.Release()
		}
	}
}

// Limits of what a model is given. Second readings of numbers are dropped beyond mostInputs, whole columns beyond
// mostColumns.
const (
	mostInputs  = 256
	mostColumns = 2000
	perNumber   = 4 // inputs that a number becomes
)

// These reasons in a Choice mark what the job has asked for, as opposed to what was inferred. They are stored with jobs, so they must not change.
const (
	whyIgnored = "the job ignores it"
	whyGiven   = ", as the job says"
)

// Ignored reports whether a column was left out because the job asked for that.
func Ignored(u tidemill.ColumnUse) bool { return u.As == tidemill.AsLeftOut && u.Why == whyIgnored }

// TaskGiven reports whether the job has set the label's type.
func TaskGiven(c *tidemill.Choice) bool { return strings.HasSuffix(c.Label, whyGiven) }

// Choose fills in what s leaves open: the label's type and classes, an architecture, and features of every column that can
// help, with s.Choice, which says why. labels counts the label's values, where more rows than the sample's were looked at; nil: the sample's are
// counted. With an empty sample the schema alone decides. The error wraps tidemill.ErrInvalid and says which part of the spec
// it is about.
func Choose(s *tidemill.Spec, schema *arrow.Schema, sample Sample, labels *Labels) error {
	var parts []arrow.RecordBatch
	var ends []int
	n := 0
	for _, p := range sample {
		for _, r := range p {
			parts, n = append(parts, r), n+int(r.NumRows())
		}
		ends = append(ends, n)
	}
	c := &chooser{s: s, choice: &tidemill.Choice{Rows: n}, ends: ends}
	if err := c.named(schema); err != nil {
		return err
	}
	target := schema.Field(schema.FieldIndices(s.Label.Column)[0])
	if labels == nil {
		labels = NewLabels(s.Label.Column).Keeping()
		for _, p := range parts {
			labels.Add(p)
		}
	}
	c.rows = labels.rows + labels.missing
	open := s.Label.Type == "" && s.Label.AtLeast == nil && len(s.Label.Classes)+len(s.Label.Positive)+len(s.Label.Negative) == 0
	given := s.Label.Type != ""
	if err := c.label(target, labels); err != nil {
		return err
	}
	if given && !TaskGiven(c.choice) {
		c.choice.Label += whyGiven
	}
	if open {
		c.keep(labels.Former)
	}
	c.chooseOffset(labels)
	leaks := labels.leaks(s.Label.Type)
	for _, f := range schema.Fields() {
		switch {
		case f.Name == s.Label.Column:
			c.use(f.Name, tidemill.AsLabel, c.choice.Label)
			continue
		case f.Name == s.Weight:
			c.use(f.Name, tidemill.AsWeight, "how much each row counts")
			continue
		case slices.Contains(s.Ignore, f.Name):
			c.use(f.Name, tidemill.AsLeftOut, whyIgnored)
			continue
		case f.Name == s.Dedup.Column && f.Name != s.Time.Column:
			c.use(f.Name, tidemill.AsLeftOut, "it identifies the row (dedup.column)")
			continue
		}
		if feature.IsVector(f.Type) && cmp.Or(s.Rules, tidemill.RulesNow) >= tidemill.RulesLanes {
			c.vector(f.Name, parts)
			continue
		}
		col := read(f, parts)
		c.column(f, col)
		use := &c.choice.Columns[len(c.choice.Columns)-1]
		if use.As == tidemill.AsLeftOut {
			continue
		}
		if share := leaks.explains(f, use.As == tidemill.AsTime || use.As == tidemill.AsDate); share >= giveaway {
			use.Tells = share
			c.note("column %q alone tells %.0f %% of the label: if it is known only once the label is, leave it out with ignore: [%s]", f.Name, 100*share, f.Name)
		}
	}
	if len(c.found) == 0 {
		return &tidemill.InputError{What: fmt.Sprintf("no column beside the label %q can help to predict it", s.Label.Column), Remedy: "list features in the job, or give rows with more columns"}
	}
	if s.Architecture.Kind == "" {
		s.Architecture.Kind = c.learner()
	}
	c.fit()
	s.Features, s.Ignore = c.features(), nil
	s.Choice = c.choice
	return nil
}

// named checks that the columns that the spec names are there.
func (c *chooser) named(schema *arrow.Schema) error {
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	for _, want := range append([]string{c.s.Label.Column}, c.s.Ignore...) {
		if slices.Contains(names, want) {
			continue
		}
		remedy := "it has " + strings.Join(names[:min(len(names), 12)], ", ")
		if len(names) > 12 {
			remedy += fmt.Sprintf(" and %d more", len(names)-12)
		}
		if near := tidemill.Nearest(want, names); near != "" {
			remedy = fmt.Sprintf("did you mean %q?", near)
		}
		return tidemill.Invalid("topic %q has no column %q", remedy, c.s.Stream.Topic, want)
	}
	return nil
}

// chooser is a choice under way.
type chooser struct {
	s      *tidemill.Spec
	choice *tidemill.Choice
	ends   []int // of the partitions' rows in the sample
	rows   int   // of the topic, as far as they were counted
	found  []found
}

// found is a column that becomes features.
type found struct {
	name     string
	as       string
	subtract float64
	parts    []string // of a time
	years    string   // the expression of a time as a number of years; "": it does not count as one
	clock    bool     // text is of times of day
	length   bool     // the length of a text is a number too
	elements int      // the vector's length, if it is one
}

func (c *chooser) use(name, as, why string) {
	c.choice.Columns = append(c.choice.Columns, tidemill.ColumnUse{Name: name, As: as, Why: why})
}

func (c *chooser) note(format string, args ...any) {
	c.choice.Notes = append(c.choice.Notes, fmt.Sprintf(format, args...))
}

// add takes a column for as.
func (c *chooser) add(f found, why string) {
	c.use(f.name, f.as, why)
	c.found = append(c.found, f)
}

// vector uses a column of lists of floats if they all have the same length, and the job's vectors stay within mostColumns numbers.
func (c *chooser) vector(name string, parts []arrow.RecordBatch) {
	var lists []arrow.Array
	for _, part := range parts {
		for _, at := range part.Schema().FieldIndices(name) {
			lists = append(lists, part.Column(at))
		}
	}
	length, same := feature.VectorLength(lists)
	total := length
	for _, f := range c.found {
		total += f.elements
	}
	switch {
	case length == 0 || !same:
		c.use(name, tidemill.AsLeftOut, "lists of numbers without one length; a vector has the same length in every row")
	case total > mostColumns:
		c.use(name, tidemill.AsLeftOut, fmt.Sprintf("a vector of %d numbers; list it under features to use more than %d", length, mostColumns))
	default:
		c.add(found{name: name, as: tidemill.AsVector, elements: length}, fmt.Sprintf("a list of %d numbers in every row", length))
	}
}

// column decides what a column is.
func (c *chooser) column(f arrow.Field, col *column) {
	facts := col.factsOf(c.ends)
	empty := ""
	if facts.n == 0 && col.len() > 0 {
		empty = "; none of the rows looked at has a value"
	}
	switch col.kind {
	case other:
		c.use(f.Name, tidemill.AsLeftOut, fmt.Sprintf("models do not read the type %s", f.Type))
	case list:
		c.add(found{name: f.Name, as: tidemill.AsWords}, "a list of values"+empty)
	case boolean:
		c.add(found{name: f.Name, as: tidemill.AsNumber}, "true and false"+empty)
	case moment:
		facts.unit = 1
		c.time(f.Name, col, facts, "times")
	case text:
		c.text(f.Name, col, facts, empty)
	default:
		c.number(f.Name, col, facts, empty)
	}
}

func (c *chooser) number(name string, col *column, f facts, empty string) {
	switch {
	case f.n == 0 && col.whole:
		c.add(found{name: name, as: tidemill.AsBoth}, "whole numbers, by their type"+empty)
		return
	case f.n == 0:
		c.add(found{name: name, as: tidemill.AsNumber}, "numbers, by their type"+empty)
		return
	case f.unit > 0:
		c.time(name, col, f, "Unix times")
		return
	case f.numbersRows(name, c.rows):
		c.use(name, tidemill.AsLeftOut, "it counts the rows")
		return
	case f.wide && f.distinct < f.n:
		c.add(found{name: name, as: tidemill.AsCategory}, fmt.Sprintf("whole numbers of up to %d digits, %d different in %d rows: ids", len(short(max(f.high, -f.low))), f.distinct, f.n))
		return
	}
	found := found{name: name, as: tidemill.AsNumber}
	if math.Abs(f.mean) > 1e4*f.sd && f.sd > 0 {
		// Models compute in 32 bits, in which small differences of large numbers are lost.
		found.subtract = math.Round(f.mean)
	}
	why := fmt.Sprintf("numbers from %s to %s", short(f.low), short(f.high))
	switch {
	case f.distinct == 1:
		why = fmt.Sprintf("always %s so far", short(f.low))
	case f.distinct > 2 && f.whole:
		found.as = tidemill.AsBoth
		why = fmt.Sprintf("whole numbers from %s to %s", short(f.low), short(f.high))
	case f.distinct > 2 && f.distinct*20 <= f.n:
		found.as = tidemill.AsBoth
		why = fmt.Sprintf("%d different numbers", f.distinct)
	}
	c.add(found, why)
}

func (c *chooser) text(name string, col *column, f facts, empty string) {
	switch {
	case f.n == 0:
		c.add(found{name: name, as: tidemill.AsCategory}, "text, by its type"+empty)
	case f.times:
		c.time(name, col, f, "times")
	case f.clocks && f.distinct > 2:
		c.add(found{name: name, as: tidemill.AsTime, clock: true}, "times of day: the hour counts, and the time as a number of hours")
	case f.words > 1.2 && f.distinct > 20:
		found, why := found{name: name, as: tidemill.AsWords}, fmt.Sprintf("text of %.1f words on average", f.words)
		if 2*f.distinct <= f.n {
			found.as, why = tidemill.AsNamed, fmt.Sprintf("%s, %d different in %d rows", why, f.distinct, f.n)
		}
		// A computed column cannot be made of another one.
		found.length = found.as == tidemill.AsWords && cmp.Or(c.s.Rules, tidemill.RulesNow) >= tidemill.RulesLanes && !computed(c.s, name)
		if most := c.words(); f.longest > most {
			why += fmt.Sprintf("; the first %d of a text count, the longest has %d", most, f.longest)
		}
		c.add(found, why)
	case f.distinct == f.n && f.n >= minUnique:
		c.add(found{name: name, as: tidemill.AsCategory}, "text, another one in each row: it helps only if values come again")
	default:
		if f.amounts && f.distinct > 2 {
			c.note("column %q is text such as %q: written as plain numbers it would be read by its size", name, col.first())
		}
		c.add(found{name: name, as: tidemill.AsCategory}, fmt.Sprintf("text, %d different in %d rows", f.distinct, f.n))
	}
}

// seconds returns the Unix time of row i. unit is how many of the column's numbers make a second; 0: it is text.
func (c *column) seconds(i int, unit float64) float64 {
	if c.kind == text {
		t, _ := tidemill.ParseTime(strings.TrimSpace(c.texts[i]))
		return float64(t.Unix())
	}
	return c.numbers[i] / unit
}

// time takes those parts of a time that are not the same in all rows, and of another time than the row's own the years too. f.unit is how many of the
// column's numbers make a second.
func (c *chooser) time(name string, col *column, f facts, what string) {
	const day, year = 86400, 365.2425 * 86400
	hours, days, months := map[int]bool{}, map[int]bool{}, map[time.Month]bool{}
	low, high, last := math.Inf(1), math.Inf(-1), math.Inf(-1)
	part, falls := 0, 0
	for i, ok := range col.present {
		for part < len(c.ends) && i >= c.ends[part] {
			part, last = part+1, math.Inf(-1)
		}
		if !ok {
			continue
		}
		sec := col.seconds(i, f.unit)
		if sec < last {
			falls++
		}
		last, low, high = sec, min(low, sec), max(high, sec)
		hours[int(math.Floor(sec/3600))%24] = true
		days[int(math.Floor(sec/day))%7] = true
		months[time.Unix(int64(sec), 0).UTC().Month()] = true
	}
	found := found{name: name, as: tidemill.AsTime}
	if len(hours) != 1 {
		found.parts = append(found.parts, tidemill.PartHour)
	}
	if len(days) != 1 {
		found.parts = append(found.parts, tidemill.PartWeekday)
	}
	own := 20*falls <= f.n
	if len(found.parts) > 0 && (own || len(months) != 1) { // of a log that began lately, months are to come
		found.parts = append(found.parts, tidemill.PartWeek, tidemill.PartMonth)
	}
	if len(found.parts) == 0 {
		c.use(name, tidemill.AsLeftOut, what+ofOneHour)
		return
	}
	why := fmt.Sprintf("%s: the %s count", what, listed(found.parts))
	if !own && high-low >= leastYears*year {
		found.as, found.years = tidemill.AsDate, yearsOf(name, col.kind, f.unit)
		why += ", and the time as a number of years, as rows do not come in its order"
	} else {
		why += neverAgain
	}
	c.add(found, why)
}

// neverAgain ends the reason for using only the parts of a time.
const neverAgain = ", the time itself never comes again"

// ofOneHour ends the reason for leaving out a column whose times in the sample all lie in one hour.
const ofOneHour = " of one hour: later ones will be others"

// HoldsTimes reports whether a column may be the rows' event time, even if the model does not use it.
func HoldsTimes(u tidemill.ColumnUse) bool {
	return u.As == tidemill.AsTime || u.As == tidemill.AsLeftOut && strings.HasSuffix(u.Why, ofOneHour)
}

// TimeColumns returns the columns that hold dates or moments in a sample: as timestamps, as text or as Unix times.
func TimeColumns(schema *arrow.Schema, sample []arrow.RecordBatch) (names []string) {
	for _, f := range schema.Fields() {
		col := read(f, sample)
		c := &chooser{s: &tidemill.Spec{}, choice: &tidemill.Choice{}, ends: []int{col.len()}}
		c.column(f, col)
		ofDay := len(c.found) > 0 && c.found[0].clock
		if u := c.choice.Columns[0]; !ofDay && (HoldsTimes(u) || u.As == tidemill.AsDate) {
			names = append(names, f.Name)
		}
	}
	return names
}

// leastYears is how many years the times of a column span whose number may tell something.
const leastYears = 2

// yearsOf is the expression of a time as years since 1970.
func yearsOf(name string, k kind, unit float64) string {
	seconds := quoted(name)
	switch k {
	case text:
		seconds = "EXTRACT(EPOCH FROM CAST(" + seconds + " AS TIMESTAMP))"
	case moment:
		seconds = "EXTRACT(EPOCH FROM " + seconds + ")"
	}
	return seconds + " / " + strconv.FormatFloat(31_556_952*max(1, unit), 'f', -1, 64)
}

// quoted is a column's name in an expression.
func quoted(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// listed joins words as people do.
func listed(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// first is the first value that is there.
func (c *column) first() string {
	for i, ok := range c.present {
		if ok {
			return c.write(i)
		}
	}
	return ""
}

// short writes a number for people.
func short(x float64) string {
	if x == math.Trunc(x) && math.Abs(x) < 1e15 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.4g", x)
}

// fit leaves out what a model would not take: second readings first, then whole columns.
func (c *chooser) fit() {
	inputs := 1
	for _, f := range c.found {
		inputs += f.inputs()
	}
	if inputs > mostInputs {
		dropped := 0
		for i := range c.found {
			if c.found[i].as == tidemill.AsBoth {
				c.found[i].as = tidemill.AsNumber
				at := slices.IndexFunc(c.choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == c.found[i].name })
				c.choice.Columns[at].As = tidemill.AsNumber
				dropped++
			}
		}
		if dropped > 0 {
			c.note("the table is wide: %d columns of whole numbers are read as numbers alone, not as categories too", dropped)
		}
	}
	if len(c.found) > mostColumns {
		for _, f := range c.found[mostColumns:] {
			at := slices.IndexFunc(c.choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == f.name })
			c.choice.Columns[at].As, c.choice.Columns[at].Why = tidemill.AsLeftOut, fmt.Sprintf("a model takes %d columns", mostColumns)
		}
		c.note("the table has more columns than a model takes: the first %d are used; list features to choose others", mostColumns)
		c.found = c.found[:mostColumns]
	}
}

func (f found) inputs() int {
	switch f.as {
	case tidemill.AsNumber:
		return perNumber
	case tidemill.AsVector:
		return perNumber * f.elements
	case tidemill.AsBoth:
		return perNumber + 1
	case tidemill.AsNamed:
		return 2
	}
	n := len(f.parts)
	if f.years != "" {
		n += perNumber
	}
	if f.clock {
		n += perNumber + 1
	}
	return max(1, n)
}

// byCount sorts values by how often they occur, the most frequent first.
func byCount(counts map[string]int) []string {
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) })
}
