package pipe

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/join"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/produce"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/internal/windowed"
)

// query is what a pipe makes of rows. It is immutable.
type query struct {
	rec    *Record
	spec   *tidemill.Spec
	made   *expr.Columns  // may be nil
	memory *windowed.Plan // nil: the statement remembers nothing
	ids    *windowed.Plan // finds repeats; nil: they are kept
	schema *arrow.Schema  // of what is appended
	models []string       // that score, each once
	deal   *produce.Dealer
}

// compile returns the query of a record.
func compile(rec *Record) (*query, error) {
	q := &query{rec: rec, spec: rec.Reads.spec()}
	topic, err := rows.DecodeSchema(rec.Reads.Schema)
	if err != nil {
		return nil, err
	}
	if q.schema, err = rows.DecodeSchema(rec.Fills.Schema); err != nil {
		return nil, err
	}
	if q.made, err = expr.Of(q.spec, topic); err != nil {
		return nil, err
	}
	if q.spec.Remembers() {
		if q.memory, err = windowed.Compile(q.spec, topic, nil); err != nil {
			return nil, err
		}
	}
	if q.ids, err = rec.Reads.idPlan(topic); err != nil {
		return nil, err
	}
	for _, it := range rec.Select {
		if it.Model != "" && !slices.Contains(q.models, it.Model) {
			q.models = append(q.models, it.Model)
		}
	}
	if rec.Fills.Key != "" {
		d, err := produce.NewDealer(q.schema, rec.Fills.Partitions, rec.Fills.Key)
		if err != nil {
			return nil, err
		}
		q.deal = &d
	}
	return q, nil
}

// hand makes the rows of one partition. It belongs to one goroutine.
type hand struct {
	q      *query
	p, of  int // the partition, and how many there are
	topic  source.Topic
	first  func(ctx context.Context) (int64, error) // offset that the topic holds first
	score  *champions
	pasts  *pasts
	where  *expr.Maker
	own    *past            // of the statement's windows, or else of its ids; nil: to be read
	models map[string]*mind // by model
}

// mind is what a lane knows of a model that scores.
type mind struct {
	v       *version // whose scorer it is; it is not held between two batches
	scorer  *predict.Scorer
	past    *past
	memory  string // what past is of
	columns []arrow.Array
}

func newHand(q *query, p, of int, topic source.Topic, score *champions, past *pasts) *hand {
	h := &hand{q: q, p: p, of: of, topic: topic, score: score, pasts: past, where: q.made.NewMaker(), models: map[string]*mind{}}
	h.first = func(ctx context.Context) (int64, error) {
		info, err := topic.Info(ctx)
		if err != nil || p >= len(info.First) {
			return 0, err
		}
		return info.First[p], nil
	}
	return h
}

// made is what is to be appended of a batch.
type made struct {
	rows     arrow.RecordBatch // nil: nothing
	offsets  []int64
	versions map[string]int64 // that scored them, by model
	none     map[string]int64 // values that are no numbers, by column
	leftOut  map[string]int64 // rows that are not written although WHERE accepts them, by reason
}

// make makes the rows that are appended of b, whose rows stay the caller's. The same batch may come again. labels is empty for a
// pipe without a label join.
func (h *hand) make(ctx context.Context, b tidemill.Batch, labels settled) (m made, err error) {
	if b.Rows.NumRows() == 0 { // a gap between offsets
		for _, x := range h.models {
			x.past.pass(b.Range)
		}
		h.own.pass(b.Range)
		return made{}, nil
	}
	pinned := map[string]*version{}
	defer func() {
		for _, v := range pinned {
			v.release()
		}
		for _, x := range h.models {
			release(x.columns)
			x.columns = nil
			if err != nil {
				x.past = nil // it may know a part of the batch
			}
		}
		if err != nil {
			h.own = nil
		}
	}()
	m.versions = map[string]int64{}
	for _, name := range h.q.models {
		v, err := h.score.pin(ctx, name)
		if err != nil {
			return made{}, err
		}
		pinned[name], m.versions[name] = v, v.number
	}
	own, repeats, err := h.windows(ctx, b)
	if err != nil {
		return made{}, err
	}
	defer release(own)
	for _, name := range h.q.models {
		if err := h.follow(ctx, name, pinned[name], b); err != nil {
			return made{}, err
		}
	}
	out, err := h.where.Excluded(b.Rows)
	if err != nil {
		return made{}, err
	}
	kept := make([]int, 0, int(b.Rows.NumRows())-len(out))
	m.leftOut = map[string]int64{}
	var results []float64
	for i, next := 0, 0; i < int(b.Rows.NumRows()); i++ {
		if next < len(out) && out[next] == i {
			next++
			continue
		}
		if _, is := slices.BinarySearch(repeats, i); is {
			m.leftOut[repeatReason]++
			continue
		}
		if labels.verdicts != nil {
			if v := labels.verdicts[i]; v != join.Write {
				m.leftOut[v.String()]++
				continue
			}
			results = append(results, labels.labels[i])
		}
		kept = append(kept, i)
		m.offsets = append(m.offsets, b.Offset(i))
	}
	if len(kept) == 0 {
		return made{leftOut: m.leftOut}, nil
	}
	m.rows, m.none, err = h.choose(b.Rows, own, kept, results)
	return m, err
}

// windows returns the statement's windowed columns for all rows of b, and the numbers of the rows that are repeats.
func (h *hand) windows(ctx context.Context, b tidemill.Batch) (columns []arrow.Array, repeats []int, err error) {
	plan, without := h.q.memory, h.where.Excluded
	if plan == nil {
		plan, without = h.q.ids, noRows
	}
	if plan == nil {
		return nil, nil, nil
	}
	if h.own == nil || h.own.next != b.Range.First {
		if h.own, err = h.windowsAt(ctx, plan, without, "", "", b.Range.First); err != nil {
			return nil, nil, err
		}
	}
	if plan == h.q.ids {
		repeats, err = h.own.repeated(b)
		return nil, repeats, err
	}
	columns, err = h.own.columns(b)
	return columns, h.own.repeats, err
}

func release(all []arrow.Array) {
	for _, a := range all {
		a.Release()
	}
}

// follow has what a model's columns remember come up to b, and keeps their values for its rows.
func (h *hand) follow(ctx context.Context, name string, v *version, b tidemill.Batch) (err error) {
	x := h.models[name]
	if x == nil {
		x = &mind{}
		h.models[name] = x
	}
	if x.v != v {
		x.v, x.scorer = v, v.model.NewScorer()
	}
	plan := v.model.Memory()
	if !plan.Aggregates() {
		x.past, x.memory = nil, ""
		return nil
	}
	if x.past == nil || x.past.next != b.Range.First || x.memory != v.memory {
		excluded := func(rows arrow.RecordBatch) ([]int, error) {
			var out []int
			for _, bad := range v.model.Features().Excluded(rows) {
				out = append(out, bad.Row)
			}
			return out, nil
		}
		job := ""
		if s := &v.model.Spec().Stream; s.Topic == h.q.spec.Stream.Topic && (s.Kafka == nil) == (h.q.spec.Stream.Kafka == nil) {
			job = v.model.Version().Job
		}
		if x.past, err = h.windowsAt(ctx, plan, excluded, v.memory, job, b.Range.First); err != nil {
			return err
		}
		x.memory = v.memory
	}
	x.columns, err = x.past.columns(b)
	return err
}

// widest returns the plan that looks back farthest, nil where nothing remembers.
func (h *hand) widest() (w *windowed.Plan) {
	w = h.q.memory
	for _, x := range h.models {
		if x.past != nil && (w == nil || x.past.plan.Longest() > w.Longest()) {
			w = x.past.plan
		}
	}
	return w
}

// windowsAt returns what is remembered of the rows before an offset: from what a job remembered at or before it, or from one window back.
func (h *hand) windowsAt(ctx context.Context, plan *windowed.Plan, without func(arrow.RecordBatch) ([]int, error), of, job string, offset int64) (*past, error) {
	first, err := h.first(ctx)
	if err != nil {
		return nil, err
	}
	m := &past{plan: plan, without: without}
	if job != "" {
		if m.pages, m.next, err = h.pasts.take(ctx, of, job, plan, h.p, h.of, offset); err != nil {
			return nil, err
		}
	}
	if m.pages == nil || m.next < first {
		most := mostPages
		if n := h.q.rec.Reads.MaxRows; job == "" && n > 0 {
			most = int(min(n, mostPages))
		}
		m.pages = plan.Pages(most)
		if m.next, err = model.WindowBack(ctx, h.topic, h.p, first, offset, plan, h.q.spec.Time.MaxOutOfOrder.Milliseconds()); err != nil {
			return nil, err
		}
	}
	if plan == h.q.memory && h.q.ids != nil {
		if m.ids, err = h.windowsAt(ctx, h.q.ids, noRows, "", "", m.next); err != nil {
			return nil, err
		}
	}
	return m, m.read(ctx, h.topic, h.p, offset)
}

// choose returns the kept rows with the columns of the target, and by column how many values are no numbers. own are the columns that
// remember, of all rows. labels are the results of the join for the kept rows.
func (h *hand) choose(all arrow.RecordBatch, own []arrow.Array, kept []int, labels []float64) (arrow.RecordBatch, map[string]int64, error) {
	var remembered []string
	if h.q.memory != nil {
		remembered = h.q.memory.Made()
	}
	few, err := rows.Take(all, kept, nil)
	if err != nil {
		return nil, nil, err
	}
	defer few.Release()
	computed, odd, err := h.where.Made(few)
	if err != nil {
		return nil, nil, err
	}
	defer release(computed)
	none := map[string]int64{}
	for i, name := range h.q.made.Names() {
		if odd[i] > 0 {
			none[name] = int64(odd[i])
		}
	}
	answers := map[string]arrow.Array{}
	defer func() {
		for _, a := range answers {
			a.Release()
		}
	}()
	columns, schema := make([]arrow.Array, 0, len(h.q.rec.Select)), h.q.schema
	var held []arrow.Array
	defer func() { release(held) }()
	for i, it := range h.q.rec.Select {
		t := h.q.schema.Field(i).Type
		var a arrow.Array
		switch {
		case it.Label:
			query := h.q.rec.Reads.Labels.query()
			a = query.Column(labels)
			held = append(held, a)
		case it.Version:
			a = numbers(h.models[it.Model].v.number, len(kept))
			held = append(held, a)
		case it.Model != "":
			if answers[it.Model] == nil {
				if answers[it.Model], err = h.models[it.Model].predict(few, kept, t); err != nil {
					return nil, nil, fmt.Errorf("PREDICT(%s): %w", it.Model, err)
				}
			}
			a = answers[it.Model]
		case it.Column != "":
			at := few.Schema().FieldIndices(it.Column)
			if len(at) == 0 {
				return nil, nil, tidemill.Invalid("the topic has no column %q any more", "submit the pipe again", it.Column)
			}
			a = few.Column(at[0])
		default:
			if at := slices.Index(remembered, it.Name); at >= 0 {
				if a, err = pick(own[at], kept); err != nil {
					return nil, nil, err
				}
				held = append(held, a)
			} else {
				a = computed[slices.Index(h.q.made.Names(), it.Name)]
			}
		}
		if key := h.q.deal != nil && it.Name == h.q.rec.Fills.Key; rows.Widens(t, a.DataType()) && !key {
			fields := schema.Fields()
			fields[i].Type = a.DataType()
			schema = arrow.NewSchema(fields, nil)
		} else if !arrow.TypeEqual(a.DataType(), t) {
			return nil, nil, tidemill.Invalid("column %q is %s by now, and was %s", "submit the pipe again, into another topic", it.Name, rows.TypeName(a.DataType()), rows.TypeName(t))
		}
		columns = append(columns, a)
	}
	return array.NewRecordBatch(schema, columns, int64(len(kept))), none, nil
}

// pick returns some values of a column.
func pick(a arrow.Array, kept []int) (arrow.Array, error) {
	one := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "a", Type: a.DataType(), Nullable: true}}, nil), []arrow.Array{a}, int64(a.Len()))
	defer one.Release()
	few, err := rows.Take(one, kept, nil)
	if err != nil {
		return nil, err
	}
	defer few.Release()
	few.Column(0).Retain()
	return few.Column(0), nil
}

func numbers(v int64, n int) arrow.Array {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	b.Reserve(n)
	for range n {
		b.UnsafeAppend(v)
	}
	return b.NewArray()
}

// predict answers the kept rows: with a number each, or with one for each class. Rows that the model cannot take have none.
func (x *mind) predict(few arrow.RecordBatch, kept []int, t arrow.DataType) (arrow.Array, error) {
	m := x.v.model
	list, several := t.(*arrow.FixedSizeListType)
	if n := m.Outputs(); !several && n != 1 || several && int(list.Len()) != n && m.Spec().Label.MaxClasses == 0 {
		return nil, tidemill.Invalid("version %d has another number of answers, %d, than the column", "submit the pipe again, into another topic", m.Version().Number, n)
	}
	ask := few
	if x.past != nil {
		fields, columns := few.Schema().Fields(), slices.Clone(few.Columns())
		for i, name := range x.past.plan.Made() {
			if few.Schema().HasField(name) { // rows that bring it are answered with that
				continue
			}
			a, err := pick(x.columns[i], kept)
			if err != nil {
				return nil, err
			}
			defer a.Release()
			fields, columns = append(fields, arrow.Field{Name: name, Type: a.DataType(), Nullable: true}), append(columns, a)
		}
		ask = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, few.NumRows())
		defer ask.Release()
	}
	bad := m.Features().Check(ask, false)
	good := feature.Drop(ask, bad)
	defer good.Release()
	var answers []float32
	if x.v.constant != nil {
		answers = slices.Repeat(x.v.constant, int(good.NumRows()))
	} else {
		var err error
		if answers, err = x.scorer.Predict(nil, good); err != nil {
			return nil, err
		}
	}
	return column(answers, m.Spec().Label.Offset, m.Outputs(), int(few.NumRows()), bad, t), nil
}

// column lays out answers to n rows but for the bad ones, which are null. offset is that of the model's label.
func column(answers []float32, offset float64, outputs, n int, bad []feature.BadRow, t arrow.DataType) arrow.Array {
	b := array.NewBuilder(memory.DefaultAllocator, t)
	defer b.Release()
	for i := range n {
		if len(bad) > 0 && bad[0].Row == i {
			bad = bad[1:]
			b.AppendNull()
			continue
		}
		switch b := b.(type) {
		case *array.FixedSizeListBuilder:
			b.Append(true)
			// The column has the classes that the model had when the pipe was submitted. A version may have more or fewer.
			values, width := b.ValueBuilder().(*array.Float32Builder), int(t.(*arrow.FixedSizeListType).Len())
			values.AppendValues(answers[:min(outputs, width)], nil)
			values.AppendEmptyValues(max(0, width-outputs))
		case *array.Float64Builder:
			b.Append(offset + float64(answers[0]))
		case *array.Float32Builder:
			b.Append(float32(offset + float64(answers[0])))
		}
		answers = answers[outputs:]
	}
	return b.NewArray()
}
