package evaluator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// Options select the measurements of an Evaluator.
type Options struct {
	Output     string // output of a graph to measure against its own label; "" means the prediction
	Label      string // name of the label column; "" means the job's label column
	By         string // column whose values group the rows; "" means no grouping
	Bins       int    // number of bins for a By column of numbers or times; see evalmetrics.Grouping.MetricsByGroup
	Goals      []evalmetrics.Goal
	Importance bool
	Quantiles  []float64 // levels of the quantiles to measure; nil means evalmetrics.DefaultQuantileLevels, if the model has quantiles
	All        bool      // if set, the rows that the version was trained on, and those within the label delay after them, count too

	CurvePoints int // approximate number of points of the curve; 0 means curvePoints

	// ImportanceOptional is true if a task without column importance is to ignore Importance, and not to refuse it.
	ImportanceOptional bool
}

// Evaluation is the quality of one version on labelled rows.
type Evaluation struct {
	Model    string `json:"model"`
	Version  int64  `json:"version"`          // version number; 0 is the constant baseline
	Output   string `json:"output,omitempty"` // the output of a graph, if the options name one
	Label    string `json:"label"`
	Positive string `json:"positive,omitempty"` // the class whose probability a binary model predicts
	evalmetrics.Result
	Metrics *tidemill.TaskMetrics  `json:"metrics,omitempty"` // set if the job's task has metrics of its own
	Series  *tidemill.SeriesErrors `json:"series,omitempty"`  // set for a job with series, if the rows have its key
	// LowThresholds extends Result.Thresholds to thresholds below 0.1. Curve is reduced to about curvePoints points,
	// but the thresholds in Choices are computed on the full curve.
	LowThresholds []evalmetrics.Threshold `json:"low_thresholds,omitempty"`
	Curve         evalmetrics.Curve       `json:"curve,omitempty"`
	Choices       []evalmetrics.Choice    `json:"chosen_thresholds,omitempty"`
	Diagnostics   evalmetrics.Diagnostics `json:"-"` // data for the charts of multiclass and regression models

	// Budgets and Reasons are set for a model without a label. Reasons counts the alerts at the job's own budget.
	Budgets []AlertsAtBudget        `json:"budgets,omitempty"`
	Reasons []jobs.AlertReasonCount `json:"reasons,omitempty"`

	// Unlabelled counts the rows with a missing or unknown label. Like the skipped and the refused rows, they are not
	// in Result.
	Unlabelled int64 `json:"unlabelled"`
	rowset.Counts
	// TooRecent counts the labelled rows that were left out because they come less than LabelDelay after the version's newest label.
	TooRecent  int64  `json:"too_recent,omitempty"`
	LabelDelay string `json:"label_delay,omitempty"` // set if the metrics are those at the job's label delay
	Refused    int64  `json:"refused,omitempty"`     // number of topic rows with a value that the model cannot accept
	// Stale counts the rows in Result that lie more than the label delay after the newest label of a job's series.
	Stale int64  `json:"stale,omitempty"`
	Where string `json:"where,omitempty"` // the job's where condition

	By     string                     `json:"by,omitempty"`
	Slices []evalmetrics.GroupMetrics `json:"slices,omitempty"`
	evalmetrics.GroupAUC
	Ranking    *evalmetrics.RankingVsPopularity `json:"ranking,omitempty"` // set if the values of By are not binned
	Importance *attribution.Importance          `json:"importance,omitempty"`
	Notes      []string                         `json:"notes,omitempty"`
	// RowsPerDay is the rate of the measured rows, by their event times. It is 0 if they have none.
	RowsPerDay float64 `json:"rows_per_day,omitempty"`

	isLikelihood bool // true if the predictions are the probabilities of the rows' outcomes
}

// SkipMessagesAndNotes returns a sentence for each kind of row that was left out, followed by the notes. count formats a number of
// rows.
func (e *Evaluation) SkipMessagesAndNotes(count func(int64) string) []string {
	out := e.Describe()
	add := func(rows int64, text string) {
		if rows > 0 {
			out = append(out, count(rows)+" more "+text)
		}
	}
	if e.isLikelihood {
		add(e.Unlabelled, "have no value in column "+e.Label)
	} else {
		add(e.Unlabelled, "have no label that the model knows")
	}
	add(e.TooRecent, "are left out: the version's newest label had not arrived at their time (label delay "+e.LabelDelay+"); --all includes them")
	add(e.Refused, "have a value that the model cannot take")
	if e.Stale > 0 {
		out = append(out, "the metrics include "+count(e.Stale)+" rows beyond the horizon, which a request would have refused: no label was known that was just label.delay older")
	}
	return append(out, e.Notes...)
}

// curvePoints is the approximate number of points in an Evaluation's curve.
const curvePoints = 200

// An Evaluator measures one stored version, on one topic or table.
type Evaluator struct {
	Replay
	Options
	// Version is the version that Predict uses. If Constant is set, Predict uses the constant baseline that serves in
	// its place.
	Version  tidemill.Version
	Constant bool
	Predict  attribution.Predict
	// Named is like Predict, and also returns named outputs of package predict. If it is nil, none are measured.
	Named func(ctx context.Context, rows arrow.RecordBatch, names []string) ([]float32, []arrow.Array, error)
	// CountsRows is true if Named scores each row and then counts it, as the training of a job with incidents does.
	CountsRows bool
	// NewMeter is that of the job's task: tasks.Of(Spec).NewMeter.
	NewMeter func(*Evaluator) (Meter, error)
	// Joins returns the options of rowset.Prepare that give a table its joined columns and its joined label. It may be nil.
	Joins func(rowset.Set) (rowset.Options, error)
	// Inputs returns the columns that Predict reads from rows with the given schema.
	Inputs func(*arrow.Schema) []string
	// Format formats a value of the By column.
	Format func(column arrow.Array, row int) string

	out                Evaluation
	objective          task.Objective
	lenient            bool // if set, rows that the model refuses are skipped, just as the job skips bad rows
	labels             labelReader
	predictions        *evalmetrics.PredictionSet
	served             []float32 // the predictions with the served values; nil unless the rows have a column that only training has
	computed           *expr.Maker
	grouping           evalmetrics.GroupingColumn
	byTime             bool
	items              []candidateItemColumn
	inputs             []string
	shuffled           []string // the columns whose importance is measured
	sample             *attribution.Sample
	clock              *feature.Clock // reads event times; set only if rows may be from the version's training period
	span               eventTimeSpan
	meter              Meter
	delayed            *delayFilter // nil if no row is left out for the label delay
	trainingPeriodRows int64        // number of rows from the period that the version was trained on
	// inLearnedRows is true while rows of the job's topic are read that the version has learned.
	inLearnedRows bool
}

// EvaluateTopic evaluates the version on a topic. In the job's own topic it uses only the rows that the version was not
// trained on, unless All is set.
func (e *Evaluator) EvaluateTopic(ctx context.Context, name string) (*Evaluation, error) {
	if zerofill.Wanted(e.Spec) && name == zerofill.SourceTopic(e.Spec.Stream.Topic) {
		name = e.Spec.Stream.Topic
	}
	l, err := e.OpenTopic(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, tidemill.Invalid("there is no file and no topic %q", "name one with labelled rows", name)
	}
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	e.lenient = true
	if name != e.Spec.Stream.Topic {
		return e.EvaluateTable(ctx, e.Table(l))
	}
	from := l.ClampCutToStoredRows(e.Version.Cut.OfTopic(name, name, e.Version.Origins))
	e.applyLabelDelay(l.Info.Schema, from.Rows())
	switch trained := from.Rows() - l.Info.First.Rows(); {
	case e.delayed != nil:
		return e.evaluateTopicAtDelay(ctx, l, from)
	case e.All && trained > 0 && task.ValueCounts.In(e.Spec):
		if !e.CountsRows {
			e.AddNote("the rows that the version was trained on are scored without their own counts")
		}
		return e.evaluateReplay(ctx, func(f rowset.Visitor) error {
			e.inLearnedRows = true
			if err := e.ReplayTopic(ctx, l, 0, l.Info.First, from, f); err != nil || from.Rows() >= l.Info.Next.Rows() {
				return err
			}
			e.inLearnedRows = false
			return e.ReplayTopic(ctx, l, 0, from, l.Info.Next, f)
		})
	case e.All && trained > 0 && e.Spec.Stream.Kafka != nil && !slices.Contains([]string{"", tidemill.KafkaArrow}, e.Spec.Stream.Kafka.Format):
		// This note gives no row count, because a Kafka offset need not hold a row.
		e.AddNote("the rows include those that the version was trained on, so the metrics overstate its quality")
		from = l.Info.First
	case e.All && trained > 0:
		e.AddNote("the rows include %d that the version was trained on, so the metrics overstate its quality", trained)
		from = l.Info.First
	case !e.All && from.Rows() >= l.Info.Next.Rows():
		return nil, tidemill.Invalid("version %d of %s has learned all rows of topic %s", "wait for new ones, or include the learned rows with --all", e.Version.Number, e.Version.Model, name)
	}
	return e.evaluateReplay(ctx, func(f rowset.Visitor) error { return e.ReplayTopic(ctx, l, 0, from, l.Info.Next, f) })
}

// EvaluateTable evaluates the version on the rows of a table.
func (e *Evaluator) EvaluateTable(ctx context.Context, t rowset.Set) (_ *Evaluation, err error) {
	var joins rowset.Options
	if e.Joins != nil {
		if joins, err = e.Joins(t); err != nil {
			return nil, err
		}
	}
	e.resolveColumnNames(t.Schema)
	if zerofill.Wanted(e.Spec) && e.Label != "" && e.Label != e.Spec.Label.Column {
		return nil, tidemill.Invalid("the model has series.missing, and its rows of 0 have no value for column %q", "name the column "+e.Spec.Label.Column+", and leave --label out", e.Label)
	}
	if e.Label != "" && task.Label.In(e.Spec) { // the job's condition and windows may read the label
		t = withColumnAlias(t, e.Label, e.measuredLabel().Column)
	}
	prepared, done, err := e.Prepare(ctx, t, joins)
	if err != nil {
		return nil, err
	}
	defer done()
	if e.Version.Watermark > 0 && !e.Constant && hasEventTimes(e.Spec, prepared.Schema) {
		e.clock = feature.NewEventTimeReader(e.Spec, prepared.Schema)
	}
	e.applyLabelDelay(prepared.Schema, -1)
	return e.evaluateReplay(ctx, func(f rowset.Visitor) error { return prepared.Scan(ctx, f) })
}

func (e *Evaluator) evaluateReplay(ctx context.Context, replay func(rowset.Visitor) error) (_ *Evaluation, err error) {
	if err := e.selectOutput(); err != nil {
		return nil, err
	}
	e.objective = e.measuredObjective()
	e.predictions = evalmetrics.NewForObjective(e.objective)
	e.predictions.UseLossOf(e.measuredSpec())
	if e.meter, err = e.NewMeter(e); err != nil {
		return nil, err
	}
	if len(e.Goals) > 0 && e.predictions.Positive() == "" {
		return nil, tidemill.Invalid("model %s has no threshold, because its label is not binary", "leave out --threshold, --precision, --recall and --share", e.Version.Model)
	}
	if e.Importance && e.Constant {
		return nil, tidemill.Invalid("model %s has no column importance, because the constant baseline answers in its place", "name a version, as in "+e.Version.Model+"@7, which `tidemill versions` lists", e.Version.Model)
	}
	e.out = Evaluation{Model: e.Version.Model, Output: e.Output, Label: e.objective.Outcome.Column, Positive: e.predictions.Positive(), Where: e.Spec.Where, By: e.By}
	e.out.isLikelihood = e.objective.Loss == task.OutcomeLogLoss
	if !e.Constant {
		e.out.Version = e.Version.Number
	}
	defer func() {
		if e.sample != nil {
			e.sample.Release()
		}
	}()
	if err := replay(func(batch arrow.RecordBatch) error { return e.scoreBatch(ctx, batch) }); err != nil {
		return nil, err
	}
	return e.computeMetrics(ctx)
}

// measuredObjective returns the job's objective, with the label that the options select.
func (e *Evaluator) measuredObjective() task.Objective {
	s := *e.Spec
	s.Label = e.measuredLabel()
	if e.outputLabel() != nil {
		s.Architecture.GraphLoss = nil
	}
	o := task.ObjectiveOf(&s)
	if o.Loss == task.NoLoss {
		o.Outcome = tidemill.LabelSpec{Column: e.Label, Type: tidemill.Binary}
	}
	return o
}

// resolveColumnNames replaces Label and By with the exact names of the matching input columns or computed columns.
func (e *Evaluator) resolveColumnNames(schema *arrow.Schema) {
	names := colname.ListFromSchema(schema)
	for i := range e.Spec.Columns {
		names = append(names, e.Spec.Columns[i].Name)
	}
	columns := colname.NewSet(names...)
	for _, name := range []*string{&e.Label, &e.By} {
		if *name != "" {
			*name, _ = columns.Find(*name)
		}
	}
}

// prepareForSchema prepares the Evaluator for rows with the given schema.
func (e *Evaluator) prepareForSchema(schema *arrow.Schema) error {
	e.resolveColumnNames(schema)
	e.out.By = e.By
	s := *e.Spec
	s.Where = ""
	s.Label = e.measuredLabel()
	if e.Label != "" {
		if !schema.HasField(e.Label) {
			return tidemill.Invalid("the rows have no column %q for --label", columnNameHint(e.Label, schema), e.Label)
		}
		s.Label.Column, e.out.Label = e.Label, e.Label
		s.Columns = slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return m.Name == e.Label })
	}
	if e.objective.Outcome.Column == "" && e.objective.Loss != task.GraphLoss {
		return nil
	}
	if hasEventTimes(e.Spec, schema) {
		e.span.clock = feature.NewEventTimeReader(e.Spec, schema)
	}
	if err := e.meter.Prepare(schema, &s.Label); err != nil {
		return err
	}
	computed := expr.CompileSkippingInvalid(&s, schema)
	all := computed.Schema(schema)
	labels, err := newOutcomeReader(e.objective, &s, schema, all)
	if err != nil {
		return err
	}
	if e.By != "" && !schema.HasField(e.By) {
		e.computed = computed.NewMaker()
		if !all.HasField(e.By) {
			return tidemill.Invalid("the rows have no column %q for --by", columnNameHint(e.By, all), e.By)
		}
	}
	if e.By != "" {
		e.items = candidateItemColumns(e.Spec, schema, e.By)
	}
	e.inputs = slices.DeleteFunc(slices.Clone(e.Inputs(schema)), e.isStaleRowFlagColumn)
	if e.Importance {
		e.sample = attribution.NewSample(attribution.MaxSampleRows)
		e.shuffled, e.sample.Derived = shuffledColumns(e.Spec, schema, e.inputs)
	}
	e.labels = labels
	return nil
}

// columnNameHint returns the hint for an error message about a column name that is not in schema.
func columnNameHint(name string, schema *arrow.Schema) string {
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	if near := tidemill.Nearest(name, names); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return "name one of the rows' columns"
}

// scoreBatch scores the labelled rows of a batch.
func (e *Evaluator) scoreBatch(ctx context.Context, batch arrow.RecordBatch) error {
	if e.labels == nil {
		if err := e.prepareForSchema(batch.Schema()); err != nil {
			return err
		}
	}
	n := int(batch.NumRows())
	if e.labels == nil { // neither the model nor the options have a label
		return e.recordPredictions(ctx, batch, make([]float64, n), slices.Repeat([]float64{1}, n))
	}
	labels, weights, err := e.labels.Read(batch)
	if err != nil {
		return err
	}
	var (
		known []int
		y, w  []float64
	)
	positions := e.delayed.positions(batch)
	for i, label := range labels {
		switch {
		case math.IsNaN(label):
			e.out.Unlabelled++
		case positions != nil && e.delayed.omit(positions[i]):
			e.out.TooRecent++
		default:
			known, y, w = append(known, i), append(y, label), append(w, 1)
			if weights != nil {
				w[len(w)-1] = weights[i]
			}
		}
	}
	if len(known) == 0 {
		return nil
	}
	labelled, err := rows.TakeByIndex(batch, known, nil)
	if err != nil {
		return err
	}
	defer labelled.Release()
	unmarked := e.countStaleRowsAndDropFlag(labelled)
	defer unmarked.Release()
	return e.recordPredictions(ctx, unmarked, y, w)
}

// recordPredictions records the predictions for labelled rows. If e.lenient is set, it isolates the rows that the model refuses by
// halving the batch.
func (e *Evaluator) recordPredictions(ctx context.Context, batch arrow.RecordBatch, labels, weights []float64) error {
	const maxRefusedFirst = 100 // If the model refuses this many rows before it accepts any, the problem is not in individual rows.
	n := len(labels)
	got, err := e.meter.Predict(ctx, batch, labels, weights)
	if e.lenient && errors.Is(err, tidemill.ErrInvalid) && (e.predictions.Rows() > 0 || e.out.Refused < maxRefusedFirst) {
		if n == 1 {
			if e.out.Refused++; e.out.Refused == 1 {
				e.AddNote("the model refuses some rows, for example: %v", err)
			}
			return nil
		}
		for _, half := range [][2]int{{0, n / 2}, {n / 2, n}} {
			part := batch.NewSlice(int64(half[0]), int64(half[1]))
			err := e.recordPredictions(ctx, part, labels[half[0]:half[1]], weights[half[0]:half[1]])
			part.Release()
			if err != nil {
				return err
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	outputs := len(got) / n
	for i, y := range labels {
		if err := e.predictions.Add(y, weights[i], got[i*outputs:(i+1)*outputs]); err != nil {
			return err
		}
	}
	if err := e.recordServedPredictions(ctx, batch); err != nil {
		return err
	}
	if e.clock != nil {
		for _, ms := range e.clock.Times(nil, batch) {
			if ms != feature.NoTime && ms < e.Version.Watermark {
				e.trainingPeriodRows++
			}
		}
	}
	e.span.add(batch)
	if e.sample != nil {
		inputs := rowset.SelectColumns(batch, func(name string) bool { return slices.Contains(e.inputs, name) })
		defer inputs.Release()
		if err := e.sample.Add(inputs, labels, weights); err != nil {
			return err
		}
	}
	return e.recordGroupValues(batch)
}

// recordGroupValues records the rows' values of the By column.
func (e *Evaluator) recordGroupValues(batch arrow.RecordBatch) (err error) {
	if e.By == "" {
		return nil
	}
	var column arrow.Array
	if e.computed == nil {
		column = batch.Column(batch.Schema().FieldIndices(e.By)[0])
	} else {
		if column, err = e.computed.One(batch, e.By); err != nil {
			return err
		}
		defer column.Release()
	}
	e.recordRankedItemValues(batch)
	id := column.DataType().ID()
	e.byTime = id == arrow.TIMESTAMP || id == arrow.DATE32
	if e.Bins == evalmetrics.AutoBins && !e.byTime && isIDColumn(e.Spec, e.By) {
		e.Bins = 0
	}
	for i := range column.Len() {
		text, number := e.Format(column, i), math.NaN()
		switch {
		case column.IsNull(i):
		case id == arrow.TIMESTAMP:
			number = float64(column.(*array.Timestamp).Value(i).ToTime(column.DataType().(*arrow.TimestampType).Unit).UnixMilli())
		case id == arrow.DATE32:
			number = float64(column.(*array.Date32).Value(i).ToTime().UnixMilli())
		case arrow.IsInteger(id) || arrow.IsFloating(id):
			if x, err := strconv.ParseFloat(text, 64); err == nil && !math.IsInf(x, 0) {
				number = x
			}
		}
		e.grouping.Add(text, number)
	}
	return nil
}

// formatBinEdge formats x, an edge of one of the bins by which rows are grouped.
func (e *Evaluator) formatBinEdge(x float64) string {
	if e.byTime {
		return time.UnixMilli(int64(x)).UTC().Format("2006-01-02 15:04")
	}
	return numtext.Rounded(x, 6)
}

// computeMetrics computes the metrics.
func (e *Evaluator) computeMetrics(ctx context.Context) (_ *Evaluation, err error) {
	out := &e.out
	switch {
	case e.predictions.Rows() > 0:
	case out.Refused > 0:
		return nil, tidemill.Invalid("%s", "evaluate on rows like those of the job's topic", e.Notes[len(e.Notes)-1])
	case out.TooRecent > 0:
		return nil, e.errTooRecent()
	case out.Unlabelled == 0 && len(e.LeftOut) == 1 && e.LeftOut[tidemill.Excluded] > 0:
		return nil, tidemill.Invalid("the job's condition (%s) excludes all rows", "evaluate on rows for which it is true", e.Spec.Where)
	case out.Unlabelled == 0 && len(e.LeftOut) > 0:
		return nil, tidemill.Invalid("no row remains; %s", "evaluate on rows that the job would train on", strings.Join(e.Describe(), "; "))
	case e.objective.Loss == task.OutcomeLogLoss:
		return nil, tidemill.Invalid("no row has a value in column %q, which %s predicts", "evaluate on rows that have one", out.Label, out.Model)
	default:
		return nil, tidemill.Invalid("no row has a label that %s knows", "evaluate on rows with known labels", out.Model)
	}
	if e.delayed != nil {
		out.LabelDelay = e.Spec.Label.Delay.String()
	}
	e.rankByServedPredictions()
	e.setBaseline()
	out.Result, out.Counts, out.RowsPerDay = e.predictions.Result(), e.Counts, e.span.rowsPerDay()
	out.Diagnostics = e.predictions.ChartData()
	curve := e.predictions.Ranked().ThresholdCurve()
	out.LowThresholds, out.Curve = curve.Low(), curve.Thin(cmp.Or(e.CurvePoints, curvePoints))
	for _, g := range e.Goals {
		out.Choices = append(out.Choices, curve.Choose(g, out.RowsPerDay))
	}
	if len(e.Goals) > 0 && curve == nil {
		e.AddNote("no threshold can be chosen, because all rows have the same label")
	}
	if e.By != "" {
		out.GroupAUC = e.grouping.AUC(e.predictions.Ranked())
		var ungrouped int64
		if out.Slices, ungrouped = e.grouping.MetricsByGroup(e.predictions, e.Bins, e.formatBinEdge); ungrouped > 0 {
			e.AddNote("column %q has more than %d values; the %d rows with the rarest are in no group", e.By, evalmetrics.MaxGroups, ungrouped)
		}
		if out.Slices[0].From == nil && e.objective.Loss != task.OutcomeLogLoss && out.Label != "" {
			out.Ranking = e.measureRanking()
		}
	}
	e.noteLearnedRows()
	e.meter.Finish(out)
	if e.sample != nil {
		if out.Importance, err = e.sample.MeasureImportance(ctx, e.measuredSpec(), e.shuffled, e.Predict); err != nil {
			return nil, err
		}
	}
	out.Notes = e.Notes
	return out, nil
}
