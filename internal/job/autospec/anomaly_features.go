package autospec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
)

// This file chooses the features of a job without a label.

// burstWindow is the length of the window in which a job with a key counts the key's rows.
const burstWindow = 10 * time.Minute

// ChooseAnomalyFeatures completes the features of a job without a label. If s lists none, it infers them as InferSettings does. Otherwise
// it replaces each plain time by its half hour and weekday, and drops plain columns of the key.
//
// sample has the job's computed columns. If s names no time column, it gets the first one for which sorted is true.
func ChooseAnomalyFeatures(s *tidemill.Spec, topic *arrow.Schema, sample TopicRowSample, sorted func(column string) (bool, error)) error {
	c, parts := newSettingsChooser(s, sample)
	schema := feature.SchemaWithComputedColumns(s, topic)
	if err := c.checkNamedColumnsExist(schema); err != nil {
		return err
	}
	times := TimeColumns(schema, parts)
	for _, name := range times {
		used := s.Features == nil || slices.ContainsFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == name })
		if s.Time.Column != "" || !used || slices.Contains(s.Ignore, name) || nameSuggestsBirthDate(name) {
			continue
		}
		rises, err := sorted(name)
		if err != nil {
			return err
		}
		if rises {
			s.Time.Column = name
		}
	}
	if s.Features != nil {
		s.Features = adaptFeaturesForAnomalies(s, times)
		return nil
	}

	for _, f := range schema.Fields() {
		c.inferAnomalyJobColumnUse(f, readColumn(f, parts))
	}
	c.addWindowFeatures(schema)
	if len(c.found) == 0 {
		return tidemill.Invalid("no column is usable for finding unusual rows", "list features in the job, or provide rows with numbers or categories")
	}
	s.Architecture.Kind = cmp.Or(s.Architecture.Kind, tidemill.Auto)
	c.trimFeaturesToModelLimits()
	c.suggestAnomalyKeyColumns(schema, parts)
	c.choice.Label = "no label: the job scores how unusual each row is"
	s.Features, s.Ignore, s.Choice = c.buildFeatures(), nil, c.choice
	return nil
}

// anomalyJobTimeParts are the parts of a time that a job without a label counts. Longer cycles would be new for a year.
func anomalyJobTimeParts() []string { return []string{tidemill.PartHalfHour, tidemill.PartWeekday} }

// adaptFeaturesForAnomalies returns the features of s, with the changes that ChooseAnomalyFeatures describes. times names the columns of times.
func adaptFeaturesForAnomalies(s *tidemill.Spec, times []string) []tidemill.FeatureSpec {
	all := []tidemill.FeatureSpec{}
	for _, f := range s.Features {
		switch plain := reflect.DeepEqual(f, tidemill.FeatureSpec{Name: f.Name, Column: f.Column}); {
		case plain && slices.Contains(s.Anomalies.By, f.Column):
		case plain && (f.Column == s.Time.Column || slices.Contains(times, f.Column)):
			for _, part := range anomalyJobTimeParts() {
				all = append(all, tidemill.FeatureSpec{Name: cmp.Or(f.Name, f.Column) + "." + part, Column: f.Column, Part: part})
			}
		default:
			all = append(all, f)
		}
	}
	return all
}

// inferAnomalyJobColumnUse infers how a job without a label uses a column.
func (c *settingsChooser) inferAnomalyJobColumnUse(f arrow.Field, col *column) {
	s, facts := c.s, col.summarize(c.ends)
	switch {
	case slices.Contains(s.Anomalies.By, f.Name):
		c.recordColumnUseAndReason(f.Name, tidemill.AsKey, "each row is compared with the earlier rows of its key")
	case slices.Contains(s.Ignore, f.Name):
		c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, whyIgnored)
	case f.Name == s.Time.Column:
		c.addFeatureSourceColumn(featureSourceColumn{name: f.Name, as: tidemill.AsTime, parts: anomalyJobTimeParts()}, "the event time: uses the half hour of the day and the weekday")
	case f.Name == s.Dedup.Column:
		c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it identifies the row (dedup.column)")
	case nameSuggestsLabel(f.Name) && facts.distinct <= 2:
		c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it looks like a label, which later rows will not have")
	case facts.n >= minUnique && 100*facts.distinct >= 99*facts.n && (col.kind == text && !facts.times || facts.whole && (facts.wide || nameSuggestsID(f.Name))):
		c.recordColumnUseAndReason(f.Name, tidemill.AsLeftOut, "it differs in nearly every row, as an id does")
	default:
		before := len(c.found)
		c.inferColumnUse(f, col)
		if len(c.found) > before {
			c.adaptToUnlabelled(col, facts)
		}
	}
}

// adaptToUnlabelled changes the use of the newest column from that in a job with a label to that in a job without one.
func (c *settingsChooser) adaptToUnlabelled(col *column, facts columnSummary) {
	f, use := &c.found[len(c.found)-1], &c.choice.Columns[len(c.choice.Columns)-1]
	f.subtract = 0 // the steps have a centre
	switch {
	case f.as == tidemill.AsWords:
		c.found, use.As, use.Why = c.found[:len(c.found)-1], tidemill.AsLeftOut, "lists and texts of several words are not counted"
		return
	case f.clock:
		*f = featureSourceColumn{name: c.addComputedColumn(&featureBuilder{names: c.columnsWithRecordedUse()}, f.name+".hours", timeOfDayToHoursExpr(f.name)), as: tidemill.AsNumber}
		use.Why = "times of day, as a number of hours"
	case f.parts != nil:
		*f = featureSourceColumn{name: f.name, as: tidemill.AsTime, parts: anomalyJobTimeParts()}
		use.Why = "times: uses the half hour of the day and the weekday"
	case f.as == tidemill.AsNamed, col.kind == boolean:
		f.as = tidemill.AsCategory
	case col.kind == number && facts.whole && nameSuggestsID(f.name):
		f.as, use.Why = tidemill.AsCategory, "whole numbers with the name of a code or an id"
	case f.as == tidemill.AsBoth:
		f.as = tidemill.AsNumber
	}
	use.As = f.as
}

// nameSuggestsLabel reports whether a column has a usual name of a label.
func nameSuggestsLabel(name string) bool {
	name = strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(name), "is"), "_")
	return slices.Contains([]string{"label", "labels", "class", "target", "y", "anomaly", "anomalous", "outlier", "attack", "fraud", "malicious", "verdict"}, name)
}

// addWindowFeatures makes a feature of each of the job's windowed aggregates. A job with a key and a time that has none gets the
// count of the key's recent rows, which shows bursts.
func (c *settingsChooser) addWindowFeatures(schema *arrow.Schema) {
	s, by := c.s, c.s.Anomalies.By
	name := strings.Join(by, "_") + "_" + windowed.Span(burstWindow)
	if len(by) > 0 && len(by) <= windowed.MaxBy && s.Time.Column != "" && !s.Remembers() && isValidFeatureName(name) && !schema.HasField(name) {
		s.Columns = append(slices.Clip(s.Columns), tidemill.MemorySpec{Name: name, Count: windowed.AllRows, By: by, Within: burstWindow})
		c.recordColumnUseAndReason(name, tidemill.AsCount, fmt.Sprintf("rows with the same %s within %s", joinWithAnd(by), windowed.Span(burstWindow)))
	}
	for _, m := range s.Columns {
		if m.Expr == "" && m.Recent == "" && !schema.HasField(m.Name) {
			c.found = append(c.found, featureSourceColumn{name: m.Name, as: tidemill.AsNumber})
		}
	}
}

// suggestAnomalyKeyColumns names the categories that could be the key of a job that has none.
func (c *settingsChooser) suggestAnomalyKeyColumns(schema *arrow.Schema, parts []arrow.RecordBatch) {
	var names []string
	for _, f := range c.found {
		if len(c.s.Anomalies.By) > 0 || f.as != tidemill.AsCategory || len(names) == maxKeys {
			continue
		}
		facts := readColumn(schema.Field(schema.FieldIndices(f.name)[0]), parts).summarize(c.ends)
		if facts.distinct >= minKeyValues && facts.distinct < facts.n {
			names = append(names, strconv.Quote(f.name))
		}
	}
	if names != nil {
		c.note("to find rows that are unusual only for their own user or device, name its column in anomalies.by, or with learn --by. Candidates are %s", joinWithAnd(names))
	}
}

// CopyNumericTransforms copies transform steps from the spec was to each numeric feature of s that has no steps.
func CopyNumericTransforms(s, was *tidemill.Spec) {
	for i := range s.Features {
		f := &s.Features[i]
		for _, old := range was.Features {
			if f.Steps == nil && old.Name == cmp.Or(f.Name, f.Column) && f.Hash == nil {
				f.Steps = old.Steps
			}
		}
	}
}

// ChooseNumericTransforms gives steps to the numbers of s that have none, from at most the given number of the topic's first rows. It
// returns notes for the job's author.
func ChooseNumericTransforms(s *tidemill.Spec, schema *arrow.Schema, log []arrow.RecordBatch, most int) (notes []string, err error) {
	complete := specWithDefaults(s)
	plan, memory, err := model.CompileFeaturesAndWindows(complete, schema)
	if err != nil {
		return nil, err
	}
	names := plan.DenseNames()
	samples := make([][]float64, len(names))
	err = forEachTrainableBatch(plan, memory, log, func(rows arrow.RecordBatch) error {
		for j := range samples {
			values, err := plan.Numbers(rows, j)
			if err != nil {
				return err
			}
			samples[j] = append(samples[j], values[:min(len(values), most-len(samples[j]))]...)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var unknown []string
	for i := range s.Features {
		j := slices.Index(names, complete.Features[i].Name)
		if j < 0 || s.Features[i].Steps != nil {
			continue
		}
		var known bool
		s.Features[i].Steps, known = feature.StepsSettingFromSample(samples[j])
		if !known {
			unknown = append(unknown, strconv.Quote(names[j]))
		}
		if n := len(samples[j]); notes == nil && n > 0 && n < minUnique {
			notes = append(notes, fmt.Sprintf("the usual range of each number was taken from only %d rows; submit the job again once the topic has %d", n, most))
		}
	}
	if unknown != nil {
		notes = append(notes, fmt.Sprintf("the topic's first rows have no value of %s, so only large changes will show there; set steps for such a feature, or submit the job again later", joinWithAnd(unknown)))
	}
	return notes, nil
}

// forEachTrainableBatch calls f with the rows of log that the job would train on, together with their windowed aggregates.
func forEachTrainableBatch(plan *feature.Plan, memory *windowed.Plan, log []arrow.RecordBatch, f func(arrow.RecordBatch) error) (err error) {
	var pages *windowed.Pages
	if memory != nil {
		pages = memory.NewPagesWithLimit(maxPages)
	}
	var next int64
	for _, rows := range log {
		rows.Retain()
		b := tidemill.Batch{Range: tidemill.Range{First: next, Next: next + rows.NumRows()}, Rows: rows}
		next = b.Range.Next
		if memory != nil {
			if b, err = memory.Follow(pages, b); err != nil {
				return err
			}
		}
		skipped := slices.DeleteFunc(plan.Check(b.Rows, true), func(r feature.BadRow) bool { return r.Cause == tidemill.Earlier })
		usable := feature.DropRows(b.Rows, skipped)
		b.Rows.Release()
		err = f(usable)
		usable.Release()
		if err != nil {
			return err
		}
	}
	return nil
}
