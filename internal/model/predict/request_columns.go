package predict

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// RequestTimeColumn returns the column that a replica may fill with the time of the request, or nil. That column is the job's
// time.column, or else the only time column that the model reads.
func (m *Model) RequestTimeColumn() *feature.Column {
	spec, columns := m.Spec(), m.Columns()
	if len(columns) < 2 {
		return nil // the model's only column cannot be optional, or a request could be empty
	}
	parts := func(name string) bool {
		return slices.ContainsFunc(spec.Features, func(f tidemill.FeatureSpec) bool { return f.Column == name && f.Part != "" })
	}
	dated := func(name string) bool { // a date such as a date of birth must not default to now
		return spec.Choice != nil && slices.ContainsFunc(spec.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == name && u.As == tidemill.AsDate })
	}
	named := m.TopicHasColumn(spec.Time.Column) // false if the job has no time column or computes it from another
	var times []feature.Column
	for _, c := range columns {
		if lookup.Giving(spec.Stream.Lookups, c.Name) != nil {
			continue
		}
		if c.Name == spec.Time.Column || !named && !dated(c.Name) && (isTimestampOrDate(c.Type) || parts(c.Name)) {
			times = append(times, c)
		}
	}
	if len(times) != 1 {
		return nil
	}
	name := times[0].Name
	if isTimestampOrDate(times[0].Type) || task.Catalogue.In(spec) {
		return &times[0]
	}
	// Numbers and strings can encode a time in many ways. The encoding matters unless the model reads only parts such
	// as the hour and weekday.
	other := func(f tidemill.FeatureSpec) bool { return f.Column == name && f.Part == "" }
	if !parts(name) || slices.ContainsFunc(spec.Features, other) || len(m.Features().Computed()) > 0 {
		return nil
	}
	return &times[0]
}

func isTimestampOrDate(t arrow.DataType) bool {
	switch t.ID() {
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		return true
	}
	return false
}

// RequiredColumns returns the topic's columns that the model needs from requests, sorted. The event time is not among them, and joined
// columns are replaced by their keys.
func (m *Model) RequiredColumns() []string {
	lookups, names := lookup.Needed(m.Spec().Stream.Lookups, m.TopicInputs())
	for i := range lookups {
		names = slices.DeleteFunc(names, func(name string) bool { return name == lookups[i].At })
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Lookups returns the look-ups that give the model's joined inputs. The caller must not change them.
func (m *Model) Lookups() []tidemill.Lookup {
	if len(m.Spec().Stream.Lookups) == 0 {
		return nil
	}
	lookups, _ := lookup.Needed(m.Spec().Stream.Lookups, m.TopicInputs())
	return lookups
}

// TopicInputs returns the topic's columns that a prediction reads, sorted. The event time is not among them, nor are the columns
// that only training has.
func (m *Model) TopicInputs() []string {
	var names []string
	now := m.RequestTimeColumn()
	for _, c := range m.Columns() {
		if m.TopicHasColumn(c.Name) && (now == nil || c.Name != now.Name) {
			names = append(names, c.Name)
		}
	}
	if plan := m.WindowPlan(); plan.Aggregates() {
		for _, f := range plan.QueryInputColumns() {
			if !slices.ContainsFunc(plan.TimeFields(), func(t arrow.Field) bool { return t.Name == f.Name }) {
				names = append(names, f.Name)
			}
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(feature.TrainingOnlyColumns(m.Spec()), name) })
	slices.Sort(names)
	return slices.Compact(names)
}
