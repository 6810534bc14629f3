package forecast

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// shouldDetectSeries reports whether series are looked for in the rows of a job whose features inference has inferred.
func shouldDetectSeries(s *tidemill.Spec) bool {
	return !s.Series.Off && s.Label.Type == tidemill.Regression && s.Architecture.Kind == tidemill.Auto
}

// seriesSample holds the rows in which series are looked for.
type seriesSample struct {
	s      *tidemill.Spec
	schema *arrow.Schema
	table  table
	// labels holds the label of each row of table.
	labels []float64
	// instants is true if the times may have been written with an offset from UTC.
	instants bool
	// corrections is the number of repeated steps that DetectSeries took for corrections.
	corrections int
	// scanNewestRows passes on the topic's newest rows. It is nil if the sample has all rows.
	scanNewestRows func(visit func(arrow.RecordBatch) error) error
}

// newSeriesSample takes the labelled rows of log that satisfy the job's condition. It keeps the job's series.by, or else
// every column that may identify a series. The job must have a time column.
func newSeriesSample(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch) (*seriesSample, error) {
	plain := *s
	plain.Weight = ""
	truth, err := feature.NewLabelReader(&plain, schema)
	if err != nil {
		return nil, err
	}
	sample := &seriesSample{s: s, schema: schema}
	t := &sample.table
	if t.Clock, err = zone.New(s.Time.Zone); err != nil {
		return nil, err
	}
	for _, name := range seriesKeyCandidates(s, schema) {
		t.Columns = append(t.Columns, column{Name: name, Low: math.Inf(1), High: math.Inf(-1)})
	}
	if f, ok := schema.FieldsByName(s.Time.Column); ok {
		sample.instants = !zone.IsLocalTimeColumn(f[0])
	}

	clock, computed := feature.NewEventTimeReader(s, schema), feature.NewRows(s, schema)
	for _, batch := range log {
		rows, err := computed.FilterAndCompute(batch)
		if err != nil {
			return nil, err
		}
		labels, _, err := truth.Read(rows)
		if err == nil {
			err = sample.add(rows, labels, clock.Times(nil, rows))
		}
		rows.Release()
		if err != nil {
			return nil, err
		}
	}
	return sample, nil
}

// seriesKeyCandidates returns the columns that a seriesSample keeps.
func seriesKeyCandidates(s *tidemill.Spec, schema *arrow.Schema) (names []string) {
	if s.Series.By != nil {
		return slices.DeleteFunc(slices.Clone(s.Series.By), func(name string) bool { return !feature.SchemaWithComputedColumns(s, schema).HasField(name) })
	}
	others := append(windowed.LabelSourceColumns(s), s.Time.Column, s.Weight)
	periods, _ := series.PeriodColumnOf(s)
	for _, u := range columnUses(s, schema) {
		fields, ok := schema.FieldsByName(u.Name)
		if !ok || autospec.IsExplicitlyIgnored(u) || autospec.MayBeEventTime(u) || u.As == tidemill.AsDate || autospec.IsComputedColumn(s, u.Name) || slices.Contains(others, u.Name) || u.Name == periods {
			continue
		}
		t := fields[0].Type
		if feature.IsText(t) || feature.IsIntegerOrBool(t) || t.ID() == arrow.BOOL || arrow.IsFloating(t.ID()) {
			names = append(names, u.Name)
		}
	}
	return names
}

// columnUses returns how a job uses the topic's columns. For a job that lists its features, it returns only their names.
func columnUses(s *tidemill.Spec, schema *arrow.Schema) (uses []tidemill.ColumnUse) {
	if s.Choice != nil {
		return s.Choice.Columns
	}
	for _, f := range schema.Fields() {
		uses = append(uses, tidemill.ColumnUse{Name: f.Name})
	}
	return uses
}

// add appends the rows that have a label and a time.
func (x *seriesSample) add(rows arrow.RecordBatch, labels []float64, times []int64) error {
	usable := func(i int) bool { return times[i] != feature.NoTime && !math.IsNaN(labels[i]) }
	for i, ms := range times {
		if usable(i) {
			x.table.Times = append(x.table.Times, ms)
			x.labels = append(x.labels, labels[i])
		}
	}
	var reader feature.Reader
	ids := make([]uint64, len(times))
	for k := range x.table.Columns {
		c := &x.table.Columns[k]
		values := rows.Column(rows.Schema().FieldIndices(c.Name)[0])
		if err := reader.Keys(ids, 1, values); err != nil {
			return err
		}
		if err := c.addNumbers(&reader, values); err != nil {
			return err
		}
		for i, id := range ids {
			if usable(i) {
				c.Values = append(c.Values, id)
			}
		}
	}
	return nil
}

// addNumbers updates the facts about a column's numbers. It ignores values of other types.
func (c *column) addNumbers(reader *feature.Reader, values arrow.Array) error {
	if id := values.DataType().ID(); !arrow.IsInteger(id) && !arrow.IsFloating(id) {
		return nil
	}
	numbers := make([]float64, values.Len())
	if err := reader.Numbers(numbers, values); err != nil {
		return err
	}
	c.Numeric = true
	for i, x := range numbers {
		if values.IsValid(i) && !math.IsNaN(x) {
			c.Low, c.High, c.Fractions = min(c.Low, x), max(c.High, x), c.Fractions || x != math.Trunc(x)
		}
	}
	return nil
}

// Short reports whether the sample has too few distinct times to be sure of a step.
func (x *seriesSample) Short() bool {
	return len(slices.Compact(slices.Sorted(slices.Values(x.table.Times)))) < enoughTimes
}

// IsGroupedBySeries reports whether the rows go back to their first times, as those of a table that lists one series after another.
func (x *seriesSample) IsGroupedBySeries(step tidemill.Span) bool {
	times, jitter := x.table.Times, series.SpanMillis(step)/2
	for i := 1; i < len(times); i++ {
		if times[i] <= times[0]+jitter && times[i] < times[i-1]-jitter {
			return true
		}
	}
	return false
}

// DetectSeries returns the series in the sample, completing the settings that the job states. The result is not On if there are
// none. The note, which may be empty, is for the user.
func (x *seriesSample) DetectSeries() (found tidemill.SeriesSpec, note string, err error) {
	if x.s.Series.Sum {
		return x.detectSummedSeries()
	}
	if x.s.Series.Missing == tidemill.MissingIsZero {
		return x.detectSparseSeries()
	}
	found = x.s.Series
	stated := found.On() || found.By != nil || found.Periods != nil
	if found.On() && len(x.table.Times) == 0 {
		return found, "", nil
	}

	found, key, ok := x.table.findLooseSeries(found)
	x.corrections = key.Corrections
	switch {
	case !found.On():
		return found, x.noStepNote(), nil
	case stated && !ok && len(x.table.Columns) >= len(found.By) && !x.isSingleSeries(found.Step):
		return found, "", tidemill.Invalid("the topic has several rows per step of %s in one series", "name all columns that identify a series in series.by, or write a shorter series.step", found.Step)
	case !stated && !ok:
		return tidemill.SeriesSpec{}, x.noKeyNote(found.Step), nil
	case !stated && !key.Regular:
		why := fmt.Sprintf("many steps of the %s rows%s have no row", seriesFrequencyName(found.Step), describeSeriesKey(key.By))
		return tidemill.SeriesSpec{}, noSeriesNote(why, "say what that means, with learn --fill-zeros or --fill-zeros=false, or in series.missing"), nil
	}
	found.By = key.By
	what := fmt.Sprintf("%s %s series", numtext.Count(int64(key.Series)), seriesFrequencyName(found.Step))
	if key.Series <= 1 {
		what = "one " + seriesFrequencyName(found.Step) + " series"
	}
	return found, x.seriesNote(what, key.By), nil
}

// seriesNote describes the series that were found. what is a phrase such as "8 daily series".
func (x *seriesSample) seriesNote(what string, by []string) string {
	return fmt.Sprintf("the rows are %s%s. The model forecasts up to %s after the newest label", what, describeSeriesKey(by), tidemill.Span{Time: x.s.Label.Delay.Time})
}

// isSingleSeries reports whether the sample has one row per step without any key.
func (x *seriesSample) isSingleSeries(step tidemill.Span) bool {
	whole := table{Times: x.table.Times, Clock: x.table.Clock}
	_, ok := whole.CheckSeriesKey(step)
	return ok
}

// ConstantColumns returns the columns that have one value in the sample, and other values in the sample named later.
func (x *seriesSample) ConstantColumns(later *seriesSample) (names []string) {
	for k, c := range x.table.Columns {
		differs := func(id uint64) bool { return id != c.Values[0] }
		measure := later.table.Columns[k].rank(0) == notAKey
		if len(c.Values) > 0 && !measure && !slices.ContainsFunc(c.Values, differs) && slices.ContainsFunc(later.table.Columns[k].Values, differs) {
			names = append(names, c.Name)
		}
	}
	return names
}

// laterKeyColumns returns the columns that the key of found lacks in a sample of later rows, where more series may have begun.
func laterKeyColumns(later *seriesSample, found *tidemill.SeriesSpec) []string {
	key, _ := later.table.findBestKey(series.GridOf(found), found.By)
	return slices.DeleteFunc(key.By, func(name string) bool { return slices.Contains(found.By, name) })
}

// addSeriesKeyAndTimeInputs makes inputs of the key and the time of the job's series, if inference has left them out. In a small sample,
// the ids of many series look like row numbers, and weekly times look as if they never changed.
func addSeriesKeyAndTimeInputs(s *tidemill.Spec) {
	for i := range s.Choice.Columns {
		u := &s.Choice.Columns[i]
		if s.Series.On() && slices.Contains(s.Series.By, u.Name) { // the key of uneven series explains most of the label, and is no leak
			autospec.WithdrawLeakWarning(s.Choice, u)
		}
		switch {
		case u.As == tidemill.AsNumber && slices.Contains(s.Series.By, u.Name) && autospec.IsValidFeatureName(u.Name+"="):
			u.As, u.Why = tidemill.AsBoth, "it identifies a series"
			s.Features = append(s.Features, tidemill.FeatureSpec{Name: u.Name + "=", Column: u.Name, Hash: &tidemill.HashSpec{}})
		case !s.Series.On() || u.As != tidemill.AsLeftOut || autospec.IsExplicitlyIgnored(*u) || !autospec.IsValidFeatureName(u.Name+".weekday"):
		case slices.Contains(s.Series.By, u.Name):
			u.As, u.Why = tidemill.AsCategory, "it identifies a series"
			s.Features = append(s.Features, tidemill.FeatureSpec{Column: u.Name, Hash: &tidemill.HashSpec{}})
		case u.Name == s.Time.Column:
			parts := calendarParts(s.Series.Step)
			u.As, u.Why = tidemill.AsTime, "times: uses the "+autospec.JoinWithAnd(parts)+autospec.PartsOnly
			for _, part := range parts {
				s.Features = append(s.Features, tidemill.FeatureSpec{Name: u.Name + "." + part, Column: u.Name, Part: part})
			}
		}
	}
}

// calendarParts returns the parts of a time that vary from step to step.
func calendarParts(step tidemill.Span) []string {
	parts := []string{tidemill.PartHour, tidemill.PartWeekday, tidemill.PartWeek, tidemill.PartMonth}
	switch {
	case step.Months > 0:
		return parts[3:]
	case step.Time >= 7*oneDay:
		return parts[2:]
	case step.Time >= oneDay:
		return parts[1:]
	}
	return parts
}

func describeSeriesKey(by []string) string {
	if len(by) == 0 {
		return ""
	}
	return ", by " + autospec.JoinWithAnd(by)
}

// seriesFrequencyName returns a word such as "daily" for a step.
func seriesFrequencyName(step tidemill.Span) string {
	words := map[string]string{"1h": "hourly", "1d": "daily", "7d": "weekly", "1 month": "monthly", "3 months": "quarterly", "12 months": "yearly"}
	if word, ok := words[step.String()]; ok {
		return word
	}
	return step.String() + "-step"
}
