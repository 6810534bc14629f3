package feature

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Column is an input column that a model needs when predicting.
type Column struct {
	Name string
	Type arrow.DataType // type in the stream; a batch may use another type of the same class
}

// Plan is a spec's transforms compiled against a schema. It is immutable and safe for
// concurrent use.
type Plan struct {
	topic    *arrow.Schema
	computed *expr.Columns  // the job's computed columns; nil if it has none
	columns  []planColumn   // columns that the plan reads, including computed columns
	used     map[string]int // index into columns, keyed by column name
	dense    []numberTransform
	fields   []sparseField

	denseNames        []string // name of each dense number
	standardizedNames []string // feature name of each standardized number

	shape  engine.Shape
	label  labelEncoder
	more   []labelEncoder // one for each of Spec.MoreLabels
	item   *itemColumn    // nil unless the job has task.Catalogue
	weight int            // index of the weight column in columns, or -1
	time   int            // index of the event-time column in columns, or -1
	timed  bool           // true if the engine needs the examples' event times
	// scalesSteps is true if the engine computes the steps of numbers; see scaleForSteps.
	scalesSteps bool
	timeRule    TimeRule
	grid        series.Grid // the steps of the job's series
	gridColumn  string      // name of the column whose times lie on grid
	from        time.Time   // value of stream.from_event_time; zero if the spec does not set it
	dedup       bool        // true if the job skips duplicate rows

	// The transforms that learn from rows, in feature order.
	standardized []numberTransform // standardized numbers, indexed by numberTransform.moments
	quantiles    []quantileSettings
	vocabs       []vocabSettings
	fingerprint  uint64
	blanks       bool           // true if missing and infinite numbers are passed to the engine as NaN
	negatives    tidemill.OneIn // the share of the negatives that is trained on; 0 means all
	starts       bool           // true if the model is initialized from label statistics
	weighs       bool           // true if learned statistics use the row weights
	moving       bool           // true if some ids depend on running moments, which never freeze

	pool sync.Pool // pool of *Workspace, for the methods that take no workspace
}

// planColumn is a column that some part of the plan reads.
type planColumn struct {
	Column
	hint    int             // the column's index in the schema that the plan was compiled against
	class   columnTypeClass // class of the column's type
	feature bool            // true if a feature reads the column, so that predictions need it
	target  bool            // true if a feature reads the column for the loss alone
	// takesNaN is set if a missing number reaches the engine as NaN. A NaN in the column is then a missing number too.
	takesNaN bool
	utf8     bool
	text     bool
	// bounded is set if the column's values must fit a float32, because a feature uses them without clip or log1p. A
	// larger value then makes the row bad.
	bounded bool
	field   arrow.Field // the column in the schema
	length  int         // number of elements per row for a vector; 0 for other columns
}

// sparseField is one sparse field.
type sparseField struct {
	name string
	role modelInputKind
	col  int    // index in Plan.columns; -1 for a cross or a constant
	seed uint64 // hash seed; for a constant field, the id itself

	numberTransform // pipeline that prepares the number of a bucketized field
	edges           []float64
	ids             []uint64
	learn           int // index of the field's learned quantiles in the state; -1 if it has none

	multiHotEncoder // settings that turn values into ids; a field with one category per row uses only multiHotEncoder.category
	part            string
	clock           *zone.Converter // time zone in which the part of a time, such as its hour, is extracted
	grid            series.Grid     // if it has an anchor, the part is that of the nominal time of the row's step

	parts []int // for roleCross, the indices of the crossed fields in Plan.fields
}

// Compile checks s against schema and returns its plan. The error lists every problem; each
// wraps tidemill.ErrInvalid.
func Compile(s *tidemill.Spec, schema *arrow.Schema) (*Plan, error) {
	if schema == nil {
		return nil, tidemill.Invalid("a plan needs the schema of topic %q", "", s.Stream.Topic)
	}
	if problems := findProblems(specChecker{s: s, schema: schema, widened: true}); len(problems) > 0 {
		return nil, joinProblems(problems)
	}
	p := &Plan{weight: -1, time: -1, blanks: s.Architecture.Kind == tidemill.Auto, topic: schema, computed: expr.CompileSkippingInvalid(s, schema)}
	p.timeRule = TimeRuleOf(s.Time, s.Former)
	p.grid, p.gridColumn = series.GridOf(&s.Series), s.Time.Column
	schema = p.computed.Schema(schema)
	p.label.col = noColumn
	if task.Label.In(s) {
		p.label = compileLabel(&s.Label, schema.Field(findColumn(schema, s.Label.Column, 0)).Type, "label")
		p.label.col = p.findOrAddColumn(schema, s.Label.Column)
		p.compileMoreLabels(s, schema)
	}
	if s.Weight != "" {
		p.weight = p.findOrAddColumn(schema, s.Weight)
	}
	if s.Time.Column != "" {
		p.time = p.findOrAddColumn(schema, s.Time.Column)
		p.from, _ = time.Parse(time.RFC3339, s.Stream.FromEventTime)
		p.dedup = s.Dedup.Column != ""
		p.timed = s.Label.Delay.Time > 0 && s.Architecture.Kind == tidemill.Auto || task.ValueCounts.In(s) || task.Catalogue.In(s)
	}
	if task.Catalogue.In(s) {
		p.addCatalogueColumns(s, schema)
	}
	p.scalesSteps = task.HasIncidents(s)
	byName := make(map[string]int)
	for _, f := range WithSeriesFeatures(s) { // f is a copy, so that the spec is not modified
		f.Bucketize, f.Vocabulary, f.MultiHot = clone(f.Bucketize), clone(f.Vocabulary), clone(f.MultiHot)
		SetDefaults(&f)
		if v := f.Vocabulary; v != nil && !s.Former.RawAccents {
			v.Values = slices.Clone(v.Values)
			for k, w := range v.Values {
				v.Values[k] = string(toNFC([]byte(w)))
			}
		}
		p.compileFeature(schema, &f, byName)
		if f.MultiHot != nil && readsListsByPosition(s) {
			list := &p.fields[byName[f.Name]]
			list.keepPositions(f.MultiHot, p.columns[list.col].Type)
		}
	}
	for i := range s.Features {
		f := s.Features[i]
		SetDefaults(&f)
		for _, part := range f.Cross {
			x := &p.fields[byName[f.Name]]
			x.parts = append(x.parts, byName[part])
		}
	}
	p.addAttentionFields(s, byName)
	p.shape.Fields, p.shape.Width, p.shape.Outputs = len(p.fields), len(p.dense), max(1, len(s.Label.Classes))
	p.shape.DenseNames = slices.Clone(p.denseNames)
	for i := range p.fields {
		f := &p.fields[i]
		p.shape.FieldNames = append(p.shape.FieldNames, f.name)
		p.shape.IsCross = append(p.shape.IsCross, f.role == roleCross)
		p.shape.IsMulti = append(p.shape.IsMulti, f.role == roleMulti)
		if ids := f.calendarIDs(f.part); ids != nil {
			p.shape.Calendars = append(p.shape.Calendars, engine.Calendar{Field: i, IDs: ids})
		}
		f.composed = !s.Former.RawAccents && !f.splitsPieces // a vocabulary may have both forms of a letter
		p.moving = p.moving || f.role == roleBucket && f.moments >= 0
	}
	if !s.Former.EmptyIsCategory {
		for i := range p.fields {
			p.fields[i].treatEmptyTextAsNull()
		}
	}
	p.negatives = s.Train.Negatives
	p.starts = initializesFromLabelStats(s)
	p.weighs = p.starts && p.weight >= 0
	p.fingerprint = p.stateSettingsHash(s)
	return p, nil
}

func clone[T any](p *T) *T {
	if p == nil {
		return nil
	}
	v := *p
	return &v
}

// findOrAddColumn returns the index of the named column in p.columns, adding it if need be.
func (p *Plan) findOrAddColumn(schema *arrow.Schema, name string) int {
	if i, ok := p.used[name]; ok {
		return i
	}
	if p.used == nil {
		p.used = map[string]int{}
	}
	p.used[name] = len(p.columns)
	hint := findColumn(schema, name, 0)
	t := schema.Field(hint).Type
	c := planColumn{Column: Column{Name: name, Type: t}, hint: hint, field: schema.Field(hint), class: columnTypeClassOf(t), utf8: isUTF8(t)}
	p.columns = append(p.columns, c)
	return len(p.columns) - 1
}

// compileFeature compiles one feature whose defaults are filled in.
func (p *Plan) compileFeature(schema *arrow.Schema, f *tidemill.FeatureSpec, byName map[string]int) {
	fd := sparseField{name: f.Name, col: -1, learn: -1, seed: featureHashSeed(cmp.Or(f.IDs, f.Name))}
	fd.categoryEncoder.learned, fd.moments = -1, -1
	if len(f.Cross) > 0 {
		fd.role, fd.seed = roleCross, specialValueID(fd.seed, tagCross)
		byName[f.Name] = len(p.fields)
		p.fields = append(p.fields, fd)
		return
	}
	fd.col = p.findOrAddColumn(schema, f.Column)
	c := &p.columns[fd.col]
	c.feature, c.target = c.feature || !f.Target, c.target || f.Target
	fd.role = modelInputKindOf(f, c.class)
	switch fd.role {
	case roleDense:
		n, name := newNumberTransform(f, fd.col), f.Name
		if f.Steps != nil && p.scalesSteps {
			n.steps[len(n.steps)-1] = scaleForSteps(f.Steps)
		}
		if n.blanks = p.blanks; (n.blanks || f.TakesNaN) && f.Impute == nil {
			n.impute = math.NaN()
		}
		c.takesNaN = c.takesNaN || f.TakesNaN
		c.bounded, c.length = c.bounded || !n.bounded, f.Length
		for n.element = range max(1, f.Length) {
			if f.Length > 0 {
				name = fmt.Sprintf("%s[%d]", f.Name, n.element)
			}
			if f.Standardize != nil {
				p.assignMomentsSlot(&n, f.Name)
			}
			p.dense, p.denseNames = append(p.dense, n), append(p.denseNames, name)
			if f.Whole {
				p.dense, p.denseNames = append(p.dense, restOf(n)), append(p.denseNames, name+RestSuffix)
			}
		}
		return
	case roleBucket:
		// a bucketized field uses this only for the ids of nulls and of values whose buckets are not learned yet
		fd.categoryEncoder = newCategoryEncoder(fd.seed)
		fd.numberTransform = newNumberTransform(f, fd.col)
		if f.Standardize != nil {
			p.assignMomentsSlot(&fd.numberTransform, f.Name)
			c.bounded = c.bounded || !fd.numberTransform.bounded
		}
		if f.Bucketize.Quantiles > 0 {
			fd.learn = len(p.quantiles)
			p.quantiles = append(p.quantiles, quantileSettings{field: len(p.fields), buckets: f.Bucketize.Quantiles, rows: f.Bucketize.LearnRows})
		} else {
			fd.edges = specifiedBucketEdges(f.Bucketize)
			fd.ids = bucketIDs(nil, fd.seed, len(fd.edges))
		}
	default:
		c.text = c.text || c.utf8
		fd.categoryEncoder = newCategoryEncoder(fd.seed)
		fd.part, fd.clock = f.Part, p.timeRule.Zone
		if f.Zone != "" {
			fd.clock, _ = zone.New(f.Zone)
		}
		if f.Column == p.gridColumn {
			fd.grid = p.grid
		}
		if f.Hash != nil {
			fd.buckets = f.Hash.Buckets
		}
		if v := f.Vocabulary; v != nil && v.LearnRows > 0 {
			fd.learned = len(p.vocabs)
			p.vocabs = append(p.vocabs, vocabSettings{field: len(p.fields), rows: v.LearnRows, size: v.MaxSize})
		} else if v != nil {
			fd.vocab = vocabularyIDs(v.Values, fd.seed, c.Type)
		}
		if m := f.MultiHot; m != nil {
			fd.separator, fd.max, fd.words = []byte(m.Separator), m.Max, m.Words
		}
	}
	byName[f.Name] = len(p.fields)
	p.fields = append(p.fields, fd)
}

// assignMomentsSlot assigns n its own running moments.
func (p *Plan) assignMomentsSlot(n *numberTransform, name string) {
	n.moments = len(p.standardized)
	p.standardized, p.standardizedNames = append(p.standardized, *n), append(p.standardizedNames, name)
}

// stateSettingsHash hashes all settings that determine the meaning of the learned state.
func (p *Plan) stateSettingsHash(s *tidemill.Spec) uint64 {
	h, madeOf := xxh3.New(), ComputedColumnExprs(s)
	_, _ = fmt.Fprintf(h, "tidemill transforms %d %d %d\n", len(p.standardized), len(p.quantiles), len(p.vocabs))
	if p.starts {
		_, _ = fmt.Fprintf(h, "labels %s %d %v\n", p.label.kind, p.classCount(), p.weighs)
	}
	for i := range s.Features {
		f := &s.Features[i]
		quantiles := f.Bucketize != nil && f.Bucketize.Quantiles > 0
		vocab := f.Vocabulary != nil && f.Vocabulary.LearnRows > 0
		if f.Standardize == nil && !quantiles && !vocab {
			continue
		}
		d := tidemill.FeatureSpec{Name: f.Name, Column: f.Column, Impute: f.Impute, Clip: f.Clip, Log1p: f.Log1p,
			Standardize: f.Standardize, Bucketize: clone(f.Bucketize), Vocabulary: clone(f.Vocabulary), MultiHot: clone(f.MultiHot)}
		SetDefaults(&d)
		_, _ = fmt.Fprintf(h, "%q %q %v %v %v %v", d.Name, d.Column, d.Impute != nil, d.Clip, d.Log1p, d.Standardize != nil)
		if d.Impute != nil {
			_, _ = fmt.Fprintf(h, " %v", *d.Impute)
		}
		if quantiles {
			_, _ = fmt.Fprintf(h, " quantiles %d %d", d.Bucketize.Quantiles, d.Bucketize.LearnRows)
		}
		if f.Subtract != 0 {
			_, _ = fmt.Fprintf(h, " subtract %v", f.Subtract)
		}
		if f.Length != 0 || f.IDs != "" {
			_, _ = fmt.Fprintf(h, " length %d ids %q", f.Length, f.IDs)
		}
		if e := madeOf[d.Column]; e != "" {
			_, _ = fmt.Fprintf(h, " made of %s", e)
		}
		for _, s := range fixedTransforms() {
			if setting := s.describe(f); setting != "" && !s.legacy {
				_, _ = fmt.Fprintf(h, " %s", setting)
			}
		}
		if vocab {
			_, _ = fmt.Fprintf(h, " vocabulary %d %d", d.Vocabulary.LearnRows, d.Vocabulary.MaxSize)
			if d.MultiHot != nil {
				_, _ = fmt.Fprintf(h, " %q %d", d.MultiHot.Separator, d.MultiHot.Max)
				if d.MultiHot.Words {
					_, _ = fmt.Fprint(h, " words")
				}
			}
		}
		_, _ = fmt.Fprintln(h)
	}
	return h.Sum64()
}

// borrowWorkspace returns a workspace from the plan's pool; the caller puts it back.
func (p *Plan) borrowWorkspace() *Workspace {
	if w, ok := p.pool.Get().(*Workspace); ok {
		return w
	}
	return p.NewWorkspace()
}

// Shape describes the inputs that the plan produces for an engine.
func (p *Plan) Shape() engine.Shape { return p.shape }

// Columns returns the topic's columns that a prediction needs, in the order in which the features first name them. The
// label is never included. The weight and time columns are included only if a feature reads them. A computed column is
// replaced by the columns that it reads.
func (p *Plan) Columns() []Column {
	var cols []Column
	for i := range p.columns {
		if !p.columns[i].feature {
			continue
		}
		for _, c := range p.sourceColumns(&p.columns[i]) {
			if !slices.ContainsFunc(cols, func(have Column) bool { return have.Name == c.Name }) {
				cols = append(cols, c)
			}
		}
	}
	return cols
}

// Only returns rows reduced to the columns that a prediction reads, plus the columns in others. A topic may have many
// more, including long texts. The caller releases the result.
func (p *Plan) Only(rows arrow.RecordBatch, others []arrow.Field) arrow.RecordBatch {
	needed := p.Columns()
	if p.item != nil {
		needed = append(needed, Column{Name: task.HistoryTimesColumn})
	}
	var fields []arrow.Field
	var columns []arrow.Array
	for i, f := range rows.Schema().Fields() {
		if slices.ContainsFunc(needed, func(c Column) bool { return c.Name == f.Name }) || slices.ContainsFunc(others, func(o arrow.Field) bool { return o.Name == f.Name }) {
			fields, columns = append(fields, f), append(columns, rows.Column(i))
		}
	}
	meta := rows.Schema().Metadata()
	return array.NewRecordBatch(arrow.NewSchema(fields, &meta), columns, rows.NumRows())
}

// Learns reports whether the plan learns state from rows, either for its transforms or as label statistics.
func (p *Plan) Learns() bool { return p.starts || p.Transforms() }

// Transforms reports whether any transform learns from the rows it sees.
func (p *Plan) Transforms() bool {
	return len(p.standardized)+len(p.quantiles)+len(p.vocabs) > 0
}

// SparseFrozen reports whether ids no longer depend on state that can still change, so that
// Sparse may run ahead of the state. st may be nil where nothing is learned.
func (p *Plan) SparseFrozen(st *State) bool {
	if p.moving {
		return false
	}
	if len(p.quantiles)+len(p.vocabs) == 0 {
		return true
	}
	if st == nil {
		return false
	}
	for i := range st.quantiles {
		if !st.quantiles[i].frozen {
			return false
		}
	}
	for i := range st.vocabs {
		if !st.vocabs[i].frozen {
			return false
		}
	}
	return true
}

// findColumn returns the index of the named field, or -1. It starts searching at hint, because columns usually come in
// the expected order.
func findColumn(schema *arrow.Schema, name string, hint int) int {
	n := schema.NumFields()
	if hint >= n {
		hint = 0
	}
	if n > 256 && schema.Field(hint).Name != name { // the lookup by name allocates, so it beats a scan only for wide schemas
		at := schema.FieldIndices(name)
		if len(at) == 0 {
			return -1
		}
		return at[max(0, slices.IndexFunc(at, func(i int) bool { return i >= hint }))]
	}
	for i := hint; i < n; i++ {
		if schema.Field(i).Name == name {
			return i
		}
	}
	for i := range hint {
		if schema.Field(i).Name == name {
			return i
		}
	}
	return -1
}

// missingColumnError is the error for a batch without a column that the plan needs.
func (p *Plan) missingColumnError(col int) error {
	return tidemill.Invalid("column %q is missing", "send every column that the model needs", p.columns[col].Name)
}

// columnArray returns column col of rows.
func (p *Plan) columnArray(rows arrow.RecordBatch, col int) (arrow.Array, error) {
	i := findColumn(rows.Schema(), p.columns[col].Name, p.columns[col].hint)
	if i < 0 {
		return nil, p.missingColumnError(col)
	}
	return rows.Column(i), nil
}
