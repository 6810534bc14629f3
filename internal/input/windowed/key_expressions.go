package windowed

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// keyExpression returns the expression behind a part of a window's key, which may be an expression or the name of a
// computed column. It returns nil for a column of the topic. schema may be nil.
func keyExpression(s *tidemill.Spec, by string, schema *arrow.Schema) *expr.Node {
	if schema != nil && schema.HasField(by) {
		return nil
	}
	at := slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == by && m.Expr != "" })
	if at < 0 || IndexOfAliased(s, &s.Columns[at]) >= 0 {
		return ParseArgument(by, s.Stream.Topic, schema)
	}
	n, err := expr.Parse(s.Columns[at].Expr, s.Stream.Topic)
	if err != nil {
		return nil
	}
	return n
}

// KeyColumns returns the topic's columns that a window's key reads. schema may be nil.
func KeyColumns(s *tidemill.Spec, by []string, schema *arrow.Schema) (names []string) {
	for _, name := range by {
		if n := keyExpression(s, name, schema); n != nil {
			names = append(names, n.Columns()...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

// compileKeys compiles the computed parts of a group's key.
func (g *aggregateGroup) compileKeys(s *tidemill.Spec, schema *arrow.Schema) (err error) {
	for k, name := range g.by {
		n := keyExpression(s, name, schema)
		if n == nil {
			continue
		}
		if g.computed == nil {
			g.computed = make([]*expr.Program, len(g.by))
		}
		if g.computed[k], err = expr.Compile(n, schema, s.Former, s.Time.Zone); err != nil {
			return err
		}
	}
	return nil
}

// canonicalKeyExpressions returns the canonical text of each computed part of a group's key.
func (p *Plan) canonicalKeyExpressions(g *aggregateGroup) (texts []string) {
	for k, name := range g.by {
		if g.computed[k] != nil {
			texts = append(texts, keyExpression(p.spec, name, nil).CanonicalForm())
		}
	}
	return texts
}

// keyColumns returns the topic's columns that the group's key reads.
func (g *aggregateGroup) keyColumns() (names []string) {
	for k, name := range g.by {
		if g.computed != nil && g.computed[k] != nil {
			names = append(names, g.computed[k].Columns()...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

// hashKeys returns the hashed key of each row in group g. Equal values give equal keys, whatever the columns' types. Null is
// treated as a value.
func (r *inputReader) hashKeys(g *aggregateGroup, seed uint64, rows arrow.RecordBatch) ([]uint64, error) {
	n := int(rows.NumRows())
	r.all, r.part = resize(r.all, n), resize(r.part, n)
	for i := range r.all {
		r.all[i] = tidemill.Mix(seed)
	}

	for k := range g.by {
		col, err := r.keyColumn(g, k, rows)
		if err != nil {
			return nil, err
		}
		err = r.Keys(r.part, tidemill.Mix(seed+uint64(k)+1), col) //nolint:gosec // k is an index
		if g.exact {
			addWholeTimes(r.part, col)
		}
		col.Release()
		if err != nil {
			return nil, err
		}
		for i, id := range r.part {
			r.all[i] = tidemill.Mix(r.all[i] ^ id)
		}
	}
	return r.all, nil
}

// keyColumn returns the values of part k of a group's key. The caller releases them.
func (r *inputReader) keyColumn(g *aggregateGroup, k int, rows arrow.RecordBatch) (arrow.Array, error) {
	if g.computed == nil || g.computed[k] == nil {
		at := rows.Schema().FieldIndices(g.by[k])
		if len(at) == 0 {
			return nil, missingColumnError(g.by[k])
		}
		return r.normalizeMissing(rows.Column(at[0])), nil
	}

	program := g.computed[k]
	if r.keyEvaluators[program] == nil {
		if r.keyEvaluators == nil {
			r.keyEvaluators = map[*expr.Program]*expr.Evaluator{}
		}
		r.keyEvaluators[program] = program.NewEvaluator()
	}
	col, _, err := r.keyEvaluators[program].Column(rows)
	if err != nil {
		return nil, err
	}
	defer col.Release()
	return r.normalizeMissing(col), nil
}

// A SeriesKeyReader reads which series each row belongs to. It is not safe for concurrent use.
type SeriesKeyReader struct {
	key    aggregateGroup
	reader inputReader
	clock  *feature.Clock // nil if the job has no time column
	zone   *zone.Converter
}

// NewSeriesKeyReader returns a reader of the job's series.by. For a job without series, it reads the key that all windows
// over the label share. It returns nil if there is no such key.
func NewSeriesKeyReader(s *tidemill.Spec, schema *arrow.Schema) (*SeriesKeyReader, error) {
	by := s.Series.By
	for i := range s.Columns {
		m := &s.Columns[i]
		if task.SimpleForecasts.In(s) || m.Expr != "" || !aggregatesLabelItself(s, m) {
			continue
		}
		if len(m.By) == 0 || by != nil && !slices.Equal(by, m.By) {
			return nil, nil
		}
		by = m.By
	}
	if by == nil && !task.SimpleForecasts.In(s) {
		return nil, nil
	}

	for _, name := range KeyColumns(s, by, schema) {
		if !schema.HasField(name) {
			return nil, missingColumnError(name)
		}
	}
	r := &SeriesKeyReader{key: aggregateGroup{by: by}, reader: inputReader{emptyIsText: s.Former.EmptyIsText}}
	if feature.SchemaWithComputedColumns(s, schema).HasField(s.Time.Column) {
		r.clock = feature.NewEventTimeReader(s, schema)
	}
	r.zone, _ = zone.New(s.Time.Zone) // submit has checked the zone
	return r, r.key.compileKeys(s, schema)
}

// Read returns a hash of each row's key, and its local time as Unix milliseconds of a clock in UTC. The times are empty
// if the rows have none. The keys are valid until the next call.
func (r *SeriesKeyReader) Read(rows arrow.RecordBatch) (keys []uint64, local []int64, err error) {
	if r.clock != nil {
		local = r.clock.Times(nil, rows)
	}
	for i, ms := range local {
		local[i] = series.ToLocalMillis(r.zone, ms)
	}
	keys, err = r.reader.hashKeys(&r.key, 0, rows)
	return keys, local, err
}

// Name returns the key of row i as text, such as: store north, product 7.
func (r *SeriesKeyReader) Name(batch arrow.RecordBatch, i int) string {
	row := batch.NewSlice(int64(i), int64(i)+1)
	defer row.Release()
	var values []string
	for k, name := range r.key.by {
		if col, err := r.reader.keyColumn(&r.key, k, row); err == nil {
			values = append(values, name+" "+cmp.Or(rows.ValueText(col, 0), "null"))
			col.Release()
		}
	}
	return strings.Join(values, ", ")
}

// checkKeyColumns checks the key of a window or of the job's series.
func (c *checker) checkKeyColumns(path string, by []string) {
	if len(by) > MaxBy {
		c.addProblem(path, fmt.Sprintf("name %d columns or fewer", MaxBy), "a key of %d columns is too long", len(by))
	}
	for k, name := range by[:min(len(by), MaxBy)] {
		at := fmt.Sprintf("%s[%d]", path, k)
		if slices.Contains(by[:k], name) {
			c.addProblem(at, "name it once", "column %q is in the key twice", name)
		} else if t := c.keyPartType(at, name); t != nil && !feature.Keyed(t) {
			c.addProblem(at, "use a number, a text or a time", "column %q is %s and cannot be a key", name, feature.DescribeType(t))
		}
	}
}

// keyPartType returns the type of one part of a key. It returns nil if the schema is unknown, or after reporting a problem.
func (c *checker) keyPartType(path, name string) arrow.DataType {
	const leak = "leave it out: it would leak the label"
	n := keyExpression(c.s, name, c.schema)
	if name == c.s.Label.Column {
		n = nil
	}
	for _, column := range KeyColumns(c.s, []string{name}, c.schema) {
		switch {
		case name == c.s.Label.Column:
		case !c.s.Former.VisibleLabelSources && IsSoleLabelSource(c.s, column):
			c.addProblem(path, leak, "the label is computed from column %q, which is not known when predicting", column)
			return nil
		case n != nil && strings.EqualFold(column, c.s.Label.Column):
			c.addProblem(path, leak, "column %q is the label, which is not known when predicting", column)
			return nil
		}
	}
	switch {
	case n == nil:
		return c.inputColumnType(path, name)
	case c.schema == nil:
		return nil
	}
	p, bad := compileArgument(n, path, name, c.schema, c.s)
	if bad != nil {
		c.addProblem(path, bad.Remedy, "%s", bad.What)
		return nil
	}
	return p.Type.ArrowType()
}
