package route

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A CompiledPipeline is a chain of pipes, compiled for the schema of the first pipe's input. It is immutable.
type CompiledPipeline struct {
	stages []compiledPipe
	schema *arrow.Schema // schema of the last pipe's rows
	reach  time.Duration
}

// compiledPipe is one compiled pipe.
type compiledPipe struct {
	*tidemill.PipeStep
	computed *expr.Columns  // the pipe's condition and expressions; may be nil
	windows  *windowed.Plan // nil if the pipe computes no window
	ids      *windowed.Plan // nil if the pipe keeps repeats
	names    []string       // the columns that the pipe copies
	sources  []string       // the name of each copied column in the pipe's input
}

// Compile checks that the pipes can read rows of a schema, and returns their CompiledPipeline.
func Compile(steps []tidemill.PipeStep, schema *arrow.Schema) (*CompiledPipeline, error) {
	r := &CompiledPipeline{schema: schema}
	for i := range steps {
		if err := r.compileAndAddPipe(&steps[i]); err != nil {
			return nil, fmt.Errorf("pipe %s: %w", steps[i].Name, err)
		}
	}
	return r, nil
}

// jobSpecForPipe returns a partial job spec that computes the same columns as a pipe.
func jobSpecForPipe(p *tidemill.PipeStep) *tidemill.Spec {
	return &tidemill.Spec{
		Stream: tidemill.StreamSpec{Topic: p.Topic}, Time: p.Time, Columns: p.Columns, Where: p.Where, Former: p.Former, Train: tidemill.TrainSpec{MaxRows: p.MaxRows},
	}
}

func (r *CompiledPipeline) compileAndAddPipe(p *tidemill.PipeStep) (err error) {
	st, s, all := compiledPipe{PipeStep: p}, jobSpecForPipe(p), r.schema
	if st.computed, err = expr.CompileSpec(s, windowed.ExtendSchema(s, all)); err != nil {
		return err
	}
	if p.Dedup.Column != "" {
		if st.ids, err = windowed.CompileDedupPlan(*s, p.Dedup, all); err != nil {
			return err
		}
		r.reach += st.ids.Longest()
	}
	if s.Remembers() {
		if st.windows, err = windowed.Compile(s, all, nil); err != nil {
			return err
		}
		all = st.windows.Schema()
		r.reach += st.windows.Longest()
	}
	st.names = slices.Sorted(maps.Keys(p.Copies))
	var fields []arrow.Field
	for _, name := range st.names {
		f, ok := colname.Field(r.schema, p.Copies[name])
		if !ok {
			return tidemill.Invalid("topic %s has no column %q", "submit the job again", p.Topic, p.Copies[name])
		}
		st.sources = append(st.sources, f.Name)
		f.Name = name
		fields = append(fields, f)
	}
	all = st.computed.Schema(all)
	for i := range p.Columns {
		fields = append(fields, all.Field(all.FieldIndices(p.Columns[i].Name)[0]))
	}
	r.stages, r.schema = append(r.stages, st), arrow.NewSchema(fields, nil)
	return nil
}

// Schema returns the schema of the rows that Run.Apply returns.
func (r *CompiledPipeline) Schema() *arrow.Schema { return r.schema }

// LookbackDuration returns how far the pipes look back in event time, for their own windows and to find repeats.
func (r *CompiledPipeline) LookbackDuration() time.Duration { return r.reach }

// EventTimeReader returns the reader of the event times in the first pipe's input, which has the given schema. t is the job's
// time setting. The result is nil if the input has no known time column.
func (r *CompiledPipeline) EventTimeReader(t tidemill.TimeSpec, schema *arrow.Schema) *feature.Clock {
	for i := range slices.Backward(r.stages) {
		t.Column = r.stages[i].Copies[t.Column]
	}
	s := &tidemill.Spec{Time: t}
	if t.Column == "" {
		s = jobSpecForPipe(r.stages[0].PipeStep)
		s.Time.Zone = cmp.Or(s.Time.Zone, t.Zone)
	}
	if !feature.SchemaWithComputedColumns(s, schema).HasField(s.Time.Column) {
		return nil
	}
	return feature.NewEventTimeReader(s, schema)
}

// A Run applies a CompiledPipeline to the rows of a topic, in their order. It belongs to one goroutine.
type Run struct {
	route  *CompiledPipeline
	states []pipeRunState
}

// pipeRunState holds what a stage remembers of earlier rows.
type pipeRunState struct {
	maker        *expr.Maker
	ids, windows *windowed.Pages
}

// Start returns a Run that has seen no rows.
func (r *CompiledPipeline) Start() *Run {
	run := &Run{route: r, states: make([]pipeRunState, len(r.stages))}
	for i := range r.stages {
		st, of := &run.states[i], &r.stages[i]
		st.maker = of.computed.NewMaker()
		if of.ids != nil {
			st.ids = of.ids.Pages()
		}
		if of.windows != nil {
			st.windows = of.windows.Pages()
		}
	}
	return run
}

// Apply returns the rows that the last pipe will write for the next rows of the topic's merged log. The caller releases the result,
// and still owns rows.
func (r *Run) Apply(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	rows.Retain()
	b := passingRows{rows}
	for i := range r.states {
		st := &r.route.stages[i]
		if err := st.apply(&r.states[i], &b); err != nil {
			b.rows.Release()
			return nil, fmt.Errorf("pipe %s: %w", st.Name, err)
		}
	}
	return b.rows, nil
}

// passingRows holds the rows that have passed the pipes so far.
type passingRows struct{ rows arrow.RecordBatch }

// replaceRows replaces the rows, and takes over the reference to the new ones.
func (b *passingRows) replaceRows(rows arrow.RecordBatch) {
	b.rows.Release()
	b.rows = rows
}

// dropRows removes rows, which are listed in ascending order.
func (b *passingRows) dropRows(bad []feature.BadRow) { b.replaceRows(feature.DropRows(b.rows, bad)) }

func (s *compiledPipe) apply(st *pipeRunState, b *passingRows) error {
	if s.ids != nil {
		if err := s.dropDuplicateIDs(st.ids, b); err != nil {
			return err
		}
	}
	if err := s.computed.Needs(b.rows.Schema()); err != nil {
		return err
	}
	b.dropRows(feature.AppendExcludedRows(st.maker, nil, b.rows))
	var (
		columns []arrow.Array
		fields  []arrow.Field
	)
	defer func() { rows.ReleaseAll(columns) }()
	add := func(name string, a arrow.Array) {
		columns, fields = append(columns, a), append(fields, arrow.Field{Name: name, Type: a.DataType(), Nullable: true})
	}
	var aggregates []string
	if s.windows != nil {
		aggregates = s.windows.Made()
		b.dropRows(s.windows.Check(b.rows))
		made, err := s.windows.Columns(st.windows, b.rows)
		if err != nil {
			return err
		}
		for i, name := range aggregates {
			add(name, made[i])
		}
	}
	for i, source := range s.sources {
		a := b.rows.Column(b.rows.Schema().FieldIndices(source)[0])
		a.Retain()
		add(s.names[i], a)
	}
	inputs := rows.WithColumns(b.rows, aggregates, columns[:len(aggregates)])
	defer inputs.Release()
	made, _, err := st.maker.Made(inputs)
	if err != nil {
		return err
	}
	for i, name := range s.computed.Names() {
		add(name, made[i])
	}
	b.replaceRows(array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, b.rows.NumRows()))
	return nil
}

// dropDuplicateIDs removes the rows whose id has occurred before, and the rows without a time.
func (s *compiledPipe) dropDuplicateIDs(pages *windowed.Pages, b *passingRows) error {
	b.dropRows(s.ids.Check(b.rows))
	counted, err := s.ids.Batch(pages, b.rows)
	if err != nil {
		return err
	}
	defer counted.Release()
	b.dropRows(feature.DuplicateRows(counted))
	pages.ExpireBefore(s.ids.Longest())
	return nil
}
