package predict

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Besides its prediction, a model has named outputs with one value per row. Replicas and pipes compute them here.

const (
	// PredictionOutput is the name under which the prediction itself is served.
	PredictionOutput = "prediction"
	// StaleOutput is true for a row that lies more than the label delay after the newest label of a job's series. A request
	// that names it gets an answer for such rows.
	StaleOutput = "stale"
	// SeriesOutput is the state of a row's series: series.Live, series.Paused or series.New. It is null in a model that does not know it.
	SeriesOutput = "series_state"

	quantilePrefix = "quantile_"
	// MaxQuantiles is the largest number of quantiles in one request.
	MaxQuantiles = 100
)

// QuantileOutputName returns the name of the output for a quantile of the label, such as quantile_0.9.
func QuantileOutputName(level float64) string {
	return quantilePrefix + strconv.FormatFloat(level, 'f', -1, 64)
}

// QuantileOutputNames returns the names of the outputs for several levels, which must be distinct and lie between 0 and 1.
func QuantileOutputNames(levels []float64) ([]string, error) {
	if len(levels) > MaxQuantiles {
		return nil, tidemill.Invalid("the request has more than %d quantiles", "ask for fewer", MaxQuantiles)
	}
	var names []string
	for i, level := range levels {
		if !(level > 0 && level < 1) {
			return nil, tidemill.Invalid("the quantile %s does not lie between 0 and 1", "write shares, such as 0.1,0.9", numtext.Exact(level))
		}
		if slices.Contains(levels[:i], level) {
			return nil, tidemill.Invalid("the quantile %s is given twice", "name it once", numtext.Exact(level))
		}
		names = append(names, QuantileOutputName(level))
	}
	return names, nil
}

// ParseQuantiles returns the names of the outputs for a list of levels such as "0.1,0.9". The list may be in brackets.
func ParseQuantiles(text string) ([]string, error) {
	var levels []float64
	for _, word := range strings.SplitN(strings.Trim(text, "[] \t\r\n"), ",", MaxQuantiles+2) {
		level, err := strconv.ParseFloat(strings.TrimSpace(word), 64)
		if err != nil && len(levels) <= MaxQuantiles {
			return nil, tidemill.Invalid("quantiles must be a list of numbers", "write shares between 0 and 1, such as 0.1,0.9")
		}
		levels = append(levels, level)
	}
	return QuantileOutputNames(levels)
}

// quantileLevel returns the level of a quantile's output, and whether name is one.
func quantileLevel(name string) (float64, bool) {
	text, ok := strings.CutPrefix(name, quantilePrefix)
	level, err := strconv.ParseFloat(text, 64)
	return level, ok && err == nil && level > 0 && level < 1
}

// IsNamedOutput reports whether name is that of a built-in named output. A graph may have others, in its spec.
func IsNamedOutput(name string) bool {
	return IsQuantileOutput(name) || name == StaleOutput || name == SeriesOutput || name == BaselineOutput || IsLossOutput(name) || task.IsOutput(name)
}

// IsQuantileOutput reports whether name is that of a quantile's output.
func IsQuantileOutput(name string) bool {
	_, is := quantileLevel(name)
	return is
}

// OutputType returns the type of a named output, or an error if the job's model lacks it. A graph's own outputs take
// precedence over the built-in ones.
func OutputType(s *tidemill.Spec, name string) (arrow.DataType, error) {
	switch k := s.Architecture.OutputIndex(name); {
	case k >= 0:
		return graphOutputType(s, k), nil
	case !IsNamedOutput(name):
		return nil, ErrNoGraphOutput(s, name)
	case name == StaleOutput:
		return arrow.FixedWidthTypes.Boolean, nil
	case name == SeriesOutput:
		return arrow.BinaryTypes.String, nil
	case name == BaselineOutput:
		return baselineOutputType(s)
	case IsLossOutput(name):
		return lossOutputType(s, name)
	case task.IsOutput(name):
		f, err := task.Output(s, name)
		return f.Type, err
	case !task.Quantiles.In(s):
		return nil, task.Quantiles.Check(s, "model "+s.Model)
	case s.Architecture.Kind != tidemill.Auto:
		return nil, tidemill.Invalid("model %s has no quantiles, because its architecture is %s", "train it with architecture auto", s.Model, s.Architecture.Kind)
	case !engine.CanPredictQuantiles(s):
		return nil, tidemill.Invalid("model %s has no quantiles, because an earlier release trained it", "train a new version", s.Model)
	}
	return arrow.PrimitiveTypes.Float64, nil
}

// ErrNoGraphOutput returns the error for a name that is not among the outputs of the job's graph. It lists them.
func ErrNoGraphOutput(s *tidemill.Spec, name string) error {
	remedy := "leave the name out: only a graph with several outputs names them"
	if outputs := s.Architecture.Outputs; len(outputs) > 0 {
		names := make([]string, len(outputs))
		for k, o := range outputs {
			names[k] = o.Name
		}
		remedy = "there are " + strings.Join(names, ", ")
	}
	return tidemill.Invalid("model %s has no output %q", remedy, s.Model, name)
}

// UsualOutputs returns the named outputs that accompany each prediction of a job's model, unless a request names its outputs. The
// caller must not modify them.
func UsualOutputs(s *tidemill.Spec) []arrow.Field {
	if task.SimpleForecasts.In(s) && !s.Former.OneSeriesScale {
		return seriesOutputs
	}
	return append(task.UsualOutputs(s), GraphOutputFields(s)...)
}

var seriesOutputs = []arrow.Field{{Name: SeriesOutput, Type: arrow.BinaryTypes.String, Nullable: true}}

// SeriesStates computes the output SeriesOutput. The caller releases the result.
func SeriesStates(s *tidemill.Spec, rows arrow.RecordBatch) *array.String {
	b := array.NewStringBuilder(memory.DefaultAllocator)
	defer b.Release()
	layout := series.SimpleForecastsOf(s)
	if !layout.HasSummary() { // a rival without series may have taken over
		b.AppendNulls(int(rows.NumRows()))
		return b.NewStringArray()
	}
	idle := rows.Column(rows.Schema().FieldIndices(layout.SummaryColumnName(series.IdleSteps))[0]).(*array.Float64)
	var distance *array.Float64
	for _, at := range rows.Schema().FieldIndices(layout.DistanceColumnName()) {
		distance, _ = rows.Column(at).(*array.Float64)
	}
	for i, steps := range idle.Float64Values() {
		if idle.IsNull(i) {
			steps = math.NaN()
		}
		if distance != nil && distance.IsValid(i) && distance.Value(i) > 0 { // the series has a label after the origin
			steps = 0
		}
		b.Append(layout.State(steps))
	}
	return b.NewStringArray()
}

// Quantiles returns the quantiles of the label around the Scorer's last predictions, [predictions × levels]. They
// include the label's offset, and are NaN if the model has none yet.
func (s *Scorer) Quantiles(predictions []float32, levels []float64) []float64 {
	out := slices.Repeat([]float64{math.NaN()}, len(predictions)*len(levels))
	if q, ok := s.step.(engine.QuantileStepper); ok {
		q.Quantiles(out, predictions, levels)
	}
	for i := range out {
		out[i] += s.m.Spec().Label.Offset
	}
	return out
}

// Output computes a named output that OutputType accepts, for rows with their windowed aggregates and their predictions.
// s is the Scorer that has predicted them, or nil if the constant baseline has; quantiles and a graph's further
// outputs are then null. The caller releases the result.
func (m *Model) Output(s *Scorer, name string, rows arrow.RecordBatch, predictions []float32) (arrow.Array, error) {
	n := int(rows.NumRows())
	if k := m.Spec().Architecture.OutputIndex(name); k >= 0 {
		return m.graphOutput(s, k, n, predictions), nil
	}
	if task.IsOutput(name) {
		step, err := s.StepperForRows(rows)
		if err != nil {
			return nil, err
		}
		return step.(OutputStepper).Output(name, m.compiled.Plan, rows)
	}
	if name == SeriesOutput {
		return SeriesStates(m.Spec(), rows), nil
	}
	if name == BaselineOutput {
		return s.baselineOutput(rows)
	}
	if IsLossOutput(name) {
		return m.lossOutput(name, rows)
	}
	if name == StaleOutput {
		b := array.NewBooleanBuilder(memory.DefaultAllocator)
		defer b.Release()
		stale := windowed.StaleSeriesRowMask(m.Spec(), rows)
		for i := range n {
			b.Append(stale != nil && stale[i])
		}
		return b.NewArray(), nil
	}

	b := array.NewFloat64Builder(memory.DefaultAllocator)
	defer b.Release()
	if s == nil {
		b.AppendNulls(n)
		return b.NewArray(), nil
	}
	if _, err := s.StepperForRows(rows); err != nil {
		return nil, err
	}
	level, _ := quantileLevel(name)
	for _, x := range s.Quantiles(predictions, []float64{level}) {
		if math.IsNaN(x) {
			b.AppendNull()
		} else {
			b.Append(x)
		}
	}
	return b.NewArray(), nil
}

// An OutputStepper is the stepper of a task that has named outputs. They describe the rows that it has just predicted.
type OutputStepper interface {
	// Output computes one of the task's outputs. The caller releases the result.
	Output(name string, plan *feature.Plan, rows arrow.RecordBatch) (arrow.Array, error)
}

// A ContributionStepper is the stepper of a task with task.OwnContributions.
type ContributionStepper interface {
	// Contributions returns the columns that the features read, and the contribution of each to the predictions of the
	// rows, [rows × columns].
	Contributions(rows int) (columns []string, values []float64)
}

// StepperForRows returns the engine's stepper, in the state after its prediction of rows. The Scorer must just have predicted them.
func (s *Scorer) StepperForRows(rows arrow.RecordBatch) (engine.Stepper, error) {
	if n := int(rows.NumRows()); n != s.in.N { // the rows were predicted in parts
		if _, err := s.predict(make([]float32, 0, n), rows); err != nil {
			return nil, err
		}
	}
	return s.step, nil
}
