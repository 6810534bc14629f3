package mixture

import (
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A trainer runs the engine as a worker and a server would, on tables in maps.
type trainer struct {
	testing.TB
	model     *Model
	state     *state
	tables    [tableCount]map[uint64][]float32
	step      *Stepper
	histories map[int][]request // each user's events, newest first
	now       int64
	scans     int // number of calls of AllIDs
}

// A request is one row.
type request struct {
	item           string
	ms             int64
	history        []request
	top            int
	noRepeats      bool
	exclude, among []string
}

func newTrainer(t testing.TB) *trainer {
	m := Compile(&tidemill.Spec{Model: "m", Recommend: &tidemill.RecommendSpec{Column: "item", Type: tidemill.ItemsText}}, "")
	x := &trainer{TB: t, model: m, state: newState(), step: m.NewStepper().(*Stepper), histories: map[int][]request{}}
	for i := range x.tables {
		x.tables[i] = map[uint64][]float32{}
	}
	return x
}

func (x *trainer) must(err error) {
	x.Helper()
	if err != nil {
		x.Fatal(err)
	}
}

func (x *trainer) ReadRows(table int, dst []float32, ids []uint64) {
	clear(dst)
	for k, id := range ids {
		copy(dst[k*len(dst)/len(ids):], x.tables[table][id])
	}
}

func (x *trainer) AllIDs(table int) iter.Seq[[]uint64] {
	x.scans++
	ids := slices.Collect(maps.Keys(x.tables[table]))
	return slices.Values([][]uint64{ids, ids[:len(ids)/2]})
}

var testSchema = arrow.NewSchema([]arrow.Field{
	{Name: "item", Type: arrow.BinaryTypes.String},
	{Name: task.HistoryColumn, Type: arrow.ListOf(arrow.BinaryTypes.String)},
	{Name: task.HistoryTimesColumn, Type: arrow.ListOf(arrow.PrimitiveTypes.Int64)},
	{Name: task.TopInput, Type: arrow.PrimitiveTypes.Int64},
	{Name: task.RepeatsInput, Type: arrow.FixedWidthTypes.Boolean},
	{Name: task.ExcludeInput, Type: arrow.ListOf(arrow.BinaryTypes.String)},
	{Name: task.AmongInput, Type: arrow.ListOf(arrow.BinaryTypes.String)},
}, nil)

func inputsOf(requests []request) *engine.Inputs {
	b := array.NewRecordBuilder(memory.DefaultAllocator, testSchema)
	in := &engine.Inputs{N: len(requests)}
	list := func(field int, valid bool) array.Builder {
		b.Field(field).(*array.ListBuilder).Append(valid)
		return b.Field(field).(*array.ListBuilder).ValueBuilder()
	}
	for _, r := range requests {
		in.Times = append(in.Times, r.ms)
		b.Field(0).(*array.StringBuilder).Append(r.item)
		items, times := list(1, true).(*array.StringBuilder), list(2, true).(*array.Int64Builder)
		for _, h := range r.history {
			items.Append(h.item)
			times.Append(h.ms)
		}
		b.Field(3).(*array.Int64Builder).AppendValues([]int64{int64(r.top)}, []bool{r.top != 0})
		b.Field(4).(*array.BooleanBuilder).Append(!r.noRepeats)
		list(5, r.exclude != nil).(*array.StringBuilder).AppendValues(r.exclude, nil)
		list(6, r.among != nil).(*array.StringBuilder).AppendValues(r.among, nil)
	}
	in.Rows = b.NewRecordBatch()
	return in
}

// pull derives the ids of a batch, and reads their rows.
func (x *trainer) pull(s *Stepper, in *engine.Inputs) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	derived := s.Derive(in)
	look, p := engine.Lookups(nil, new(engine.Scratch), derived, x.model), &engine.Params{}
	for t, table := range x.model.Tables() {
		p.Rows = append(p.Rows, make([]float32, len(look[t].Unique)*table.Dim))
		x.ReadRows(t, p.Rows[t], look[t].Unique)
	}
	return derived, look, p
}

// event returns the row of a user's next event, ten seconds after the last one of any user.
func (x *trainer) event(user int, item string) request {
	x.now += 10_000
	history := x.histories[user]
	x.histories[user] = append([]request{{item: item, ms: x.now}}, history[:min(len(history), 49)]...)
	return request{item: item, ms: x.now, history: history}
}

// train trains on n events in batches, and returns the mean losses of the model and of the baseline on the later half.
func (x *trainer) train(n int, next func() (user int, item string)) (loss, baseline float64) {
	for done := 0; done < n; {
		rows := make([]request, min(n-done, 64, 1+int(x.state.trainedRows)/32))
		for i := range rows {
			rows[i] = x.event(next())
		}
		data, err := x.state.AppendPublicSince(nil, x.step.Frozen())
		x.must(err)
		x.must(x.step.Use(data))
		in, look, p := x.pull(x.step, inputsOf(rows))
		r := x.step.Step(in, look, p)
		x.must(x.step.Err())
		x.must(x.state.Merge(r.Delta))
		for t, table := range x.model.Tables() {
			for k, id := range look[t].Unique {
				x.tables[t][id] = append(x.tables[t][id][:0], r.RowGrads[t][k*table.Dim:][:table.Dim]...)
			}
		}
		for i := range rows {
			if done++; done > n/2 {
				loss += float64(r.Losses[i]) / float64(n-n/2)
				baseline += float64(r.BaselineLosses[i]) / float64(n-n/2)
			}
		}
	}
	return loss, baseline
}

// server returns a Stepper that predicts, with the state as a version would store it.
func (x *trainer) server(baseline bool) *Stepper {
	s := x.model.NewStepper().(*Stepper)
	s.UseTables(x)
	data, err := x.state.AppendBinary(nil)
	x.must(err)
	x.must(s.Use(data))
	if baseline {
		return s.NewBaseline().(*Stepper)
	}
	return s
}

// predict returns the predictions of rows.
func (x *trainer) predict(s *Stepper, rows ...request) []float32 {
	out, in := make([]float32, len(rows)), inputsOf(rows)
	if s.isBaseline {
		s.Predict(out, in, nil, nil)
	} else {
		derived, look, p := x.pull(s, in)
		s.Predict(out, derived, look, p)
	}
	return out
}

// output returns a list output of the first row that s has just predicted, as texts.
func (x *trainer) output(s *Stepper, name string) (values []string) {
	x.Helper()
	col, err := s.Output(name, nil, s.batchInputs.Rows)
	x.must(err)
	from, to := col.(*array.List).ValueOffsets(0)
	for k := from; k < to; k++ {
		values = append(values, col.(*array.List).ListValues().ValueStr(int(k)))
	}
	return values
}

// knownItems returns the names of the items that have not faded.
func (x *trainer) knownItems() (names []string) {
	for _, row := range x.tables[nameTable] {
		if isPresent(row, x.state.trainedRows) {
			names = append(names, string(appendName(nil, row)))
		}
	}
	slices.Sort(names)
	return names
}
