package pipe

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// Names of columns that a windowedTopic adds to its rows.
const (
	repeatColumn  = "__pipe/repeat"  // whether dedup drops the row
	lateColumn    = "__pipe/late"    // whether the row is too late for the exact windows
	arrivalColumn = "__pipe/arrival" // timestamp of the row's record in Kafka
	stampColumn   = "__pipe/stamp"   // the row's source.WriteStamp, in 128 bits
)

// windowColumn returns the name under which a windowedTopic adds an aggregate of a model, or of the statement if model is "".
func windowColumn(model, name string) string { return "__pipe/" + model + "/" + name }

// addedColumn returns a column that a windowedTopic has added to rec.
func addedColumn(rec arrow.RecordBatch, name string) arrow.Array {
	return rec.Column(rec.Schema().FieldIndices(name)[0])
}

// windowSet holds all that a pipe remembers of earlier rows, for all partitions together. Its plans are immutable. Its state belongs
// to the goroutine of the windowedTopic.
type windowSet struct {
	q      *compiledQuery
	store  *blob.Bucket
	stream source.Stream
	ids    *windowState    // detects repeats; nil if the pipe keeps them
	own    *windowState    // the statement's windows; may be nil
	models []*modelWindows // the models that have windows over the pipe's input
	order  tidemill.Spec   // a job that merges the partitions as the pipe does; set by restore
	memory tables.MemoryLimit

	// stateMu lets saveCheckpoint read the statement's state from another goroutine. It is held while rows are added.
	stateMu   sync.Mutex
	complete  tidemill.Cut // the state holds exactly the rows before it; nil while it is being changed
	origin    tidemill.Cut // see windowCheckpointHeader
	lastSaved tidemill.Cut

	rereadFrom atomic.Pointer[tidemill.Cut] // see neededFrom; nil until the state is restored
}

// modelWindows holds the windows of a scoring model. The pipe computes them itself, because those of the model's job may include rows
// after the pipe's position.
type modelWindows struct {
	windowState
	name string
	key  string // loadedModelVersion.windowsKey
	spec *tidemill.Spec
	job  string // the job whose snapshots hold these windows; "" if it reads another topic
}

// newWindowSet returns the empty windows of a query and of its models' champions, or nil if the pipe needs no earlier rows.
func newWindowSet(ctx context.Context, q *compiledQuery, champions *championCache) (*windowSet, error) {
	w := &windowSet{q: q, store: champions.store, stream: champions.source}
	if q.ids != nil {
		w.ids = &windowState{plan: q.ids, without: excludeNoRows}
	}
	if q.windows != nil {
		w.own = &windowState{plan: q.windows, without: q.computed.NewMaker().Excluded}
	}
	for _, name := range q.models {
		v, err := champions.pin(ctx, name)
		if err != nil {
			continue // the lanes report the error and wait for a champion, and then ask for its windows
		}
		err = w.addModel(name, v)
		v.release()
		if err != nil {
			return nil, err
		}
	}
	if w.ids == nil && w.own == nil && w.models == nil {
		return nil, nil
	}
	return w, nil
}

func (w *windowSet) addModel(name string, v *loadedModelVersion) error {
	plan, err := w.q.windowsOfInput(v)
	if plan == nil {
		return err
	}
	m := &modelWindows{name: name, key: v.windowsKey, spec: v.spec}
	m.plan, m.times = plan, evaluator.NewTimeConverter(m.spec, v.model.Schema(), w.q.input)
	m.without = func(rows arrow.RecordBatch) (out []int, _ error) {
		for _, bad := range plan.RowsFailingCondition(rows) {
			out = append(out, bad.Row)
		}
		if m.job != "" {
			for _, bad := range windowed.RowsInHistory(m.spec, plan.Clock(), rows) {
				out = append(out, bad.Row)
			}
		}
		slices.Sort(out)
		return out, nil
	}
	if sameTopic(&m.spec.Stream, &w.q.spec.Stream) {
		m.job = v.model.Version().Job
	}
	w.models = append(w.models, m)
	return nil
}

// windowsOfInput returns the windows of a version that the pipe computes from its input, or nil.
func (q *compiledQuery) windowsOfInput(v *loadedModelVersion) (plan *windowed.Plan, err error) {
	plan = v.model.WindowPlan()
	if readsModelTopic(v.model.Spec(), &q.spec.Stream) {
		_, plan, err = splitWindows(v.model)
	}
	if err != nil || !plan.Aggregates() {
		return nil, err
	}
	return plan, nil
}

// hasWindowsOf reports whether w computes the windows of a model's version. w may be nil.
func (w *windowSet) hasWindowsOf(model string, v *loadedModelVersion) bool {
	return w != nil && slices.ContainsFunc(w.models, func(m *modelWindows) bool { return m.name == model && m.key == v.windowsKey })
}

// plans returns the plan with the longest window and the plan that detects repeats, as far as they exist. w may be nil.
func (w *windowSet) plans() []*windowed.Plan {
	if w == nil {
		return nil
	}
	widest := w.q.windows
	for _, m := range w.models {
		if widest == nil || m.plan.Longest() > widest.Longest() {
			widest = m.plan
		}
	}
	return slices.DeleteFunc([]*windowed.Plan{widest, w.q.ids}, func(p *windowed.Plan) bool { return p == nil })
}

// addColumns adds the next rows of the merged log to the state, and returns them with the columns that depend on it. The caller
// releases the result. late is the number of rows that are too late for the exact windows.
func (w *windowSet) addColumns(b tidemill.Batch) (_ arrow.RecordBatch, late int, _ error) {
	if b.Rows.NumRows() == 0 {
		return rows.Retained(b.Rows), 0, nil
	}
	columns, repeats, err := w.addToStatement(b)
	defer func() { releaseArrays(columns) }()
	if err != nil {
		return nil, 0, err
	}
	var names []string
	nameAggregates := func(model string, plan *windowed.Plan) {
		for _, name := range plan.Made() {
			names = append(names, windowColumn(model, name))
		}
	}
	if w.own != nil {
		nameAggregates("", w.own.plan)
	}
	for _, m := range w.models {
		made, err := m.addAndCompute(b, nil)
		if err != nil {
			return nil, 0, err
		}
		columns = append(columns, made...)
		nameAggregates(m.name, m.plan)
	}
	if w.ids != nil {
		names, columns = append(names, repeatColumn), append(columns, flagRows(b.Rows.NumRows(), repeats))
	}
	if w.isExact() {
		var all []int
		for _, m := range w.statementStates() {
			all = append(all, m.late...)
		}
		names, columns, late = append(names, lateColumn), append(columns, flagRows(b.Rows.NumRows(), all)), len(all)
	}
	return rows.WithColumns(b.Rows, names, columns), late, nil
}

// flagRows returns a column of n rows that is true at the given indices.
func flagRows(n int64, indices []int) arrow.Array {
	flags := make([]bool, n)
	for _, i := range indices {
		flags[i] = true
	}
	builder := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer builder.Release()
	builder.AppendValues(flags, nil)
	return builder.NewArray()
}

// statementStates returns the states of dedup and of the statement's windows, as far as they exist.
func (w *windowSet) statementStates() []*windowState {
	return slices.DeleteFunc([]*windowState{w.ids, w.own}, func(m *windowState) bool { return m == nil })
}

// isExact reports whether dedup or a window of the statement is exact. w may be nil.
func (w *windowSet) isExact() bool { return w != nil && (w.q.ids.HasExact() || w.q.windows.HasExact()) }

// checkSpace returns an error if the statement's state has outgrown train.max_rows or the memory.
func (w *windowSet) checkSpace() error {
	var bytes int64
	for _, m := range w.statementStates() {
		bytes += m.pages.ExactBytes()
		if m.pages.Forgotten > 0 {
			return tidemill.Invalid("the windows have more keys than train.max_rows allows", "cancel the pipe, and submit it with a higher train.max_rows")
		}
	}
	if free, ok := w.memory.Allows(bytes, ram.AvailableForHeap); !ok {
		return fmt.Errorf("the windows take %d MiB, and %d MiB are free (give the process more memory, use shorter windows, or ask for an estimate "+
			"with columns.NAME.tile): %w", bytes>>20, free>>20, tables.ErrTooLarge)
	}
	return nil
}

// addToStatement adds rows to the statement's state. It returns their windowed columns, and the indices of the repeats.
func (w *windowSet) addToStatement(b tidemill.Batch) (columns []arrow.Array, repeats []int, err error) {
	if w.ids != nil {
		repeats, err = w.ids.findDuplicates(b)
	}
	if w.own != nil && err == nil {
		columns, err = w.own.addAndCompute(b, repeats)
	}
	if err == nil {
		err = w.checkSpace()
	}
	return columns, repeats, err
}

// liveHold is how long a new row waits for earlier rows of other partitions, unless its producer has stamped it.
const liveHold = 100 * time.Millisecond

// chooseOrder sets w.order. The partitions are merged by the statement's time, or else by that of the first model.
func (w *windowSet) chooseOrder(ctx context.Context, topic source.Topic, info source.Info) (err error) {
	w.order = *w.q.spec
	if w.ids == nil && w.own == nil {
		w.order = *w.models[0].spec
	}
	w.order.Stream, w.order.Train = tidemill.StreamSpec{Kafka: w.q.spec.Stream.Kafka}, tidemill.TrainSpec{Lanes: 1, Linger: 2 * liveHold}
	if info.Partitions > 1 {
		w.order.Train.OrderBy, err = merged.Column(ctx, &w.order, topic, info)
	}
	return err
}

// cursor returns a reader of the merged log that starts at a cut.
func (w *windowSet) cursor(topic source.Topic, info source.Info, from tidemill.Cut) *follow.Cursor {
	c := follow.NewJobTopic(topic, info, &w.order).Cursor(from, true)
	c.AwaitLoads = true
	return c
}

// alignInTime moves a cut back until no partition is ahead of the earliest row that follows it.
func (w *windowSet) alignInTime(ctx context.Context, topic source.Topic, info source.Info, cut tidemill.Cut) (tidemill.Cut, error) {
	const firstRows = 8
	plan, earliest := w.plans()[0], int64(math.MaxInt64)
	if len(cut) == 1 || !plan.Timed() || isAtOrBefore(cut, info.First) {
		return cut, nil
	}
	for p, at := range cut {
		for b, err := range source.ScanFirstRows(ctx, topic, p, tidemill.Range{First: at, Next: info.Next[p]}, firstRows, firstRows) {
			if err != nil {
				return nil, err
			}
			for _, t := range plan.Times(nil, b.Rows) {
				if t != feature.NoTime {
					earliest = min(earliest, t)
				}
			}
		}
	}
	if earliest == math.MaxInt64 {
		return cut, nil
	}
	before, err := follow.NewJobTopic(topic, info, w.q.spec).Seek(ctx, plan, earliest)
	return lowerCut(cut, before), err
}

// replay passes the rows between two cuts to add, in merged order.
func (w *windowSet) replay(ctx context.Context, topic source.Topic, info source.Info, from, to tidemill.Cut, add func(tidemill.Batch) ([]arrow.Array, error)) error {
	for b, err := range w.cursor(topic, info, from).Read(ctx, to, chunkRows) {
		if err == nil && b.Rows.NumRows() > 0 {
			var made []arrow.Array
			made, err = add(b.Batch)
			releaseArrays(made)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replayStatement adds the rows between two cuts to the statement's state.
func (w *windowSet) replayStatement(ctx context.Context, topic source.Topic, info source.Info, from, to tidemill.Cut) error {
	return w.replay(ctx, topic, info, from, to, func(b tidemill.Batch) ([]arrow.Array, error) {
		made, _, err := w.addToStatement(b)
		return made, err
	})
}

// restore rebuilds the state from the rows before a cut, and returns that cut. It is at, unless a checkpoint lies between at and written.
func (w *windowSet) restore(ctx context.Context, topic source.Topic, info source.Info, at, written tidemill.Cut) (_ tidemill.Cut, err error) {
	if err := w.chooseOrder(ctx, topic, info); err != nil {
		return nil, err
	}
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	var saved tidemill.Cut
	first := info.First[:len(at)]
	w.origin = first.Clone()
	if w.isExact() {
		if saved, err = w.loadCheckpoint(ctx, first, written); err != nil {
			return nil, err
		}
	}
	from := saved.Max(first)
	w.rereadFrom.Store(&from)
	at = at.Max(saved)
	switch {
	case saved != nil:
		err = w.replayStatement(ctx, topic, info, from, at)
	case w.q.windows.HasUnbounded(), w.isExact() && at.Rows()-first.Rows() <= maxRereadRows:
		err = w.rereadAll(ctx, topic, info, at, 0)
	default:
		err = w.rereadOneWindow(ctx, topic, info, at)
	}
	if err != nil {
		return nil, err
	}
	w.complete, w.lastSaved = at.Clone(), saved
	return at, w.restoreModels(ctx, topic, info, at)
}

// restoreModels rebuilds the windows of the models. It rereads one window of rows, or a model's rows since a snapshot of its job.
func (w *windowSet) restoreModels(ctx context.Context, topic source.Topic, info source.Info, at tidemill.Cut) error {
	for _, m := range w.models {
		f, err := follow.NewJobTopic(topic, info, m.spec).RestoreFollower(ctx, m.plan, follow.Start{Store: w.store, Job: m.job, Stream: w.stream, At: at, Merge: true})
		if err != nil {
			return err
		}
		m.pages = f.Pages[0]
		if err := w.replay(ctx, topic, info, f.Next, at, func(b tidemill.Batch) ([]arrow.Array, error) { return m.addAndCompute(b, nil) }); err != nil {
			return err
		}
	}
	return nil
}

// rereadAll rebuilds the statement's state from all rows of the source before a cut. The exact windows drop nothing until they have had keep rows.
func (w *windowSet) rereadAll(ctx context.Context, topic source.Topic, info source.Info, at tidemill.Cut, keep int64) error {
	for _, m := range w.statementStates() {
		m.pages = m.plan.Pages()
		m.pages.KeepFirstRows(keep)
	}
	return w.replayStatement(ctx, topic, info, info.First[:len(at)], at)
}

// rereadOneWindow rebuilds the statement's state from the last rows before a cut.
func (w *windowSet) rereadOneWindow(ctx context.Context, topic source.Topic, info source.Info, at tidemill.Cut) error {
	if len(w.statementStates()) == 0 {
		return nil
	}
	statement := follow.NewJobTopic(topic, info, w.q.spec)
	from, err := w.own.clearAndFindStart(ctx, statement, at)
	if err != nil {
		return err
	}
	idsFrom, err := w.ids.clearAndFindStart(ctx, statement, from) // the rows of the window may be repeats of earlier ones
	if err != nil {
		return err
	}
	err = w.replay(ctx, topic, info, idsFrom, from, func(b tidemill.Batch) ([]arrow.Array, error) {
		_, err := w.ids.findDuplicates(b)
		return nil, err
	})
	if err == nil {
		err = w.replayStatement(ctx, topic, info, from, at)
	}
	for _, m := range w.statementStates() {
		m.plan.MarkEarlierRowsMissing(m.pages)
	}
	return err
}
