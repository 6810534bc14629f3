package autospec

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file has the parts of inference that a task under internal/tasks builds its own rules from.

// Job is a job that is being submitted, with access to its topic. The caller of a function releases the rows that it returns,
// also after an error.
type Job struct {
	Doc    *spec.Document
	Info   source.Info
	Origin *tidemill.Spec // spec of the job that this one starts from; nil without a warm start
	// Former is the label of the model's previous job, or nil.
	Former *tidemill.LabelSpec
	// DelayKnown is true if the job states its label delay, even as 0, or if the delay is implied.
	DelayKnown bool

	// Sample returns the rows from which features are inferred, with the job's computed columns.
	Sample func(context.Context) (TopicRowSample, error)
	// FirstRows returns the first n rows in the order in which a job with spec s reads them.
	FirstRows func(ctx context.Context, s *tidemill.Spec, n int64) ([]arrow.RecordBatch, error)
	// SpreadRows returns rows from several places of the topic.
	SpreadRows func(ctx context.Context, s *tidemill.Spec) ([]arrow.RecordBatch, error)
	// ScanNewestRows calls visit with about the last n rows of the topic, one partition after another.
	ScanNewestRows func(ctx context.Context, n int64, visit func(arrow.RecordBatch) error) error
	// Rises reports whether the times of a column increase within the partitions.
	Rises func(ctx context.Context, s tidemill.Spec, column string) (bool, error)
	// Note adds a note for the job's author.
	Note func(string)
}

// InferTimeColumn returns the first column that was inferred to hold times and whose times increase, or "".
func (j *Job) InferTimeColumn(ctx context.Context, s tidemill.Spec) (string, error) {
	for _, u := range s.Choice.Columns {
		if !MayBeEventTime(u) {
			continue
		}
		rises, err := j.Rises(ctx, s, u.Name)
		if err != nil {
			return "", err
		}
		if rises {
			return u.Name, nil
		}
	}
	return "", nil
}

// HasTimeColumn reports whether inference has found a column of times.
func HasTimeColumn(s *tidemill.Spec) bool {
	return slices.ContainsFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.As == tidemill.AsTime })
}

// InheritDerivedColumns copies to s the windowed aggregates and computed columns of the job whose features s reuses. was is
// that job's spec.
func InheritDerivedColumns(s, was *tidemill.Spec) {
	windows := !s.Remembers() && was.Remembers()
	if windows {
		column := s.Time.Column
		s.Time = was.Time
		s.Time.Column = cmp.Or(was.Time.Column, column)
	}
	for _, m := range was.Columns {
		read := slices.ContainsFunc(was.Features, func(f tidemill.FeatureSpec) bool { return f.Column == m.Name })
		has := slices.ContainsFunc(s.Columns, func(o tidemill.MemorySpec) bool { return o.Name == m.Name })
		if !has && (m.Expr == "" && windows || m.Expr != "" && read) {
			s.Columns = append(s.Columns, m)
		}
	}
}

// InheritSeries gives s the series of the job that it starts from, but keeps a series.missing that s states.
func InheritSeries(s, was *tidemill.Spec) {
	missing := cmp.Or(s.Series.Missing, was.Series.Missing)
	s.Series = was.Series
	s.Series.Missing = missing
}

// InheritAnchor gives s the series.anchor of the job that it starts from, if it has the same step and states no anchor.
func InheritAnchor(s, was *tidemill.Spec) {
	if s.Series.Anchor == "" && s.Series.Step == was.Series.Step {
		s.Series.Anchor = was.Series.Anchor
	}
}

// A Chooser collects the features of a job, column by column.
type Chooser struct {
	settings *settingsChooser
	sample   []arrow.RecordBatch
}

// NewChooser returns a Chooser for a sample, whose columns are those of schema. It fails if s names a column that schema lacks.
func NewChooser(s *tidemill.Spec, schema *arrow.Schema, sample TopicRowSample) (*Chooser, error) {
	settings, parts := newSettingsChooser(s, sample)
	return &Chooser{settings, parts}, settings.checkNamedColumnsExist(schema)
}

// TimeColumns returns the columns of schema that hold times.
func (c *Chooser) TimeColumns(schema *arrow.Schema) []string { return TimeColumns(schema, c.sample) }

// ColumnFacts describes the sampled values of a column.
type ColumnFacts struct {
	Values, Distinct int
	Boolean          bool
	Code             bool // the values are whole numbers, and the column has the name of a code or an id
	RowID            bool // the values look like ids, and nearly every row has another
	Text             bool // the column has a text type
	Phrases          bool // the values are texts of several words, other than times
}

// Facts describes a column of the sample.
func (c *Chooser) Facts(f arrow.Field) ColumnFacts {
	col := readColumn(f, c.sample)
	sum := col.summarize(c.settings.ends)
	ids := col.kind == text && !sum.times || sum.whole && (sum.wide || NameSuggestsID(f.Name))
	return ColumnFacts{
		Values: sum.n, Distinct: sum.distinct, Boolean: col.kind == boolean,
		Code:  col.kind == number && sum.whole && NameSuggestsID(f.Name),
		RowID: ids && sum.n >= minUnique && 100*sum.distinct >= 99*sum.n,
		Text:  col.kind == text, Phrases: col.kind == text && sum.words > phraseWords && !sum.times,
	}
}

// ValueCounts returns how often each value of a column of numbers or texts occurs in the sample. Numbers are formatted.
func (c *Chooser) ValueCounts(f arrow.Field) map[string]int {
	return readColumn(f, c.sample).valueCounts()
}

// Use says how a column becomes features.
type Use struct {
	Column    string
	As, Why   string   // as in tidemill.ColumnUse
	Parts     []string // the parts of a time that are used
	TimeOfDay bool     // the column's texts are times of day
}

// Record records the use of a column in the job's Choice. It makes no feature.
func (c *Chooser) Record(column, as, why string) {
	c.settings.recordColumnUseAndReason(column, as, why)
}

// Ignore records that the job lists a column under ignore.
func (c *Chooser) Ignore(column string) { c.Record(column, tidemill.AsLeftOut, whyIgnored) }

// Note adds a note to the job's Choice.
func (c *Chooser) Note(format string, args ...any) { c.settings.note(format, args...) }

// Add makes features of a column, without a record in the job's Choice.
func (c *Chooser) Add(u Use) {
	c.settings.found = append(c.settings.found, featureSourceColumn{name: u.Column, as: u.As, parts: u.Parts})
}

// Infer infers the use of a column as InferSettings does, but subtracts nothing from numbers. Unless the column is left out,
// adapt may change the use.
func (c *Chooser) Infer(f arrow.Field, adapt func(*Use)) {
	s := c.settings
	at := len(s.found)
	s.inferColumnUse(f, readColumn(f, c.sample))
	if len(s.found) == at {
		return
	}
	at = len(s.found) - 1
	found, record := &s.found[at], &s.choice.Columns[len(s.choice.Columns)-1]
	u := Use{Column: found.name, As: found.as, Why: record.Why, Parts: found.parts, TimeOfDay: found.clock}
	adapt(&u)
	if u.Column != found.name || u.Parts != nil {
		*found = featureSourceColumn{name: u.Column, parts: u.Parts}
	}
	found.as, found.subtract = u.As, 0
	record.As, record.Why = u.As, u.Why
	if u.As == tidemill.AsLeftOut {
		s.found = s.found[:at]
	}
}

// AddHoursColumn adds a computed column that holds a column's times of day as a number of hours, and returns its name.
func (c *Chooser) AddHoursColumn(column string) string {
	s := c.settings
	return s.addComputedColumn(&featureBuilder{names: s.columnsWithRecordedUse()}, column+".hours", timeOfDayToHoursExpr(column))
}

// AddComputedColumn adds a computed column to the job, and returns its name. That is want, unless a column of schema or of the
// job has this name.
func (c *Chooser) AddComputedColumn(schema *arrow.Schema, want, expr string) string {
	names := map[string]bool{}
	for _, f := range schema.Fields() {
		names[f.Name] = true
	}
	for _, m := range c.settings.s.Columns {
		names[m.Name] = true
	}
	return c.settings.addComputedColumn(&featureBuilder{names: names}, want, expr)
}

// Trim drops the columns that exceed the limits of a model, and returns the uses of the others.
func (c *Chooser) Trim() (kept []Use) {
	c.settings.trimFeaturesToModelLimits()
	for _, f := range c.settings.found {
		kept = append(kept, Use{Column: f.name, As: f.as, Parts: f.parts})
	}
	return kept
}

// Finish stores the features and the Choice in the job's spec. label says what the job predicts.
func (c *Chooser) Finish(label string) {
	s := c.settings
	s.choice.Label = label
	s.s.Features, s.s.Ignore, s.s.Choice = s.buildFeatures(), nil, s.choice
}
