package feature

import (
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Clock reads the event times of a topic's rows, from a column of the topic or from a computed column. It is safe for
// concurrent use.
type Clock struct {
	fields   []arrow.Field // the topic's columns from which the times are derived
	rule     TimeRule
	field    arrow.Field   // the time column
	computed *expr.Columns // computes the time column; nil if it is a column of the topic
	column   string
	makers   sync.Pool
}

// NewEventTimeReader returns the Clock of a job. The job's time column must be valid.
func NewEventTimeReader(s *tidemill.Spec, schema *arrow.Schema) *Clock {
	c := &Clock{column: s.Time.Column, rule: TimeRuleOf(s.Time, s.Former)}
	times := *s
	times.Where = ""
	times.Columns = slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return m.Expr == "" || m.Name != s.Time.Column })
	if made := expr.CompileSkippingInvalid(&times, schema); made != nil {
		c.computed = made
		c.makers.New = func() any { return made.NewMaker() }
	}
	names := []string{s.Time.Column}
	if of, made := c.computed.Reads(s.Time.Column); made {
		names = of
	}
	for _, name := range names {
		c.fields = append(c.fields, schema.Field(findColumn(schema, name, 0)))
	}
	all := c.computed.Schema(schema)
	c.field = all.Field(findColumn(all, s.Time.Column, 0))
	return c
}

// Column returns the name of the event-time column.
func (c *Clock) Column() string { return c.column }

// Fields returns the topic's columns from which the times are derived.
func (c *Clock) Fields() []arrow.Field { return c.fields }

// TimeIsLocal reports whether the job's event times may lack a time zone, judging by the type of their column.
func (p *Plan) TimeIsLocal() bool {
	return p.time >= 0 && (p.columns[p.time].class == classText || zone.IsLocalTimeColumn(p.columns[p.time].field))
}

// Times returns each row's time in Unix milliseconds, or NoTime for a row without a time. It reuses dst if that is
// large enough. The result is empty if rows lacks a column from which the times are derived.
func (c *Clock) Times(dst []int64, rows arrow.RecordBatch) []int64 { return c.read(dst, rows, c.rule) }

// WrittenTimes is like Times, but leaves dates and local times on the wall clock.
func (c *Clock) WrittenTimes(dst []int64, rows arrow.RecordBatch) []int64 {
	return c.read(dst, rows, TimeRule{NoDigits: c.rule.NoDigits})
}

// DayZone is like the method of TimeRule. c may be nil.
func (c *Clock) DayZone() *zone.Converter {
	if c == nil || IsInstantType(c.field) {
		return nil
	}
	return c.rule.DayZone()
}

func (c *Clock) read(dst []int64, rows arrow.RecordBatch, rule TimeRule) []int64 {
	for _, f := range c.fields {
		if !rows.Schema().HasField(f.Name) {
			return dst[:0]
		}
	}
	if c.computed == nil {
		return rule.UnixMillis(dst, c.field, rows.Column(rows.Schema().FieldIndices(c.column)[0]))
	}
	m := c.makers.Get().(*expr.Maker)
	defer c.makers.Put(m)
	col, err := m.One(rows, c.column)
	if err != nil {
		return dst[:0]
	}
	defer col.Release()
	return rule.UnixMillis(dst, c.field, col)
}

// TimeConversionForColumn returns how a job's inputs are converted for a column of its topic. With Former.NoLocalTimes,
// a time without an offset is read as UTC if the column holds instants.
func TimeConversionForColumn(s *tidemill.Spec, f arrow.Field) zone.Column {
	rule := TimeRuleOf(s.Time, s.Former)
	c := zone.Column{Local: rule.IsLocal(f)}
	if c.Local || (f.Type.ID() == arrow.TIMESTAMP && !s.Former.NoLocalTimes) {
		c.Clock = rule.Zone
	}
	return c
}
