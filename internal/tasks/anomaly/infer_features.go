package anomaly

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// InferFeatures completes the features of a job, whether its file lists them or not.
func (Task) InferFeatures(ctx context.Context, j *autospec.Job) error {
	if _, err := j.Doc.Columns(j.Info.Schema); err != nil {
		return err
	}
	if !j.Doc.Open() { // errors in the file come first
		if err := j.Doc.CheckColumns(j.Info.Schema); err != nil {
			return err
		}
	}
	return j.Doc.Fill(func(s *tidemill.Spec) error {
		keepRowsInSequence(j, s)
		var was *tidemill.Spec
		if j.Origin != nil && task.Of(j.Origin) == task.Anomalies {
			was = j.Origin
		}
		if s.Features == nil && was != nil {
			s.Features, s.Ignore, s.Choice = was.Features, nil, was.Choice
			s.Time.Column = cmp.Or(s.Time.Column, was.Time.Column)
			autospec.InheritDerivedColumns(s, was)
			return nil
		}
		sample, err := j.Sample(ctx)
		defer sample.Release()
		if err != nil {
			return err
		}
		if err := chooseFeatures(ctx, j, s, was, sample); err != nil {
			return j.Doc.ErrorAt("anomalies", err)
		}
		if was != nil {
			copySteps(s, was)
		}
		return chooseSteps(ctx, j, s)
	})
}

// keepRowsInSequence resets the keys with which a job would score a row before it has counted all earlier rows.
func keepRowsInSequence(j *autospec.Job, s *tidemill.Spec) {
	t := &s.Train
	if t.Lanes <= 1 && t.Staleness == 0 && t.Order != tidemill.OrderOff {
		return
	}
	t.Lanes, t.Round, t.Staleness, t.HotRows, t.HotBatches, t.Order = 0, 0, 0, 0, 0, ""
	j.Note("the job scores each row after all earlier rows, so it has one lane, no staleness and one order of rows")
}

// chooseFeatures infers the features of s if it lists none. Otherwise it replaces each plain time by its half hour and
// weekday and each plain message by its template, and drops plain columns of the key. If s names no time column, it gets the
// first one whose times increase. was is the spec of the job that s starts from, or nil.
func chooseFeatures(ctx context.Context, j *autospec.Job, s, was *tidemill.Spec, sample autospec.TopicRowSample) error {
	schema := feature.SchemaWithComputedColumns(s, j.Info.Schema)
	c, err := autospec.NewChooser(s, schema, sample)
	if err != nil {
		return err
	}
	times := c.TimeColumns(schema)
	for _, name := range times {
		used := s.Features == nil || slices.ContainsFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == name })
		if s.Time.Column != "" || !used || slices.Contains(s.Ignore, name) || autospec.NameSuggestsBirthDate(name) {
			continue
		}
		rises, err := j.Rises(ctx, *s, name)
		if err != nil {
			return err
		}
		if rises {
			s.Time.Column = name
		}
	}
	logs := logColumns{c, s, schema}
	if s.Features != nil {
		s.Features = adaptFeatures(s, times)
		return logs.adaptListedTexts(was, j.Note)
	}

	for _, f := range schema.Fields() {
		inferColumnUse(c, s, logs, f)
	}
	addWindowFeatures(c, s, schema)
	s.Architecture.Kind = cmp.Or(s.Architecture.Kind, tidemill.Auto)
	uses := c.Trim()
	if len(uses) == 0 {
		return tidemill.Invalid("no column is usable for finding unusual rows", "list features in the job, or provide rows with numbers or categories")
	}
	if len(s.Anomalies.By) == 0 {
		suggestKeyColumns(c, schema, uses)
	}
	c.Finish("no label: the job scores how unusual each row is")
	return nil
}

// inferColumnUse infers how the job uses a column.
func inferColumnUse(c *autospec.Chooser, s *tidemill.Spec, logs logColumns, f arrow.Field) {
	facts := c.Facts(f)
	switch {
	case slices.Contains(s.Anomalies.By, f.Name):
		c.Record(f.Name, tidemill.AsKey, "each row is compared with the earlier rows of its key")
	case slices.Contains(s.Ignore, f.Name):
		c.Ignore(f.Name)
	case f.Name == s.Time.Column:
		c.Record(f.Name, tidemill.AsTime, "the event time: uses the half hour of the day and the weekday")
		c.Add(autospec.Use{Column: f.Name, As: tidemill.AsTime, Parts: timeParts()})
	case f.Name == s.Dedup.Column:
		c.Record(f.Name, tidemill.AsLeftOut, "it identifies the row (dedup.column)")
	case nameSuggestsLabel(f.Name) && facts.Distinct <= 2:
		c.Record(f.Name, tidemill.AsLeftOut, "it looks like a label, which later rows will not have")
	case logs.inferUse(f, facts):
	case facts.RowID:
		c.Record(f.Name, tidemill.AsLeftOut, "it differs in nearly every row, as an id does")
	default:
		c.Infer(f, func(u *autospec.Use) { adaptUse(c, u, facts) })
	}
}

// adaptUse changes the use that a column has in a job with a label to one whose values can be counted.
func adaptUse(c *autospec.Chooser, u *autospec.Use, facts autospec.ColumnFacts) {
	switch {
	case u.As == tidemill.AsWords:
		u.As, u.Why = tidemill.AsLeftOut, "lists and texts of several words are not counted"
	case u.TimeOfDay:
		*u = autospec.Use{Column: c.AddHoursColumn(u.Column), As: tidemill.AsNumber, Why: "times of day, as a number of hours"}
	case u.Parts != nil:
		u.As, u.Parts, u.Why = tidemill.AsTime, timeParts(), "times: uses the half hour of the day and the weekday"
	case u.As == tidemill.AsNamed, facts.Boolean:
		u.As = tidemill.AsCategory
	case facts.Code:
		u.As, u.Why = tidemill.AsCategory, "whole numbers with the name of a code or an id"
	case u.As == tidemill.AsBoth:
		u.As = tidemill.AsNumber
	}
}

// addWindowFeatures makes a feature of each of the job's windowed aggregates, and of each expression over one.
func addWindowFeatures(c *autospec.Chooser, s *tidemill.Spec, schema *arrow.Schema) {
	perRow := feature.SchemaWithComputedColumns(s, schema)
	for _, m := range s.Columns {
		if m.Recent == "" && !perRow.HasField(m.Name) {
			c.Add(autospec.Use{Column: m.Name, As: tidemill.AsNumber})
		}
	}
}

// suggestKeyColumns names the categories that could be the key of a job that has none.
func suggestKeyColumns(c *autospec.Chooser, schema *arrow.Schema, uses []autospec.Use) {
	var names []string
	for _, u := range uses {
		if u.As != tidemill.AsCategory || !schema.HasField(u.Column) || len(names) == autospec.MaxKeys {
			continue
		}
		facts := c.Facts(schema.Field(schema.FieldIndices(u.Column)[0]))
		if facts.Distinct >= autospec.MinKeyValues && facts.Distinct < facts.Values {
			names = append(names, strconv.Quote(u.Column))
		}
	}
	if names != nil {
		c.Note("to find rows that are unusual only for their own user or device, name its column in anomalies.by, or with learn --by. Candidates are %s", autospec.JoinWithAnd(names))
	}
}

// timeParts are the parts of a time that the job counts. Longer cycles would be new for a year.
func timeParts() []string { return []string{tidemill.PartHalfHour, tidemill.PartWeekday} }

// adaptFeatures returns the features of s, with the changes that chooseFeatures describes. times names the columns of times.
func adaptFeatures(s *tidemill.Spec, times []string) []tidemill.FeatureSpec {
	all := []tidemill.FeatureSpec{}
	for _, f := range s.Features {
		switch plain := isPlain(f); {
		case plain && slices.Contains(s.Anomalies.By, f.Column):
		case plain && (f.Column == s.Time.Column || slices.Contains(times, f.Column)):
			for _, part := range timeParts() {
				all = append(all, tidemill.FeatureSpec{Name: cmp.Or(f.Name, f.Column) + "." + part, Column: f.Column, Part: part})
			}
		default:
			all = append(all, f)
		}
	}
	return all
}

// isPlain reports whether a feature names a column and no transform.
func isPlain(f tidemill.FeatureSpec) bool {
	return reflect.DeepEqual(f, tidemill.FeatureSpec{Name: f.Name, Column: f.Column})
}

// nameSuggestsLabel reports whether a column has a usual name of a label.
func nameSuggestsLabel(name string) bool {
	name = strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(name), "is"), "_")
	return slices.Contains([]string{"label", "labels", "class", "target", "y", "anomaly", "anomalous", "outlier", "attack", "fraud", "malicious", "verdict"}, name)
}
