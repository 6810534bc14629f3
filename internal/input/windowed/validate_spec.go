package windowed

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

const (
	maxName = 128 // maximum length of a column's name, in bytes
	MaxBy   = 8   // maximum number of columns in a key
)

// AllRows is the argument with which count counts rows, instead of the values of a column.
const AllRows = "*"

// FindSpecProblems returns all problems in the windowed aggregates of s. If schema is not nil, it also checks that the topic
// has the columns that they read.
func FindSpecProblems(s *tidemill.Spec, schema *arrow.Schema) []feature.SpecProblem {
	if !KeepsStatePerKey(s) {
		return nil
	}
	c := checker{s: s, schema: schema, first: map[string]int{}}
	c.checkDedupSettings()
	c.checkUpdatesSettings()
	c.checkSeriesColumns()
	if s.Time.Column == "" && anyNeedsEventTime(s.Columns) {
		c.addProblem("columns", "add time: {column: NAME}, the column with the event's time", "a window needs the rows' time, and the job names no time column")
	}
	for i := range s.Columns {
		if len(c.problems) >= expr.MaxProblems {
			break
		}
		c.checkAggregateColumn(i)
	}
	return c.problems
}

// findProblems returns all problems in the windowed aggregates of s, and also those with the time column that they or dedup
// need.
func findProblems(s *tidemill.Spec, schema *arrow.Schema) []feature.SpecProblem {
	all := FindSpecProblems(s, schema)
	if task.SimpleForecasts.In(s) && s.Time.Column == "" {
		all = append(all, feature.SpecProblem{Path: "series", What: "series needs a column with the rows' event time", Remedy: "name the column in time.column"})
	}
	if s.Dedup.Column != "" && s.Time.Column == "" {
		all = append(all, feature.SpecProblem{Path: "dedup.column", What: "dedup.column needs a column with the rows' event time", Remedy: "name the column in time.column"})
	}
	for _, p := range feature.FindSpecProblems(s, schema) {
		if NeedsEventTime(s) && p.Path == "time.column" {
			all = append(all, p)
		}
	}
	return all
}

type checker struct {
	s        *tidemill.Spec
	schema   *arrow.Schema
	first    map[string]int // index in the spec of each column name seen so far
	problems []feature.SpecProblem
}

func (c *checker) addProblem(path, remedy, what string, args ...any) {
	c.problems = append(c.problems, feature.SpecProblem{Path: path, What: fmt.Sprintf(what, args...), Remedy: remedy})
}

func (c *checker) checkAggregateColumn(i int) {
	m := &c.s.Columns[i]
	if m.Expr != "" {
		c.first[m.Name] = i
		return
	}
	path := fmt.Sprintf("columns[%d]", i)
	first, twice := c.first[m.Name]
	switch {
	case m.Name == "":
		c.addProblem(path, "add a name, such as name: card_1h", "the column has no name")
	case len(m.Name) > maxName || !utf8.ValidString(m.Name) || strings.ContainsFunc(m.Name, func(r rune) bool { return r < ' ' }):
		c.addProblem(path+".name", fmt.Sprintf("use at most %d bytes of plain text", maxName), "invalid column name %q", m.Name)
	case twice:
		c.addProblem(path+".name", "give one of them another name", "column %q is already defined, as columns[%d]", m.Name, first)
	case m.Name == c.s.Label.Column || m.Name == c.s.Time.Column || m.Name == c.s.Weight:
		c.addProblem(path+".name", "give it another name", "column %q is the label, the time or the weight of the rows", m.Name)
	}
	c.first[m.Name] = i
	c.aggregateFunction(path, m)
	c.checkKeyColumns(path+".by", m.By)
	c.checkWindowLength(path, m)
}

// aggregateFunction checks a column's aggregate function and its argument.
func (c *checker) aggregateFunction(path string, m *tidemill.MemorySpec) {
	measures := m.Measures()
	if len(measures) != 1 {
		c.addProblem(path, `write one of count: "*", sum: COLUMN, mean: COLUMN, stddev, min, max, first, last, lag, recent, distinct and since`, "column %q needs exactly one aggregate function, not %d", m.Name, len(measures))
		return
	}
	x := measures[0]
	c.valueLimits(path, m, x)
	if x.Kind == tidemill.MeasureRecent {
		c.checkHistory(path, m)
		return
	}
	if aggregatesLabelItself(c.s, m) {
		c.checkLabelWindow(path, m, x.Kind)
		return
	}
	if DependsOnLabel(c.s, m) && c.s.Label.Delay.Rows > 0 {
		c.addProblem(path+"."+x.Kind, "state label.delay as a duration", "column %q reads a column that the label is computed from in event time, and label.delay is in rows", m.Name)
	}
	switch x.Kind {
	case tidemill.MeasureCount, tidemill.MeasureSince:
		if x.Of != AllRows {
			c.aggregateArgumentType(path+"."+x.Kind, x.Of)
		}
		return
	case tidemill.MeasureDistinct:
		if x.Of == AllRows {
			c.addProblem(path+".distinct", "name a column, or use count", "distinct needs a column, not *")
		} else if t := c.aggregateArgumentType(path+".distinct", x.Of); t != nil && !feature.Keyed(t) {
			c.addProblem(path+".distinct", "name a column of numbers, texts or times", "column %q is %s, which distinct does not support", x.Of, feature.DescribeType(t))
		}
		return
	}
	if x.Of == AllRows {
		c.addProblem(path+"."+x.Kind, "name a column, or use count", "%s needs a column, not *", x.Kind)
	} else if t := c.aggregateArgumentType(path+"."+x.Kind, x.Of); t != nil && !feature.IsSummable(t) && historyType(c.s, m, x, c.schema) == nil {
		c.addProblem(path+"."+x.Kind, "name a column of numbers", "column %q is %s and has no %s", x.Of, feature.DescribeType(t), x.Kind)
	}
}

// valueLimits validates the keys n (number of values) and max_bytes (length of a text) of an aggregate.
func (c *checker) valueLimits(path string, m *tidemill.MemorySpec, x tidemill.Measure) {
	switch recent := x.Kind == tidemill.MeasureRecent; {
	case !recent && m.N != 0:
		c.addProblem(path+".n", "leave it out, or write recent in place of "+x.Kind, "n applies only to recent, which column %q does not use", m.Name)
	case recent && m.N == 0:
		c.addProblem(path, "add the number of values to keep, such as n: 20", "history %q has no length", m.Name)
	case m.N < 0 || m.N > MaxRecent:
		c.addProblem(path+".n", fmt.Sprintf("write 1 to %d", MaxRecent), "a history of %d values is out of range", m.N)
	}
	switch {
	case m.MaxBytes == 0:
	case m.MaxBytes < 0 || m.MaxBytes > MaxBytes:
		c.addProblem(path+".max_bytes", fmt.Sprintf("write 1 to %d", MaxBytes), "a text of %d bytes is out of range", m.MaxBytes)
	case m.N <= MaxRecent && m.N*m.MaxBytes > MaxHistoryBytes:
		c.addProblem(path+".max_bytes", "lower n or max_bytes", "a history of %d texts of %d bytes is larger than %d bytes", m.N, m.MaxBytes, MaxHistoryBytes)
	case c.schema != nil && (historyType(c.s, m, x, c.schema) == nil || !isText(argumentType(x.Of, c.s.Stream.Topic, c.schema))):
		c.addProblem(path+".max_bytes", "leave it out", "max_bytes applies only to recent, lag, first and last of text, not to column %q", m.Name)
	}
}

// checkHistory validates an aggregate of the kind "recent", which lists a key's last n values.
func (c *checker) checkHistory(path string, m *tidemill.MemorySpec) {
	at := path + ".recent"
	if m.Recent == AllRows {
		c.addProblem(at, "name a column, such as recent: item", "recent needs a column, not *")
		return
	}
	if t := c.columnOrExprType(at, m.Recent); t != nil && !feature.IsSummable(t) && !isText(t) {
		c.addProblem(at, "name a column of numbers or text", "column %q is %s and has no history", m.Recent, feature.DescribeType(t))
	}
	if DependsOnLabel(c.s, m) && c.s.Label.Delay.Rows > 0 {
		c.addProblem(at, "state label.delay as a duration", "history %q reads the label in event time, and label.delay is in rows", m.Name)
	}
}

// checkLabelWindow checks a window over the label.
func (c *checker) checkLabelWindow(path string, m *tidemill.MemorySpec, kind string) {
	label, at := &c.s.Label, path+"."+kind
	picks := slices.Contains([]string{tidemill.MeasureLag, tidemill.MeasureLast, tidemill.MeasureFirst, tidemill.MeasureCount}, kind)
	switch {
	case kind == tidemill.MeasureSince || kind == tidemill.MeasureDistinct:
		c.addProblem(at, "use lag, last, first, count, mean, stddev, sum, min or max", "%s cannot read the label", kind)
	case label.Type == tidemill.Multiclass && !picks:
		c.addProblem(at, "use lag, last, first or count", "the label %q is multiclass, so it has no %s", label.Column, kind)
	case m.Rows == 0 && label.Delay.Rows > 0:
		c.addProblem(path, "write rows: N in place of within, or state label.delay as a duration", "the window is in event time, and label.delay is in rows")
	case m.Rows > 0 && label.Delay.Time > 0:
		c.addProblem(path+".rows", "replace rows with a duration, such as within: 1d", "the window is in rows, and label.delay is in event time")
	case int64(m.Rows) > MaxRing-label.Delay.Rows:
		c.addProblem(path+".rows", "use a shorter window, or state it and label.delay as durations", "the window and label.delay may have %d rows together", MaxRing)
	}
}

// aggregateArgumentType returns the type of an aggregate's argument, which is a column of the topic or an expression over such
// columns. It returns nil if the schema is unknown, or after reporting a problem.
func (c *checker) aggregateArgumentType(path, of string) arrow.DataType {
	n := ParseArgument(of, c.s.Stream.Topic, c.schema)
	if n == nil {
		return c.inputColumnType(path, of)
	}
	if slices.Contains(n.Columns(), c.s.Label.Column) {
		c.addProblem(path, "name the label alone, which gives the labels of earlier rows", "column %q is the label, which is not known when predicting", c.s.Label.Column)
		return nil
	}
	return c.columnOrExprType(path, of)
}

// columnOrExprType returns the type of a column or an expression, which may read the label. It is nil if the type is not known.
func (c *checker) columnOrExprType(path, of string) arrow.DataType {
	n := ParseArgument(of, c.s.Stream.Topic, c.schema)
	if n == nil || c.schema == nil {
		return c.topicColumnType(path, of)
	}
	p, bad := compileArgument(n, path, of, c.schema, c.s)
	if bad != nil {
		c.problems = append(c.problems, *bad)
		return nil
	}
	return p.Type.ArrowType()
}

// checkWindowLength validates the settings that say how far back an aggregate looks.
func (c *checker) checkWindowLength(path string, m *tidemill.MemorySpec) {
	switch {
	case m.Exact && m.Within >= m.Period && m.Period >= 0:
	case m.Period != 0:
		c.seasonalWindow(path, m)
	case m.Recent != "" && m.Rows != 0:
		c.addProblem(path+".rows", "write n for the number of values, and within for their age", "a history has no window in rows")
	case m.Recent != "" && m.Tile != 0:
		c.addProblem(path+".tile", "leave it out", "a history has no tiles: its window is exact")
	case m.Rows < 0:
		c.addProblem(path+".rows", "write 1 or more", "a window of %d rows is invalid", m.Rows)
	case m.Rows > 0 && (!aggregatesLabelItself(c.s, m) || len(m.By) > 0):
		c.addProblem(path+".rows", "replace rows with a duration, such as within: 1h", "a window in rows must be over the label and have no key")
	case m.Rows > 0 && (m.Within != 0 || m.Tile != 0):
		c.addProblem(path+".rows", "leave out rows, or within and tile", "column %q has a window in rows and one in event time", m.Name)
	case m.Rows > 0:
	case m.Within == 0:
		c.addProblem(path, "add the window's length, such as within: 1h", "column %q has no window", m.Name)
	case m.Within < 0:
		c.addProblem(path+".within", "write a duration such as 1h or 7d", "a window of %v is invalid", m.Within)
	case m.Recent != "" && m.Within%time.Millisecond != 0:
		c.addProblem(path+".within", "write whole milliseconds", "a window of %v is invalid", m.Within)
	case m.Recent != "":
	case m.Tile == 0:
		if tile, near := DefaultTileLength(m.Within); tile == 0 {
			c.addProblem(path+".within", fmt.Sprintf("write %s, or give a tile: that divides it", Span(near)), "a window of %s has no default tile", Span(m.Within))
		}
	case m.Tile < time.Millisecond || m.Tile%time.Millisecond != 0 || m.Within%m.Tile != 0:
		c.addProblem(path+".tile", "write a divisor such as 1m, or leave it out to get 12 or more tiles", "a tile of %s does not divide a window of %s", Span(m.Tile), Span(m.Within))
	case m.Within/m.Tile > maxTiles:
		c.addProblem(path+".tile", fmt.Sprintf("write %s or more", Span(m.Within/maxTiles)), "the window has %d tiles, more than %d", m.Within/m.Tile, maxTiles)
	}
}

// inputColumnType returns the type of a column that an aggregate reads. It returns nil if the schema is unknown, or after reporting
// a problem.
func (c *checker) inputColumnType(path, name string) arrow.DataType {
	if name == c.s.Label.Column && name != "" {
		c.addProblem(path, "leave it out: it would leak the label", "column %q is the label, which is not known when predicting", name)
		return nil
	}
	return c.topicColumnType(path, name)
}

// topicColumnType returns the type of one of the topic's columns, or nil.
func (c *checker) topicColumnType(path, name string) arrow.DataType {
	if c.schema == nil {
		return nil
	}
	if at := c.schema.FieldIndices(name); len(at) > 0 {
		return c.schema.Field(at[0]).Type
	}
	var names []string
	for _, f := range c.schema.Fields() {
		names = append(names, f.Name)
	}
	remedy := "there are " + strings.Join(names[:min(len(names), 12)], ", ")
	if at := slices.IndexFunc(c.s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name }); at >= 0 {
		remedy = "this job computes it, and windowed aggregates can read only the topic's own columns"
		if e := c.s.Columns[at].Expr; e != "" {
			remedy = "this job computes it: write (" + e + ") in its place"
		}
	} else if near := tidemill.Nearest(name, names); near != "" {
		remedy = fmt.Sprintf("did you mean %q?", near)
	}
	c.addProblem(path, remedy, "topic %q has no column %q", c.s.Stream.Topic, name)
	return nil
}

// ExtendSchema returns a topic's schema with the windowed aggregates of s appended. A column that the topic already has is
// left as it is.
func ExtendSchema(s *tidemill.Spec, schema *arrow.Schema) *arrow.Schema {
	if !KeepsStatePerKey(s) || schema == nil {
		return schema
	}
	fields, columns := schema.Fields(), withExactLast(columnsWithDedup(s))
	for i := range columns {
		m := &columns[i]
		if m.Expr != "" || schema.HasField(m.Name) {
			continue
		}
		t := arrow.PrimitiveTypes.Int64
		for _, x := range m.Measures() {
			if kept := historyType(s, m, x, schema); kept != nil {
				t = kept
				continue
			}
			switch x.Kind {
			case tidemill.MeasureCount, tidemill.MeasureDistinct:
			case tidemill.MeasureMean, tidemill.MeasureStddev, tidemill.MeasureSince:
				t = arrow.PrimitiveTypes.Float64
			default:
				if of := argumentType(x.Of, s.Stream.Topic, schema); aggregatesLabelItself(s, m) || of != nil && !feature.IsIntegerOrBool(of) {
					t = arrow.PrimitiveTypes.Float64
				}
			}
		}
		fields = append(fields, arrow.Field{Name: m.Name, Type: t, Nullable: true})
	}
	return arrow.NewSchema(fields, nil)
}
