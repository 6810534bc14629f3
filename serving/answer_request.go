package serving

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// Limits on a request that apply to every model.
const (
	maxInputs = 4096
	maxName   = 256 // longest unknown name, in bytes, for which a similar name is suggested
)

// answerRequest runs the request on v, which the caller has pinned. added is as for version.topicColumn.
func (v *version) answerRequest(ctx context.Context, model string, client any, c *Call, q *computeQueue, grown *Growth, added func(string) (string, bool)) (*Answer, error) {
	if err := v.checkDerivedOutputNames(c.Made); err != nil {
		return nil, err
	}
	place, rows, err := v.matchInputsToColumns(c, added)
	if err == nil {
		err = v.reserveListMemory(c.Inputs, place, grown)
	}
	if err == nil {
		err = chargeBroadcastMemory(c.Inputs, place, rows, grown)
	}
	work := rows
	if err == nil && (c.explains || c.words) {
		work, err = v.maxContributionPredictions(c, rows)
	}
	if err != nil {
		return nil, err
	}
	a := &Answer{Model: model, Version: v.number, Cut: v.learned, Rows: rows, Outputs: v.model.Outputs(), Classes: v.classes, Offset: v.model.Spec().Label.Offset}
	start := q.now()
	t, err := q.waitForSlot(ctx, client, model, work)
	if err != nil {
		return nil, err
	}
	t.long = c.explains || c.words
	began := q.now()
	if a.Values, err = v.decodeAndPredict(ctx, c, place, rows, t); err != nil {
		return nil, err
	}
	for i := range c.made {
		if err := grown.Add(int64(len(c.made[i].Raw))); err != nil {
			return nil, err
		}
	}
	a.Made, a.BeyondData = c.made, c.beyondData
	if v.windows != nil {
		a.MemoryThrough = v.windows.current().newestAppendTime()
	}
	a.Stale = c.stale > 0 && v.model.WindowPlan().HasForecasts()
	a.queued, a.computed = began.Sub(start), q.now().Sub(began)
	for i, p := range a.Values {
		if p-p != 0 && !c.OnlyMade {
			return nil, tidemill.Invalid("the prediction of row %d is not finite", "its input values are too large for the model, or outside its range", i/a.Outputs)
		}
	}
	return a, nil
}

// decodeAndPredict decodes the inputs and predicts, which is the expensive part of a request. It always removes the request's
// entry t from the queue.
func (v *version) decodeAndPredict(ctx context.Context, c *Call, place []int, rows int, t *queuedRequest) (values []float32, err error) {
	whole, now := false, follow.DefaultTime(v.model.Spec(), time.Now(), v.newestEvent)
	defer func() { t.leave(whole) }()
	if v.omitsEventTime(place) {
		c.beyondData = v.beyondData(c, place, now)
	}
	c.Inputs = v.addEventTime(c.Inputs, place, rows, now)
	h := v.workspaces.Get().(*requestBuffers)
	defer v.workspaces.Put(h)
	batch := h.batchFor(v, rows).fill(c.Inputs, place)
	if batch == nil {
		if batch, err = v.decodeInputs(c.Inputs, place, int64(rows), now); err != nil {
			return nil, err
		}
		defer batch.Release()
		if batch, err = v.matchFP32Categories(h.scorer, c.Inputs, place, batch); err != nil {
			return nil, err
		}
		defer batch.Release()
	}
	if c.omitted != nil {
		batch = v.withNullColumns(batch, c.omitted)
		defer batch.Release()
	}
	when := feature.ServeIfNull
	if c.keepsNulls {
		when = feature.ServeIfAbsent
	}
	if batch, err = feature.WithServedValues(v.model.Spec(), v.schema, batch, when); err != nil {
		return nil, err
	}
	defer batch.Release()
	partial, given := v.planNullInputs(c, batch, place)
	if c.looksUp() {
		if batch, err = v.addJoinedColumns(c, h, batch, partial, now); err != nil {
			return nil, err
		}
		defer batch.Release()
	}
	if c.tally.model != nil {
		if c.beyondData > 0 {
			c.tally.model.requests.AddRequestBeyondData()
		}
		h.values = c.tally.addToCounters(v, c, batch, place, h.values)
	}
	if v.windows != nil && (v.constant == nil || len(c.Made) > 0 || v.model.WindowPlan().HasForecasts()) && !v.suppliesAllAggregates(given) {
		sent := batch
		checkPast := func(lost []windowed.LostValue) error { return v.refusePastEvents(lost, sent, place) }
		partial = slices.DeleteFunc(partial, func(name string) bool { return v.columns[v.columnIndex(name)].joined })
		batch, err = addAndFillColumns(batch, partial, func(in arrow.RecordBatch) (out arrow.RecordBatch, err error) {
			out, c.stale, err = v.windows.current().addAggregates(in, now, v.model.Version().Watermark, checkPast)
			return out, err
		})
		if err != nil {
			return nil, err
		}
		defer batch.Release()
	}
	if err := v.checkRowsWithinLabelDelay(c, batch, now); err != nil {
		return nil, err
	}
	if c.sampled {
		c.features = c.rowsAsJSON(batch)
	}
	by := h.scorer
	switch {
	case by == nil:
		values = slices.Repeat(v.constant, rows)
	case v.constant != nil:
		values, by, err = by.PredictBaseline(batch, v.constant)
	case v.model.IsGraph() && rows <= maxSharingRows && !t.long:
		values, err = t.predictInSharedCall(ctx, &predict.Request{Scorer: by, Rows: batch})
	default:
		values, err = h.scorer.PredictInChunks(make([]float32, 0, rows*v.model.Outputs()), batch, func(done int) error { return t.yieldBetweenParts(ctx, done) })
	}
	if err == nil && len(c.Made) > 0 {
		c.made, err = v.computeDerivedOutputs(batch, c.Made, by, values)
	}
	if err == nil && c.explains {
		var m *Made
		if m, err = v.computeContributions(ctx, batch, c.background, by, values, t); err == nil {
			c.made = append(c.made, *m)
		}
	}
	if err == nil && c.words {
		var m *Made
		if m, err = v.computeWordContributions(ctx, c.readable, batch, h.scorer, t); err == nil {
			c.made = append(c.made, *m)
		}
	}
	whole = err == nil && v.constant == nil
	return values, err
}

// matchInputsToColumns matches a request's inputs to the version's columns. It returns a slice that holds, for each column, 1 plus
// the index of its input, or 0 if it has no input. It also returns the number of rows n; each input must have either n
// rows or a single row.
func (v *version) matchInputsToColumns(call *Call, added func(string) (string, bool)) (place []int, n int, err error) {
	inputs := call.Inputs
	if len(inputs) > maxInputs {
		return nil, 0, tidemill.Invalid("%d inputs", "at most 4096", len(inputs))
	}
	place = make([]int, len(v.columns))
	var members []string // members of the events that neither the version nor the topic has
	next := 0
	for i := range inputs {
		name, c := inputs[i].Name, next // try the next column first, because most clients use the order of the metadata
		if c >= len(v.columns) || v.columns[c].name != name {
			name, _ = v.model.ColumnNames().Find(name)
			c = v.columnIndex(name)
		}
		if c < 0 {
			column, ok := v.topicColumn(inputs[i].Name, added)
			switch {
			case ok: // clients may send a column of the topic for another version
				call.tally.unread = append(call.tally.unread, inputUnusedByVersion{column, i})
			case inputs[i].ForLog:
			case inputs[i].Member == 0, strings.HasPrefix(inputs[i].Name, "(") && inputs[i].Member == NewMember: // an option, such as task.TopInput
				return nil, 0, v.errUnknownInput(inputs[i].Name)
			case inputs[i].Member == NewMember:
				members = append(members, inputs[i].Name)
			}
			continue
		}
		if place[c] != 0 {
			return nil, 0, tidemill.Invalid("input %s is given twice", "", Quote(inputs[i].Name))
		}
		place[c], next = i+1, c+1
	}
	if err := v.refuseMisspelledMembers(call, place, members, added); err != nil {
		return nil, 0, err
	}
	made := v.suppliesAllAggregates(place)
	if !made && v.windows == nil && (v.constant == nil || task.HasOwnBaseline(v.model.Spec())) {
		return nil, 0, v.errMissingAggregates(place)
	}
	if err := v.checkRequiredInputs(call, place, made); err != nil {
		return nil, 0, err
	}
	if len(inputs) == 0 {
		return nil, 0, tidemill.Invalid("the request has no input", "")
	}
	rows := int64(1)
	for c, p := range place {
		if p == 0 {
			continue
		}
		t := &inputs[p-1]
		if err := t.checkShape(v.rows); err != nil {
			return nil, 0, err
		}
		if v.columns[c].list && len(t.Shape) == 2 {
			if err := t.measureRowLengths(); err != nil {
				return nil, 0, fmt.Errorf("input %s: %w", Quote(t.Name), err)
			}
		} else if t.Lengths != "" {
			return nil, 0, tidemill.Invalid("input %s has the parameter lengths, but is not a two-dimensional list column", "leave the parameter out", Quote(t.Name))
		}
		if rows > 1 && t.Shape[0] > 1 && t.Shape[0] != rows {
			return nil, 0, tidemill.Invalid("input %s has %d rows, but another input has %d", "give all inputs the same number of rows, or one row that is used for all", Quote(t.Name), t.Shape[0], rows)
		}
		rows = max(rows, t.Shape[0])
	}
	return place, int(rows), nil
}

// checkRequiredInputs refuses a request that lacks a column which the server cannot supply, and chooses its look-ups. made is true if the
// request brings all windowed aggregates.
func (v *version) checkRequiredInputs(call *Call, place []int, made bool) error {
	needs := func(c int) bool { return v.columns[c].role == roleAlways || v.columns[c].role == roleSource && !made }
	if v.lookups != nil {
		needed := make([]bool, len(place))
		for c := range needed {
			needed[c] = needs(c) || v.columns[c].joined && slices.Contains(call.Made, v.columns[c].name)
		}
		call.skippedLookups, needs = v.lookups.plan(place, needed), func(c int) bool { return needed[c] }
		if call.looksUp() && v.lookups.tables == nil {
			return v.errMissingJoinedColumns(place, needed)
		}
	}
	var missing []string
	for c, p := range place {
		if p == 0 && needs(c) && !v.columns[c].optional() {
			missing = append(missing, v.columns[c].name)
		}
	}
	if len(missing) > 0 && call.OnlyMade {
		missing = v.omitIgnoredInputs(call, missing)
	}
	if len(missing) == 0 {
		return nil
	}
	advice := "send one tensor per column that the model needs"
	if task.Horizon.In(v.model.Spec()) {
		advice = task.OmittedInputAdvice
	}
	return tidemill.Invalid("inputs are missing: %s", advice, jsonread.TruncateForMessage(strings.Join(missing, ", ")))
}

// reserveListMemory accounts for the growth of numbers in list columns when they are decoded to 8 bytes each. The size of other
// columns is already bounded by the model's row limit.
func (v *version) reserveListMemory(inputs []Input, place []int, grown *Growth) error {
	for c, p := range place {
		if p == 0 || !v.columns[c].list || v.columns[c].datatype == "BYTES" || inputs[p-1].Values != nil {
			continue
		}
		t := &inputs[p-1]
		if err := grown.Add(max(0, 8*int64(t.elementCount())-int64(len(t.Raw)+len(t.JSON)))); err != nil {
			return fmt.Errorf("input %s: %w", Quote(t.Name), err)
		}
	}
	return nil
}

// columnIndex returns the index of the named column, or -1.
func (v *version) columnIndex(name string) int {
	for i := range v.columns {
		if v.columns[i].name == name {
			return i
		}
	}
	return -1
}

// decodeInputs turns the inputs into one batch with the columns of the version.
func (v *version) decodeInputs(inputs []Input, place []int, rows int64, now time.Time) (arrow.RecordBatch, error) {
	columns, schema := make([]arrow.Array, 0, len(place)), v.schema
	defer func() {
		for _, c := range columns {
			c.Release()
		}
	}()
	if slices.Contains(place, 0) {
		var fields []arrow.Field
		for c, p := range place {
			if p > 0 {
				fields = append(fields, v.schema.Field(c))
			}
		}
		schema = arrow.NewSchema(fields, nil)
	}
	for c, p := range place {
		if p == 0 {
			continue
		}
		arr, err := v.columns[c].decodeWidening(&inputs[p-1])
		if err == nil && int64(arr.Len()) < rows {
			arr, err = broadcastRow(arr, int(rows))
		}
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", Quote(inputs[p-1].Name), err)
		}
		if v.columns[c].role == roleNow {
			arr = follow.FillTimes(arr, v.columns[c].times, now)
		}
		if !arrow.TypeEqual(arr.DataType(), v.columns[c].batch) {
			fields := schema.Fields()
			fields[len(columns)].Type = arr.DataType()
			schema = arrow.NewSchema(fields, nil)
		}
		columns = append(columns, arr)
	}
	return array.NewRecordBatch(schema, columns, rows), nil
}

// suppliesAllAggregates reports whether a request supplies all windowed aggregates itself, so that the server need not compute
// any.
func (v *version) suppliesAllAggregates(place []int) bool {
	for c, p := range place {
		if p == 0 && v.columns[c].role == roleMade {
			return false
		}
	}
	return true
}

// refuseMisspelledMembers refuses a member of an event that the topic lacks, if it resembles an input that the events omit. The topic would
// add any other as a new column. Call.Others counts among the members if the client has filled in omitted inputs.
func (v *version) refuseMisspelledMembers(call *Call, place []int, members []string, added func(string) (string, bool)) error {
	if len(call.Others) > 0 && slices.ContainsFunc(call.Inputs, func(t Input) bool { return t.Omitted }) {
		members = append(members, call.Others...)
	}
	if len(members) == 0 {
		return nil
	}
	var omitted []string
	for c, p := range place {
		isComputed := v.columns[c].role == roleMade || v.columns[c].joined
		if !isComputed && (p == 0 || call.Inputs[p-1].Omitted) {
			omitted = append(omitted, v.columns[c].name)
		}
	}
	for _, name := range members {
		if len(name) > maxName || !colname.Resembles(name, omitted) {
			continue
		}
		if _, ok := v.topicColumn(name, added); !ok {
			return v.errUnknownInput(name)
		}
	}
	return nil
}

func (v *version) errUnknownInput(name string) error {
	names := make([]string, len(v.columns))
	for i, c := range v.columns {
		names[i] = c.name
	}
	if len(name) <= maxName {
		if near := tidemill.Nearest(name, names); near != "" {
			return tidemill.Invalid("the model has no input %s", "did you mean "+Quote(near)+"?", Quote(name))
		}
	}
	return tidemill.Invalid("the model has no input %s", "it needs "+jsonread.TruncateForMessage(strings.Join(names, ", ")), Quote(name))
}
