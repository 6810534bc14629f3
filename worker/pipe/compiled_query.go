package pipe

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// compiledQuery is a pipe's compiled statement. It is immutable.
type compiledQuery struct {
	rec      *Record
	spec     *tidemill.Spec
	computed *expr.Columns      // computed columns and WHERE condition; may be nil
	qualify  *expr.Columns      // the condition of QUALIFY; may be nil
	windows  *windowed.Plan     // plan of the statement's windowed aggregates; nil if it has none
	ids      *windowed.Plan     // plan that detects repeats; nil if the pipe keeps repeats
	input    *arrow.Schema      // schema of the source topic at submit
	schema   *arrow.Schema      // schema of the output rows
	models   []string           // distinct names of the models that score rows
	table    *tableCopySettings // nil unless the pipe copies a table from Kafka
	dealer   *produce.Partitioner
}

// compileQuery compiles the statement of a record into a query.
func compileQuery(rec *Record) (*compiledQuery, error) {
	q := &compiledQuery{rec: rec, spec: rec.Reads.equivalentJobSpec()}
	topic, err := rows.DecodeSchema(rec.Reads.Schema)
	if err != nil {
		return nil, err
	}
	q.input, q.table = topic, newTableCopy(rec, topic)
	if q.schema, err = rows.DecodeSchema(rec.Fills.Schema); err != nil {
		return nil, err
	}
	if q.computed, err = expr.CompileSpec(q.spec, windowed.ExtendSchema(q.spec, topic)); err != nil {
		return nil, err
	}
	if q.qualify, err = expr.CompileSpec(rec.qualifySpec(), qualifySchema(rec.selectedForQualify(q.schema, topic), topic)); err != nil {
		return nil, err
	}
	if q.spec.Remembers() {
		if q.windows, err = windowed.Compile(q.spec, topic, nil); err != nil {
			return nil, err
		}
	}
	if q.ids, err = rec.Reads.dedupWindowPlan(topic); err != nil {
		return nil, err
	}
	for _, it := range rec.Select {
		if it.Model != "" && !slices.Contains(q.models, it.Model) {
			q.models = append(q.models, it.Model)
		}
	}
	if rec.Fills.Key != "" {
		d, err := produce.NewPartitioner(q.schema, rec.Fills.Partitions, rec.Fills.Key)
		if err != nil {
			return nil, err
		}
		q.dealer = &d
	}
	return q, nil
}

// transformer applies a query to the rows of one partition. It belongs to one goroutine.
type transformer struct {
	q              *compiledQuery
	p              int // index of the source partition
	champions      *championCache
	windows        *windowSet // the windows whose columns the rows have; may be nil
	where, qualify *expr.Maker
	models         map[string]*partitionModelState // state of each scoring model, by name
	counted        map[string]countedScores        // set by the lane for the next batch, by model
	arrivals       []int64                         // set by the lane if the pipe reads tombstones: the timestamps of the next records
	copied         *copiedKeys                     // may be nil
}

// partitionModelState is the state of one scoring model for one source partition.
type partitionModelState struct {
	v      *loadedModelVersion // the version that the scorer was made for; no reference is held between batches
	number int64               // number of the serving version
	scorer *predict.Scorer
	times  *evaluator.TimeConverter // converts the source's times to those of the model's topic
	plan   *windowed.Plan           // the version's windows that are computed from the source; may be nil
}

func newTransformer(q *compiledQuery, p int, champions *championCache, windows *windowSet) *transformer {
	return &transformer{q: q, p: p, champions: champions, windows: windows, where: q.computed.NewMaker(), qualify: q.qualify.NewMaker(), models: map[string]*partitionModelState{}}
}

// transformedBatch is the result of transforming one batch.
type transformedBatch struct {
	rows       arrow.RecordBatch // rows to append; nil if there are none
	offsets    []int64
	versions   map[string]int64 // version that scored the rows, by model
	notNumbers map[string]int64 // number of non-numeric results, by column
	leftOut    map[string]int64 // number of rows that are not written or whose label is unknown, by reason
	unknown    []int64          // offsets of the rows to append whose label is unknown
}

// transform computes the output rows for b. The caller keeps ownership of b, and may pass the same batch again. labels
// is empty for a pipe without a label join.
func (h *transformer) transform(ctx context.Context, b tidemill.Batch, labels joinResult) (m transformedBatch, err error) {
	if b.Rows.NumRows() == 0 { // the batch covers only a gap in the offsets
		return transformedBatch{leftOut: countOmittedRecords(b.Bad)}, nil
	}
	pinned := map[string]*loadedModelVersion{}
	defer func() {
		for _, v := range pinned {
			v.release()
		}
		if err == nil && h.arrivals != nil {
			h.arrivals = h.arrivals[b.Rows.NumRows():]
		}
	}()
	m.versions = map[string]int64{}
	for _, name := range h.q.models {
		v, err := h.champions.pin(ctx, name)
		if err != nil {
			return transformedBatch{}, err
		}
		pinned[name], m.versions[name] = v, v.number
	}
	for _, name := range h.q.models {
		if h.counted[name].scores != nil {
			h.models[name] = &partitionModelState{number: pinned[name].number}
			continue
		}
		if err := h.useVersion(name, pinned[name]); err != nil {
			return transformedBatch{}, err
		}
	}
	out, err := h.where.Excluded(b.Rows)
	if err != nil {
		return transformedBatch{}, err
	}
	var changes []rowChange
	deletes := func(row int) bool { return changes != nil && changes[row].isWrittenAsDelete }
	if h.q.table != nil {
		changes = h.q.table.readChanges(b.Rows, h.arrivals, out, h.copied)
		out = slices.DeleteFunc(slices.Clone(out), deletes)
	}
	kept := make([]int, 0, int(b.Rows.NumRows())-len(out))
	m.leftOut = countOmittedRecords(b.Bad)
	var (
		decided       joinResult // of the kept rows
		repeats, late *array.Boolean
	)
	if h.windows.isExact() {
		late = addedColumn(b.Rows, lateColumn).(*array.Boolean)
	}
	if h.q.ids != nil {
		repeats = addedColumn(b.Rows, repeatColumn).(*array.Boolean)
	}
	for i, next := 0, 0; i < int(b.Rows.NumRows()); i++ {
		if next < len(out) && out[next] == i {
			next++
			m.leftOut[tidemill.Excluded]++
			continue
		}
		if deletes(i) && changes[i].isDeleteWithAllColumnsNull {
			m.leftOut[source.UnappliedDelete]++
			continue
		}
		if repeats != nil && repeats.Value(i) && !deletes(i) {
			m.leftOut[repeatReason]++
			continue
		}
		if late != nil && late.Value(i) && !deletes(i) {
			m.leftOut[wire.WindowDropped]++
			continue
		}
		if labels.verdicts != nil {
			if v := labels.verdicts[i]; v == join.Untimed || v != join.Write && !h.q.rec.Reads.Labels.WritesUnknown {
				m.leftOut[v.String()]++
				continue
			}
			decided.verdicts, decided.labels = append(decided.verdicts, labels.verdicts[i]), append(decided.labels, labels.labels[i])
		}
		kept = append(kept, i)
		m.offsets = append(m.offsets, b.Offset(i))
	}
	if len(kept) == 0 {
		return transformedBatch{leftOut: m.leftOut}, nil
	}
	m.rows, m.notNumbers, err = h.project(ctx, b.Rows, kept, m.offsets, decided)
	if err == nil && changes != nil {
		m.rows, err = h.q.table.complete(m.rows, changes, kept)
	}
	if err == nil && h.q.rec.Qualify != "" {
		err = h.applyQualify(&m, b.Rows, kept, deletes)
	}
	for i, v := range decided.verdicts {
		if v == join.Write {
			continue
		}
		if at, passed := slices.BinarySearch(m.offsets, b.Offset(kept[i])); passed { // QUALIFY has counted the others
			m.unknown = append(m.unknown, m.offsets[at])
			m.leftOut[v.String()]++
		}
	}
	return m, err
}

// countOmittedRecords counts the records that a reader has not turned into rows, by reason.
func countOmittedRecords(bad []tidemill.BadRecord) map[string]int64 {
	counts := map[string]int64{}
	for _, r := range bad {
		counts[cmp.Or(r.Cause, tidemill.BadDecode)]++
	}
	return counts
}

func releaseArrays(all []arrow.Array) {
	for _, a := range all {
		a.Release()
	}
}

// useVersion prepares scoring by a version of a model. It returns errRebuild if the rows lack that version's windows.
func (h *transformer) useVersion(name string, v *loadedModelVersion) error {
	was := cmp.Or(h.models[name], &partitionModelState{})
	if was.v == v {
		return nil
	}
	plan, err := h.q.windowsOfInput(v)
	if err != nil {
		return err
	}
	if plan != nil && !h.windows.hasWindowsOf(name, v) {
		return fmt.Errorf("version %d of model %s has new windows: %w", v.number, name, errRebuild)
	}
	x := &partitionModelState{v: v, number: v.number, plan: plan, scorer: v.model.NewScorer(), times: evaluator.NewTimeConverter(v.model.Spec(), v.model.Schema(), h.q.input)}
	x.scorer.Follow(was.scorer)
	h.models[name] = x
	return nil
}

// project builds the target's columns for the rows whose indices are in kept, and counts the non-numeric results by
// column. The arguments offsets and labels hold the offsets and the join results of the kept rows.
func (h *transformer) project(ctx context.Context, all arrow.RecordBatch, kept []int, offsets []int64, labels joinResult) (arrow.RecordBatch, map[string]int64, error) {
	var remembered []string
	if h.q.windows != nil {
		remembered = h.q.windows.Made()
	}
	few, err := rows.TakeByIndex(all, kept, nil)
	if err != nil {
		return nil, nil, err
	}
	defer few.Release()
	aggregates := make([]arrow.Array, len(remembered))
	for i, name := range remembered {
		aggregates[i] = addedColumn(few, windowColumn("", name))
	}
	inputs := rows.WithColumns(few, remembered, aggregates)
	defer inputs.Release()
	computed, odd, err := h.where.Made(inputs)
	if err != nil {
		return nil, nil, err
	}
	defer releaseArrays(computed)
	none := map[string]int64{}
	for i, name := range h.q.computed.Names() {
		if odd[i] > 0 {
			none[name] = int64(odd[i])
		}
	}
	answers := map[string]*predictedRows{}
	defer func() {
		for _, a := range answers {
			a.rows.Release()
		}
	}()
	columns, schema := make([]arrow.Array, 0, len(h.q.rec.Select)), h.q.schema
	var held []arrow.Array
	defer func() { releaseArrays(held) }()
	for i, it := range h.q.rec.Select {
		t := h.q.schema.Field(i).Type
		var a arrow.Array
		switch {
		case it.Label:
			query := h.q.rec.Reads.labelJoinQuery()
			a = query.Column(labels.labels, labels.verdicts)
			held = append(held, a)
		case it.Change: // tableCopySettings.complete sets the values
			a = array.MakeArrayOfNull(memory.DefaultAllocator, t, len(kept))
			held = append(held, a)
		case it.Version:
			a = constantInt64Array(h.models[it.Model].number, len(kept))
			held = append(held, a)
		case h.counted[it.Model].scores != nil:
			a = h.counted[it.Model].column(it.Output, kept)
			held = append(held, a)
		case it.Model != "":
			if answers[it.Model] == nil {
				request := h.withSelectedInputs(it.Model, few, computed)
				got, err := h.predict(ctx, it.Model, request, offsets)
				request.Release()
				if err != nil {
					return nil, nil, fmt.Errorf("PREDICT(%s): %w", it.Model, err)
				}
				answers[it.Model] = got
			}
			if a, err = answers[it.Model].column(it.Output, t); err != nil {
				return nil, nil, fmt.Errorf("PREDICT(%s): %w", it.Model, err)
			}
			held = append(held, a)
		case it.Column != "":
			at := few.Schema().FieldIndices(it.Column)
			if len(at) == 0 {
				return nil, nil, tidemill.Invalid("the topic has no column %q any more", "submit the pipe again", it.Column)
			}
			a = few.Column(at[0])
		default:
			if at := slices.Index(remembered, it.Name); at >= 0 {
				a = aggregates[at]
			} else {
				a = computed[slices.Index(h.q.computed.Names(), it.Name)]
			}
		}
		if key := h.q.dealer != nil && it.Name == h.q.rec.Fills.Key; rows.CanWiden(t, a.DataType()) && !key {
			fields := schema.Fields()
			fields[i].Type = a.DataType()
			schema = arrow.NewSchema(fields, nil)
		} else if !arrow.TypeEqual(a.DataType(), t) {
			return nil, nil, tidemill.Invalid("the type of column %q is now %s, and was %s", "submit the pipe again, into another topic", it.Name, rows.TypeName(a.DataType()), rows.TypeName(t))
		}
		columns = append(columns, a)
	}
	return array.NewRecordBatch(schema, columns, int64(len(kept))), none, nil
}

// valuesAtIndices returns the values of a column at the indices in kept.
func valuesAtIndices(a arrow.Array, kept []int) (arrow.Array, error) {
	one := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "a", Type: a.DataType(), Nullable: true}}, nil), []arrow.Array{a}, int64(a.Len()))
	defer one.Release()
	few, err := rows.TakeByIndex(one, kept, nil)
	if err != nil {
		return nil, err
	}
	defer few.Release()
	few.Column(0).Retain()
	return few.Column(0), nil
}

// valuesOrNullAt is like valuesAtIndices, but the index a.Len() gives null.
func valuesOrNullAt(a arrow.Array, indices []int) (arrow.Array, error) {
	null := array.MakeArrayOfNull(memory.DefaultAllocator, a.DataType(), 1)
	defer null.Release()
	both, err := array.Concatenate([]arrow.Array{a, null}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	defer both.Release()
	return valuesAtIndices(both, indices)
}

func constantInt64Array(v int64, n int) arrow.Array {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	defer b.Release()
	b.Reserve(n)
	for range n {
		b.UnsafeAppend(v)
	}
	return b.NewArray()
}

// predictedRows holds a model's predictions for some rows.
type predictedRows struct {
	*partitionModelState
	by      *predict.Scorer   // the Scorer that has answered; nil if the constant baseline has
	n       int               // number of rows, including the bad ones
	bad     []feature.BadRow  // the rows that the model rejects
	rows    arrow.RecordBatch // the other rows, with their windowed aggregates
	answers []float32
}

// column returns the predictions as a column of type t, or the named output if output is not empty. Rows that the model
// rejects get null. The caller releases the result.
func (s *predictedRows) column(output string, t arrow.DataType) (arrow.Array, error) {
	m := s.v.model
	if output == "" {
		list, several := t.(*arrow.FixedSizeListType)
		if n := m.Outputs(); !several && n != 1 || several && int(list.Len()) != n && m.Spec().Label.MaxClasses == 0 {
			return nil, tidemill.Invalid("version %d has %d outputs, which does not match the target column", "submit the pipe again, into another topic", m.Version().Number, n)
		}
		return predictionColumn(s.answers, m.Spec().Label.Offset, m.Outputs(), s.n, s.bad, t), nil
	}

	_, err := predict.OutputType(m.Spec(), output)
	switch {
	case err == nil || predict.IsQuantileOutput(output):
	case !predict.IsNamedOutput(output): // the version has replaced a graph with this output
		return array.MakeArrayOfNull(memory.DefaultAllocator, t, s.n), nil
	default:
		return nil, tidemill.Invalid("version %d has no output %s", "submit the pipe again, into another topic", m.Version().Number, output)
	}
	good, err := m.Output(s.by, output, s.rows, s.answers)
	if err != nil || len(s.bad) == 0 {
		return good, err
	}
	defer good.Release()
	places, bad := make([]int, s.n), s.bad
	for i := range places {
		places[i] = i - (len(s.bad) - len(bad))
		if len(bad) > 0 && bad[0].Row == i {
			places[i], bad = good.Len(), bad[1:]
		}
	}
	return valuesOrNullAt(good, places)
}

// predict scores the kept rows. The caller releases the result's rows.
func (h *transformer) predict(ctx context.Context, model string, few arrow.RecordBatch, offsets []int64) (*predictedRows, error) {
	x := h.models[model]
	m := x.v.model
	few, err := x.times.Convert(few)
	if err != nil {
		return nil, err
	}
	defer few.Release()
	if few, err = feature.WithServedValues(m.Spec(), m.Schema(), few, feature.ServeIfNull); err != nil {
		return nil, err
	}
	defer few.Release()
	input := few
	if x.plan != nil {
		fields, columns := few.Schema().Fields(), slices.Clone(few.Columns())
		for _, name := range x.plan.Made() {
			if few.Schema().HasField(name) { // if the rows already have this column, their own values are used
				continue
			}
			a := addedColumn(few, windowColumn(model, name))
			fields, columns = append(fields, arrow.Field{Name: name, Type: a.DataType(), Nullable: true}), append(columns, a)
		}
		input = array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, few.NumRows())
		defer input.Release()
	}
	if readsModelTopic(m.Spec(), &h.q.spec.Stream) {
		if input, err = h.champions.addModelTopicWindows(ctx, x.v, input); err != nil {
			return nil, err
		}
		defer input.Release()
	} else if x.plan == nil { // a row without a time has no place in the windows over the pipe's input
		input = fillEventTimes(m, input, time.Now())
		defer input.Release()
	}

	input = h.withAlreadySeenColumn(m, h.counted[model].topic, input, offsets)
	defer input.Release()
	out := &predictedRows{partitionModelState: x, n: int(few.NumRows()), bad: m.Features().Check(input, false)}
	out.rows = feature.DropRows(input, out.bad)
	if x.v.constant != nil {
		out.answers, out.by, err = x.scorer.PredictBaseline(out.rows, x.v.constant)
	} else {
		out.by = x.scorer
		out.answers, err = x.scorer.Predict(nil, out.rows)
	}
	if err != nil {
		out.rows.Release()
		return nil, err
	}
	return out, nil
}

// predictionColumn builds the prediction column for n rows, with null for the bad rows. offset is the model's label.offset.
func predictionColumn(answers []float32, offset float64, outputs, n int, bad []feature.BadRow, t arrow.DataType) arrow.Array {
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
