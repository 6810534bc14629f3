// Package task is the table of the tasks that a job can have: to classify, to regress, to forecast, to find anomalies and
// to recommend. A graph may also bring a loss of its own.
// Shared code tests for a capability by name, and not for a particular task:
//
//	if task.Gate.In(s) {
//	if err := task.Rivals.Check(s, "model "+s.Model); err != nil {
//
// The code that only one task needs is under internal/tasks. internal/dev/lint limits the tests for a task elsewhere.
package task

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Capability is a property that some tasks have. Capabilities combine with |.
type Capability uint

// The capabilities. Those up to Contributions, and Horizon, can be refused with Check.
const (
	Label         Capability = 1 << iota // rows have a label, and predictions have a loss
	Gate                                 // versions must prove themselves by their loss
	Quantiles                            // a model with architecture auto gives quantiles of the label
	Rivals                               // another job can compete to serve under the model's name
	Imports                              // a model file of another library can compete to serve
	Backtests                            // the served loss can be measured on past rows
	WarmStarts                           // a job can start from a snapshot of another
	Contributions                        // a prediction can be divided among the columns of its row

	// Gradients: the model has an architecture and an optimizer.
	Gradients

	// ValueCounts: the model counts values, for all rows and per key. Numbers become steps, and lists and vectors cannot
	// be inputs. A row that the model has learned is marked, so that it is scored without its own count.
	ValueCounts
	// OwnContributions: a prediction is a sum of terms per feature, so its contributions need no Shapley values.
	OwnContributions
	// SimpleForecasts: windows over the label give each row the simple forecasts of its series, as further inputs.
	SimpleForecasts
	// Horizon: requests are for steps after the newest label of the job's own topic. A row beyond label.delay is stale.
	Horizon
	// Catalogue: the model predicts a user's next item from the history of that user, and returns the best items by name
	// (catalogue.go). A request without a time follows the newest event, however old that is.
	Catalogue
	// FadingRows: the model's tables have the rule engine.DecayingCountRule.
	FadingRows
)

// A Task is one row of the table.
type Task struct {
	// Name is stored in the snapshots of a task without a label, in place of the label's type.
	Name string
	// Baseline names the prediction that the gate tests against, and that serves while no version does. It is empty
	// for a task without a gate.
	Baseline string
	// ownBaseline is true if the task's model supplies that baseline (engine.BaselineStepper). Other tasks have the constant baseline.
	ownBaseline bool
	// outputs are the named outputs that accompany each prediction unless a request names its outputs, and furtherOutputs
	// those that it must name. The model's stepper computes them.
	outputs, furtherOutputs []arrow.Field
	// inputs returns the optional inputs of a request. It is nil if there are none.
	inputs func(*tidemill.Spec) []arrow.Field

	has  Capability
	loss Loss
	does string // completes "model NAME …" in a refusal
	// instead is the advice for a capability that the task lacks, if there is a better one than the default.
	instead map[Capability]string
	// key returns the columns by which the task groups the rows of a job. It is nil if the task has no key.
	key func(*tidemill.Spec) []string
	// outcome returns the column that holds a row's outcome. It is nil unless the task has OutcomeLogLoss.
	outcome func(*tidemill.Spec) string
}

// Names of outputs.
const (
	TailOutput  = "tail"  // the share of recent rows that scored at least as high
	AlertOutput = "alert" // whether the tail is within the job's budget; but see HasIncidentIDs
	WhyOutput   = "why"   // the largest contributions to the score, as a JSON list; with a Catalogue, a reason for each item

	// CountedInput is an optional input with ValueCounts. It marks the rows that the model has learned already, which are then
	// scored without their own counts.
	CountedInput = "(counted)"

	// StaleStepsSuffix follows the label's name in the column that counts the steps by which a row is beyond the Horizon.
	StaleStepsSuffix = ".steps_beyond"
)

const (
	constantBaseline = "constant baseline"
	nameALoss        = "measure it with tidemill evaluate, or have it judged by a formula with architecture.loss"
	supervised       = Label | Gate | Rivals | Imports | Backtests | WarmStarts | Contributions | Gradients
	ofGraphLoss      = Gate | Rivals | WarmStarts | Contributions | Gradients
)

// The table. Callers must not modify its rows.
var (
	Classify = &Task{Name: "classify", does: "predicts a class", has: supervised, loss: LogLoss, Baseline: constantBaseline}
	Regress  = &Task{Name: "regress", does: "predicts a number", has: supervised | Quantiles, loss: SquaredError, Baseline: constantBaseline}
	Forecast = &Task{
		Name: "forecast", does: "forecasts series", has: supervised | Quantiles | SimpleForecasts | Horizon, loss: SquaredError,
		Baseline: "simple forecast of each series", ownBaseline: true,
		key: func(s *tidemill.Spec) []string { return s.Series.By },
	}
	Anomalies = &Task{
		Name: "anomalies", does: "finds anomalies", has: WarmStarts | Contributions | ValueCounts | OwnContributions | FadingRows,
		key: func(s *tidemill.Spec) []string { return s.Anomalies.By },
		inputs: func(*tidemill.Spec) []arrow.Field {
			return []arrow.Field{{Name: CountedInput, Type: arrow.FixedWidthTypes.Boolean}}
		},
		outputs: []arrow.Field{
			{Name: TailOutput, Type: arrow.PrimitiveTypes.Float64, Nullable: true},
			{Name: AlertOutput, Type: arrow.FixedWidthTypes.Boolean, Nullable: true},
			{Name: WhyOutput, Type: arrow.BinaryTypes.String, Nullable: true},
		},
		furtherOutputs: incidentOutputs,
		instead: map[Capability]string{
			Label:     "measure it with tidemill evaluate MODEL ROWS --label COLUMN",
			Backtests: "score its history with tidemill learn FILE --anomalies --output FILE",
		},
	}
	Recommend = &Task{
		Name: "recommend", does: "recommends items", has: Gate | Backtests | WarmStarts | Catalogue | FadingRows, loss: OutcomeLogLoss,
		Baseline: "recent popularity", ownBaseline: true,
		key:    func(s *tidemill.Spec) []string { return s.Recommend.By },
		inputs: catalogueInputs, outcome: func(s *tidemill.Spec) string { return s.Recommend.Column },
		outputs: []arrow.Field{
			{Name: ItemsOutput, Type: listOfItems, Nullable: true},
			{Name: ProbabilitiesOutput, Type: arrow.ListOf(arrow.PrimitiveTypes.Float32), Nullable: true},
			{Name: WhyOutput, Type: arrow.ListOf(arrow.BinaryTypes.String), Nullable: true},
		},
		furtherOutputs: []arrow.Field{
			{Name: BaselineItemsOutput, Type: listOfItems, Nullable: true},
			{Name: CatalogueOutput, Type: arrow.PrimitiveTypes.Int64, Nullable: true},
		},
		instead: map[Capability]string{
			Label:         "measure it with tidemill evaluate MODEL ROWS",
			Contributions: "run tidemill predict, whose output why has the reason for each item",
		},
	}
	// OwnLoss is the task of a graph that computes its loss from the job's label, and OwnTargets of one that reads only features.
	OwnLoss = &Task{
		Name: "own loss", does: "has a loss of its own", has: Label | ofGraphLoss, loss: GraphLoss,
		Baseline: constantBaseline,
		instead:  map[Capability]string{Imports: nameALoss, Backtests: nameALoss},
	}
	OwnTargets = &Task{
		Name: "own targets", does: "has a loss of its own", has: ofGraphLoss, loss: GraphLoss,
		Baseline: constantBaseline,
		instead:  map[Capability]string{Label: "measure it with tidemill evaluate MODEL ROWS", Backtests: "measure it with tidemill evaluate"},
	}
)

// refusals says what a task without a capability lacks, and has the default advice.
var refusals = map[Capability]struct{ lacks, advice string }{
	Label:         {"has no label", "choose a model with a label"},
	Gate:          {"has no gate", "leave the key out"},
	Quantiles:     {"has no quantiles", "leave them out"},
	Rivals:        {"takes no rivals", "submit the job under a name of its own, without --rival-of"},
	Imports:       {"takes no imports", "import the file under a new name, with --topic and --label"},
	Backtests:     {"has no backtest", "measure it with tidemill evaluate"},
	WarmStarts:    {"has no warm starts", "submit the job without --from"},
	Contributions: {"has no contributions", "leave them out"},
	Horizon:       {"has no next steps", "give the rows to predict instead"},
}

// All returns the rows of the table.
func All() []*Task { return append(BuiltIn(), OwnLoss, OwnTargets) }

// BuiltIn returns the rows that a job can have without a graph file.
func BuiltIn() []*Task { return []*Task{Classify, Regress, Forecast, Anomalies, Recommend} }

// Of returns the task of a job. Inference can change it while a job is being submitted: a label gets its type, and a
// regression may get series.
func Of(s *tidemill.Spec) *Task {
	switch {
	case s.Recommend != nil:
		return Recommend
	case s.Anomalies != nil:
		return Anomalies
	case s.Architecture.Kind == tidemill.Graph && s.Label.Column == "":
		return OwnTargets
	case s.Architecture.GraphLoss != nil:
		return OwnLoss
	case s.Series.On():
		return Forecast
	case s.Label.Type == tidemill.Regression:
		return Regress
	}
	return Classify
}

// Key returns the columns by which a job's task groups its rows, such as those of a series. The caller must not modify them.
func Key(s *tidemill.Spec) []string {
	if key := Of(s).key; key != nil {
		return key(s)
	}
	return nil
}

// HasOwnBaseline reports whether a job's model supplies its baseline.
func HasOwnBaseline(s *tidemill.Spec) bool {
	return Of(s).ownBaseline && (!SimpleForecasts.In(s) || !s.Former.OneSeriesScale)
}

// OwnBaselineName returns the name of the baseline that a job's model supplies, or "" if it supplies none.
func OwnBaselineName(s *tidemill.Spec) string {
	if HasOwnBaseline(s) {
		return Of(s).Baseline
	}
	return ""
}

// BaselineName returns the name of a job's baseline, for messages.
func BaselineName(s *tidemill.Spec) string { return ObjectiveOf(s).Baseline() }

// Has reports whether the task has the capability.
func (t *Task) Has(c Capability) bool { return t.has&c == c }

// In reports whether a job's task has the capability.
func (c Capability) In(s *tidemill.Spec) bool { return Of(s).Has(c) }

// Check returns nil if a job's task has the capability, and otherwise the refusal. subject names the job or its file, as
// in "model fraud".
func (c Capability) Check(s *tidemill.Spec, subject string) error { return Of(s).Check(c, subject) }

// CheckOption is like Check, for options of a command that need the capability.
func (c Capability) CheckOption(s *tidemill.Spec, subject, options string) error {
	if c.In(s) {
		return nil
	}
	return Of(s).refuse(subject, refusals[c].lacks, "leave out "+options)
}

// Check returns nil if the task has the capability, and otherwise the refusal.
func (t *Task) Check(c Capability, subject string) error {
	if t.Has(c) {
		return nil
	}
	advice, ok := t.instead[c]
	if !ok {
		advice = refusals[c].advice
	}
	return t.refuse(subject, refusals[c].lacks, advice)
}

// OptionalInputs returns the inputs that the requests to a job's model may have, besides the columns that it reads.
func OptionalInputs(s *tidemill.Spec) []arrow.Field {
	if inputs := Of(s).inputs; inputs != nil {
		return inputs(s)
	}
	return nil
}

// UsualOutputs returns the task's named outputs that accompany each prediction, unless a request names its outputs.
func UsualOutputs(s *tidemill.Spec) (all []arrow.Field) {
	for _, f := range Of(s).outputs {
		all = append(all, withItemType(s, f))
	}
	return all
}

// Output returns a named output of a job's task, or the refusal if it has none of that name.
func Output(s *tidemill.Spec, name string) (arrow.Field, error) {
	t := Of(s)
	if f, ok := t.findOutput(name); ok {
		return withItemType(s, f), nil
	}
	return arrow.Field{}, t.refuse("model "+s.Model, "has no output "+name, "leave it out")
}

// IsOutput reports whether some task has a named output of that name.
func IsOutput(name string) bool {
	return slices.ContainsFunc(All(), func(t *Task) bool {
		_, ok := t.findOutput(name)
		return ok
	})
}

func (t *Task) findOutput(name string) (arrow.Field, bool) {
	for _, fields := range [][]arrow.Field{t.outputs, t.furtherOutputs} {
		if at := slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name }); at >= 0 {
			return fields[at], true
		}
	}
	return arrow.Field{}, false
}

// refuse words every refusal that follows from the table.
func (t *Task) refuse(subject, lacks, advice string) error {
	return tidemill.Invalid("%s %s, because it %s", advice, subject, lacks, t.does)
}

// OmittedInputAdvice is the advice for a row that omits an input of a model with a Horizon. Such a row is refused, because a
// forgotten price must not be answered like an unknown one.
const OmittedInputAdvice = "a forecast needs the key and the planned columns of each row; write null for an unknown planned value"

// MinHalfLife is the smallest number of rows in which ValueCounts halve, however much event time passes.
const MinHalfLife = 10_000

// UntimedHalfLife is the number of rows in which ValueCounts halve if the rows have no event time.
const UntimedHalfLife = 100_000
