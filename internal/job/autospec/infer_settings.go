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
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// # Specs are inferred at submit
//
// Integers are also used as categories, because values alone do not distinguish codes from quantities.
//
// A column that may leak the label is used, since only the user can tell. The only source of a computed label is certain to leak it.
//
// Rejected:
//   - Inference in the client. A job file should mean the same through every client.
//   - Inferring again as rows arrive. Features would change under a model that is being evaluated.

// TopicRowSample holds some rows of a topic. For each partition it has record batches in offset order.
type TopicRowSample [][]arrow.RecordBatch

// Release releases all record batches of the sample.
func (s TopicRowSample) Release() {
	for _, p := range s {
		for _, r := range p {
			r.Release()
		}
	}
}

// Limits on the size of a model. Beyond maxInputs, numeric columns are no longer used as categories too. Beyond
// maxColumns, whole columns are dropped.
const (
	maxInputs  = 256
	maxColumns = 2000
	perNumber  = 4 // number of model inputs that one numeric column becomes
)

// These reasons in a Choice mark settings that the job stated, as opposed to inferred settings. They are stored with
// jobs, so they must not change.
const (
	whyIgnored = "the job ignores it"
	whyGiven   = ", as the job says"
)

// IsExplicitlyIgnored reports whether a column was left out because the job lists it under ignore.
func IsExplicitlyIgnored(u tidemill.ColumnUse) bool {
	return u.As == tidemill.AsLeftOut && u.Why == whyIgnored
}

// IsLabelTypeGiven reports whether the job has set the label's type.
func IsLabelTypeGiven(c *tidemill.Choice) bool { return strings.HasSuffix(c.Label, whyGiven) }

// InferSettings infers the settings that s omits: the label's type and classes, the architecture, and features for every
// usable column. It records its reasons in s.Choice.
//
// labels holds counts of the label's values, which may cover more rows than the sample. If it is nil, the sample's
// labels are counted. With an empty sample, the schema alone decides. The error wraps tidemill.ErrInvalid and names the
// part of the spec that is wrong.
func InferSettings(s *tidemill.Spec, schema *arrow.Schema, sample TopicRowSample, labels *Labels) error {
	c, parts := newSettingsChooser(s, sample)
	if err := c.checkNamedColumnsExist(schema); err != nil {
		return err
	}
	target := schema.Field(schema.FieldIndices(s.Label.Column)[0])
	if labels == nil {
		labels = NewLabelCounts(s.Label.Column).EnableLeakCheckSampling()
		for _, p := range parts {
			labels.Add(p)
		}
	}
	c.rows = labels.rows + labels.missing
	open := s.Label.Type == "" && s.Label.AtLeast == nil && len(s.Label.Classes)+len(s.Label.Positive)+len(s.Label.Negative) == 0
	given := s.Label.Type != ""
	if err := c.inferLabel(target, labels); err != nil {
		return err
	}
	if given && !IsLabelTypeGiven(c.choice) {
		c.choice.Label += whyGiven
	}
	if open {
		c.alignLabelWithPreviousVersion(labels.Former)
	}
	c.chooseLabelOffset(labels)
	leaks := labels.newLeakCheck(s.Label.Type)
	periods, format := series.PeriodColumnOf(s)
	for _, f := range schema.Fields() {
		switch {
		case f.Name == s.Label.Column:
			c.recordColumnUseAndReason(f.Name, tidemill.AsLabel, c.choice.Label)
			continue
		case f.Name == s.Weight:
			c.recordColumnUseAndReason(f.Name, tidemill.AsWeight, "the weight of each row")
			continue
		case slices.Contains(s.Ignore, f.Name):
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, whyIgnored)
			continue
		case windowed.IsSoleLabelSource(s, f.Name):
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "the label is computed from it alone")
			continue
		case format != nil && f.Name == periods:
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, describePeriodColumn(s, format))
			continue
		case f.Name == s.Dedup.Column && f.Name != s.Time.Column:
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it identifies the row (dedup.column)")
			continue
		case len(s.Updates.ID) == 1 && f.Name == s.Updates.ID[0]:
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it identifies the row (updates.id)")
			continue
		}
		if feature.IsVector(f.Type) {
			c.useAsVector(f.Name, parts)
			continue
		}
		col := readColumn(f, parts)
		c.inferColumnUse(f, col)
		use := &c.choice.Columns[len(c.choice.Columns)-1]
		if use.As == tidemill.AsLeftOut {
			continue
		}
		if share := leaks.labelShareExplainedByColumn(f, use.As == tidemill.AsTime || use.As == tidemill.AsDate); share >= leakShare {
			use.Tells = share
			c.note("%s", leakNote(use))
		}
	}
	if len(c.found) == 0 {
		return &tidemill.InputError{What: fmt.Sprintf("no column other than the label %q is usable as a feature", s.Label.Column), Remedy: "list features in the job, or provide rows with more columns"}
	}
	if s.Architecture.Kind == "" {
		s.Architecture.Kind = c.defaultArchitecture()
	}
	c.trimFeaturesToModelLimits()
	s.Features, s.Ignore = c.buildFeatures(), nil
	s.Choice = c.choice
	return nil
}

// newSettingsChooser returns a chooser for a sample, and the sample's batches in one list.
func newSettingsChooser(s *tidemill.Spec, sample TopicRowSample) (c *settingsChooser, parts []arrow.RecordBatch) {
	c = &settingsChooser{s: s, choice: &tidemill.Choice{}}
	for _, p := range sample {
		for _, r := range p {
			parts = append(parts, r)
			c.choice.Rows += int(r.NumRows())
		}
		c.ends = append(c.ends, c.choice.Rows)
	}
	return c, parts
}

// checkNamedColumnsExist checks that the label column or the key's columns, and the ignored columns, exist in the schema.
func (c *settingsChooser) checkNamedColumnsExist(schema *arrow.Schema) error {
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	named := []string{c.s.Label.Column}
	if !task.Label.In(c.s) {
		named = task.Key(c.s)
	}
	for _, want := range slices.Concat(named, c.s.Ignore) {
		if slices.Contains(names, want) {
			continue
		}
		remedy := "its columns are " + strings.Join(names[:min(len(names), 12)], ", ")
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

// settingsChooser holds the state of one call to InferSettings.
type settingsChooser struct {
	s      *tidemill.Spec
	choice *tidemill.Choice
	ends   []int // row index at which each partition of the sample ends
	rows   int   // number of the topic's rows whose labels were counted, including missing labels
	found  []featureSourceColumn
}

// featureSourceColumn describes a column from which features will be made.
type featureSourceColumn struct {
	name     string
	as       string
	subtract float64
	parts    []string // parts of a time to use, such as hour and weekday
	years    string   // expression that converts the time to years; "" if the time is not used as a number
	clock    bool     // the texts are times of day
	length   bool     // the length of the text is also used, as a numeric feature
	elements int      // length of the vector; 0 if the column is not a vector
}

func (c *settingsChooser) recordColumnUseAndReason(name, as, why string) {
	c.choice.Columns = append(c.choice.Columns, tidemill.ColumnUse{Name: name, As: as, Why: why})
}

func (c *settingsChooser) note(format string, args ...any) {
	c.choice.Notes = append(c.choice.Notes, fmt.Sprintf(format, args...))
}

// addFeatureSourceColumn records how a column is used, and the reason.
func (c *settingsChooser) addFeatureSourceColumn(f featureSourceColumn, why string) {
	c.recordColumnUseAndReason(f.name, f.as, why)
	c.found = append(c.found, f)
}

// useAsVector uses a column of float lists as a vector. All lists must have the same length, and the job's vectors may have
// at most maxColumns elements in total.
func (c *settingsChooser) useAsVector(name string, parts []arrow.RecordBatch) {
	var lists []arrow.Array
	for _, part := range parts {
		for _, at := range part.Schema().FieldIndices(name) {
			lists = append(lists, part.Column(at))
		}
	}
	length, same := feature.MostCommonVectorLength(lists)
	total := length
	for _, f := range c.found {
		total += f.elements
	}
	switch {
	case length == 0 || !same:
		c.recordColumnUseAndReason(name, tidemill.AsLeftOut, "lists of numbers that are empty or differ in length; a vector needs the same length in every row")
	case total > maxColumns:
		c.recordColumnUseAndReason(name, tidemill.AsLeftOut, fmt.Sprintf("a vector of %d numbers; to use more than %d numbers in all, list it under features", length, maxColumns))
	default:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsVector, elements: length}, fmt.Sprintf("a list of %d numbers in every row", length))
	}
}

// isKeptBySums reports whether an empty column may have values later. In a job with series.sum, only joined columns may.
func (c *settingsChooser) isKeptBySums(name string) bool {
	return !c.s.Series.Sum || lookup.Giving(c.s.Stream.Lookups, name) != nil
}

// inferColumnUse infers how a column is used.
func (c *settingsChooser) inferColumnUse(f arrow.Field, col *column) {
	facts := col.summarize(c.ends)
	empty := ""
	if facts.n == 0 && col.len() > 0 {
		empty = "; empty in all sampled rows"
		if !c.isKeptBySums(f.Name) {
			c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it describes single rows, and their sums have no value")
			return
		}
	}
	if col.digitsPerDay > 0 {
		c.chooseTimeParts(f.Name, col, facts, "dates")
		return
	}
	switch col.kind {
	case other:
		c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, fmt.Sprintf("the type %s is not supported as a feature", f.Type))
	case list:
		c.addFeatureSourceColumn(featureSourceColumn{name: f.Name, as: tidemill.AsWords}, "a list of values"+empty)
	case boolean:
		c.addFeatureSourceColumn(featureSourceColumn{name: f.Name, as: tidemill.AsNumber}, "true or false"+empty)
	case moment:
		facts.unit = 1
		c.chooseTimeParts(f.Name, col, facts, "times")
	case text:
		c.inferTextColumnUse(f.Name, col, facts, empty)
	default:
		c.inferNumericColumnUse(f.Name, col, facts, empty)
	}
}

func (c *settingsChooser) inferNumericColumnUse(name string, col *column, f columnSummary, empty string) {
	switch {
	case f.n == 0 && col.whole:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsBoth}, "an integer type"+empty)
		return
	case f.n == 0:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsNumber}, "a floating-point type"+empty)
		return
	case f.unit > 0:
		c.chooseTimeParts(name, col, f, "Unix times")
		return
	case f.isRowNumber(name, c.rows):
		c.recordColumnUseAndReason(name, tidemill.AsLeftOut, "a row number")
		return
	case f.holdsLongIDs():
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsCategory}, fmt.Sprintf("integer ids of up to %d digits, %d distinct values in %d rows", len(numtext.Fixed(max(f.high, -f.low), 0)), f.distinct, f.n))
		return
	}
	found := featureSourceColumn{name: name, as: tidemill.AsNumber}
	if math.Abs(f.mean) > 1e4*f.sd && f.sd > 0 {
		// Models compute in float32, which loses small differences between large numbers.
		found.subtract = math.Round(f.mean)
	}
	if f.whole && NameSuggestsID(name) { // also with few values, because later rows may have more
		found.as = tidemill.AsBoth
	}
	why := fmt.Sprintf("numbers from %s to %s", numtext.Short(f.low), numtext.Short(f.high))
	switch {
	case f.distinct == 1:
		why = fmt.Sprintf("%s in all sampled rows", numtext.Short(f.low))
	case f.distinct > 2 && f.whole:
		found.as = tidemill.AsBoth
		why = fmt.Sprintf("whole numbers from %s to %s", numtext.Short(f.low), numtext.Short(f.high))
	case f.distinct > 2 && f.distinct*20 <= f.n:
		found.as = tidemill.AsBoth
		why = fmt.Sprintf("numbers with only %d distinct values", f.distinct)
	}
	c.addFeatureSourceColumn(found, why)
}

func (c *settingsChooser) inferTextColumnUse(name string, col *column, f columnSummary, empty string) {
	switch {
	case f.n == 0:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsCategory}, "a text type"+empty)
	case f.times:
		c.chooseTimeParts(name, col, f, "times")
	case f.clocks && f.distinct > 2:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsTime, clock: true}, "times of day: uses the hour, and the time as a number of hours")
	case f.words > phraseWords && f.distinct > 20:
		found, why := featureSourceColumn{name: name, as: tidemill.AsWords}, fmt.Sprintf("text of %.1f words on average", f.words)
		if 2*f.distinct <= f.n {
			found.as, why = tidemill.AsNamed, fmt.Sprintf("%s, %d distinct values in %d rows", why, f.distinct, f.n)
		}
		// A computed column cannot refer to another computed column.
		found.length = found.as == tidemill.AsWords && !IsComputedColumn(c.s, name)
		if most := c.wordsPerText(); f.longest > most {
			why += fmt.Sprintf("; only the first %d words of each text are used, and the longest has %d", most, f.longest)
		}
		c.addFeatureSourceColumn(found, why)
	case f.distinct == f.n && f.n >= minUnique:
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsCategory}, "text, unique in every sampled row: useful only if values repeat later")
	default:
		if f.amounts && f.distinct > 2 {
			c.note("column %q holds text such as %q and is used as a category; to use it as a number, remove the unit from its values", name, col.firstPresentValue())
		}
		c.addFeatureSourceColumn(featureSourceColumn{name: name, as: tidemill.AsCategory}, fmt.Sprintf("text, %d distinct values in %d rows", f.distinct, f.n))
	}
}

// unixSeconds returns the Unix time of row i. unit is the column's units per second, or 0 for a text column.
func (c *column) unixSeconds(i int, unit float64) float64 {
	if c.digitsPerDay > 0 {
		ms, _ := zone.ParseDigits(c.digitsAt(i))
		return float64(ms / 1000)
	}
	if c.kind == text {
		t, _ := tidemill.ParseTime(strings.TrimSpace(c.texts[i]))
		return float64(t.Unix())
	}
	return c.numbers[i] / unit
}

// chooseTimeParts chooses the features of a time column: the parts, such as hour or weekday, that vary in the sample. If the
// column is not the row's event time, the time in years may be used too. f.unit is the column's units per second.
func (c *settingsChooser) chooseTimeParts(name string, col *column, f columnSummary, what string) {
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
		sec := col.unixSeconds(i, f.unit)
		if sec < last {
			falls++
		}
		last, low, high = sec, min(low, sec), max(high, sec)
		hours[int(math.Floor(sec/3600))%24] = true
		days[int(math.Floor(sec/day))%7] = true
		months[time.Unix(int64(sec), 0).UTC().Month()] = true
	}
	found := featureSourceColumn{name: name, as: tidemill.AsTime}
	if len(hours) != 1 {
		found.parts = append(found.parts, tidemill.PartHour)
	}
	if len(days) != 1 {
		found.parts = append(found.parts, tidemill.PartWeekday)
	}
	own := 20*falls <= f.n
	if len(found.parts) > 0 && (own || len(months) != 1) { // A new topic may span only one month so far, but later months will follow.
		found.parts = append(found.parts, tidemill.PartWeek, tidemill.PartMonth)
	}
	if len(found.parts) == 0 {
		c.recordColumnUseAndReason(name, tidemill.AsLeftOut, what+ofOneHour)
		return
	}
	why := fmt.Sprintf("%s: uses the %s", what, JoinWithAnd(found.parts))
	if !own && high-low >= minYears*year {
		found.as, found.years = tidemill.AsDate, yearsSince1970Expr(col, f.unit)
		why += ", and the time as a number of years, because the rows are not sorted by it"
	} else {
		why += PartsOnly
	}
	c.addFeatureSourceColumn(found, why)
}

// PartsOnly is the end of the reason that is given when only the parts of a time are used.
const PartsOnly = ", but not the time itself, which never repeats"

// ofOneHour ends the explanation for leaving out a column whose sampled times all lie in one hour. ofOneHourBefore is
// the wording that earlier releases stored. MayBeEventTime searches stored jobs for both.
const (
	ofOneHour       = " within one hour: later rows will have other values"
	ofOneHourBefore = " of one hour: later ones will be others"
)

// MayBeEventTime reports whether a column may be the rows' event time, even if the model does not use it.
func MayBeEventTime(u tidemill.ColumnUse) bool {
	return u.As == tidemill.AsTime || u.As == tidemill.AsLeftOut && (strings.HasSuffix(u.Why, ofOneHour) || strings.HasSuffix(u.Why, ofOneHourBefore))
}

// TimeColumns returns the columns of a sample that hold dates or times, whether as timestamps, as text or as Unix
// times.
func TimeColumns(schema *arrow.Schema, sample []arrow.RecordBatch) (names []string) {
	for _, f := range schema.Fields() {
		col := readColumn(f, sample)
		c := &settingsChooser{s: &tidemill.Spec{}, choice: &tidemill.Choice{}, ends: []int{col.len()}}
		c.inferColumnUse(f, col)
		ofDay := len(c.found) > 0 && c.found[0].clock
		if u := c.choice.Columns[0]; !ofDay && (MayBeEventTime(u) || u.As == tidemill.AsDate) {
			names = append(names, f.Name)
		}
	}
	return names
}

// minYears is the number of years that a time column must span before it is used as a number.
const minYears = 2

// yearsSince1970Expr returns the expression that converts a time column to years since 1970.
func yearsSince1970Expr(col *column, unit float64) string {
	seconds := quoteColumn(col.name)
	if col.digitsPerDay > 0 {
		date := fmt.Sprintf("(CAST(%s AS DOUBLE) / %.0f)", seconds, col.digitsPerDay)
		return fmt.Sprintf("FLOOR(%[1]s / 10000) - 1970 + (FLOOR(%[1]s / 100) %% 100 - 1) / 12 + (%[1]s %% 100 - 1) / 372", date)
	}
	switch col.kind {
	case text:
		seconds = "EXTRACT(EPOCH FROM CAST(" + seconds + " AS TIMESTAMP))"
	case moment:
		seconds = "EXTRACT(EPOCH FROM " + seconds + ")"
	}
	return seconds + " / " + strconv.FormatFloat(31_556_952*max(1, unit), 'f', -1, 64)
}

// quoteColumn quotes a column's name for use in an expression.
func quoteColumn(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// JoinWithAnd joins words in the form "a, b and c".
func JoinWithAnd(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// firstPresentValue returns the first non-missing value, or "" if there is none.
func (c *column) firstPresentValue() string {
	for i, ok := range c.present {
		if ok {
			return c.formatValue(i)
		}
	}
	return ""
}

// trimFeaturesToModelLimits reduces the chosen features to the limits of a model. It first stops using numeric columns as categories, and
// then drops whole columns.
func (c *settingsChooser) trimFeaturesToModelLimits() {
	inputs := 1
	for _, f := range c.found {
		inputs += f.inputCount()
	}
	if inputs > maxInputs {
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
			c.note("to limit the model's size, %d numeric columns are used only as numbers, not also as categories", dropped)
		}
	}
	if len(c.found) > maxColumns {
		for _, f := range c.found[maxColumns:] {
			at := slices.IndexFunc(c.choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == f.name })
			c.choice.Columns[at].As, c.choice.Columns[at].Why = tidemill.AsLeftOut, fmt.Sprintf("beyond the limit of %d columns", maxColumns)
		}
		c.note("the table has too many columns, so only the first %d are used; list features to choose others", maxColumns)
		c.found = c.found[:maxColumns]
	}
}

func (f featureSourceColumn) inputCount() int {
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

// sortByFrequency sorts values by how often they occur, the most frequent first.
func sortByFrequency(counts map[string]int) []string {
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) })
}
