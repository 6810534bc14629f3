package tidemill

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"time"
)

// Spec describes a job: a model, the stream that it learns from, and how it is trained. Package internal/job/spec reads it
// from YAML, fills in defaults and validates it. The zero value of a field means its default. A model name, a topic and
// a label column are enough: the features, the architecture and the label's type are then inferred from the data.
//
// The first paragraph of a key's comment is its text in docs/guide/job.md, which go generate ./docs/guide writes.
type Spec struct {
	// name of the job and of its model
	Model string `json:"model" yaml:"model"`
	// `native`, or `tensorflow` in a [binary that has it](docs/cluster/engines.md#jobs-on-tensorflow). Default: `native`
	Engine string `json:"engine,omitempty" yaml:"engine"`
	// device for gradients: `cpu`, `cuda`, `cuda:N`, or `auto`, which [takes a GPU for large models](docs/cluster/engines.md#gpus).
	// Default: `cpu`
	//
	// With auto, workers use GPUs if they have any, unless CPUReason is set.
	Device string     `json:"device,omitempty" yaml:"device"`
	Stream StreamSpec `json:"stream" yaml:"stream"`
	// the query that [joined tables](docs/guide/joins.md#from-files) to the topic's rows. Commands that read files repeat it, and `submit`
	// checks it
	//
	// It exists only in job files: a submit compares it with Stream.Lookups.
	Joins string    `json:"-" yaml:"joins"`
	Label LabelSpec `json:"label" yaml:"label"`
	// MoreLabels lists the labels of a graph's further outputs. Submit adds any label that the job file omits.
	MoreLabels []OutputLabel `json:"more_labels,omitempty" yaml:"more_labels"`
	// Anomalies takes the place of Label in a job that scores how unusual each row is.
	Anomalies *AnomalySpec `json:"anomalies,omitempty" yaml:"anomalies"`
	// Recommend takes the place of Label in a job that predicts each user's next item.
	Recommend *RecommendSpec `json:"recommend,omitempty" yaml:"recommend"`
	Time      TimeSpec       `json:"time,omitzero" yaml:"time"`
	// column with each row's weight, 0 or more; weights apply to gradients, learned transforms and metrics. Default: 1 per row
	Weight string `json:"weight,omitempty" yaml:"weight"`
	// Columns are computed from the row itself or from earlier rows, and added to the topic's columns. Features read
	// them like any other column.
	Columns []MemorySpec `json:"columns,omitempty" yaml:"columns"`
	// Files maps the name of each file that a column uses, as in SCORE('model.txt'), to the SHA-256 under which the
	// object store holds it. Set at submit.
	Files map[string]string `json:"files,omitempty" yaml:"-"`
	// Import is set in a version that was imported from another library's model file. Imports of earlier releases lack
	// it.
	Import *ImportSpec `json:"import,omitempty" yaml:"-"`
	// Series is set if the job forecasts regular series.
	Series SeriesSpec `json:"series,omitzero" yaml:"series"`
	// Dedup makes the job skip events that were sent more than once.
	Dedup DedupSpec `json:"dedup,omitzero" yaml:"dedup"`
	// Updates is set if later records of the topic update a row, for example to bring its label.
	Updates UpdateSpec `json:"updates,omitzero" yaml:"updates"`
	// condition such as `country <> 'test'`; other rows are skipped. Default: all rows
	//
	// The job skips rows for which it is not true. It does not restrict prediction requests.
	Where        string        `json:"where,omitempty" yaml:"where"`
	Features     []FeatureSpec `json:"features" yaml:"features"`
	Architecture Architecture  `json:"architecture" yaml:"architecture"`
	Optimizer    OptimizerSpec `json:"optimizer" yaml:"optimizer"`
	// Tables holds the admission, expiry and storage settings of sparse tables, by table name.
	Tables map[string]TableChoice `json:"tables,omitempty" yaml:"tables"`
	Train  TrainSpec              `json:"train" yaml:"train"`
	Gate   GateSpec               `json:"gate" yaml:"gate"`
	Serve  ServeSpec              `json:"serve,omitzero" yaml:"serve"`
	// seed for initial weights, dropout and hashing. Default: 0
	Seed uint64 `json:"seed,omitempty" yaml:"seed"`
	// number of shards that the parameters are split into; fixed for the life of the job. Default: 64
	Shards int `json:"shards,omitempty" yaml:"shards"`
	// columns to leave out, in a job without `features`
	Ignore []string `json:"ignore,omitempty" yaml:"ignore"`
	// Choice records how the features were inferred if the job file lists none. Set at submit.
	Choice *Choice `json:"choice,omitempty" yaml:"-"`
	// CPUReason explains why a job with "device: auto" stays on CPUs: its model is small. Otherwise it is empty. It is
	// set at submit.
	CPUReason string `json:"cpu_reason,omitempty" yaml:"-"`
	// Former is set only in a spec whose state an earlier release has trained.
	Former Former `json:"former,omitzero" yaml:"-"`
}

// Remembers reports whether s has a windowed aggregate, that is, a column computed from other rows.
func (s *Spec) Remembers() bool {
	for i := range s.Columns {
		if s.Columns[i].Expr == "" {
			return true
		}
	}
	return s.Series.On()
}

// SameTask reports whether two specs predict the same label on the same rows with the same weights, so that their losses can be compared.
// If classes can be added to either, one may have further classes after those of the other.
func (s *Spec) SameTask(o *Spec) bool {
	label := o.Label
	label.Missing, label.Delay, label.MaxClasses = s.Label.Missing, s.Label.Delay, s.Label.MaxClasses
	n := min(len(s.Label.Classes), len(label.Classes))
	if s.Label.MaxClasses+o.Label.MaxClasses > 0 && slices.Equal(s.Label.Classes[:n], label.Classes[:n]) {
		label.Classes = s.Label.Classes
	}
	return s.Stream.Topic == o.Stream.Topic && s.Stream.Kafka.readsSameRows(o.Stream.Kafka) && reflect.DeepEqual(s.Label, label) &&
		s.Weight == o.Weight && s.Where == o.Where
}

// Stored returns the SHA-256 of each file in the object store that s needs.
func (s *Spec) Stored() []string {
	var sums []string
	if g := s.Architecture.Graph; g != "" {
		sums = append(sums, g)
	}
	for _, sum := range s.Files {
		sums = append(sums, sum)
	}
	return sums
}

// Hash identifies the spec: equal specs have equal hashes.
func (s *Spec) Hash() string {
	b, err := json.Marshal(s)
	if err != nil {
		panic("tidemill: a spec always marshals: " + err.Error())
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

// StreamSpec names the topic that a job reads and the position at which it starts.
type StreamSpec struct {
	// topic to train on
	Topic string `json:"topic" yaml:"topic"`
	// where to start: `earliest`, `latest` or the time at which rows were *appended*, such as `2026-01-31T12:00:00Z`. Default: `earliest`
	//
	// Offsets, which has one entry per partition, overrides it.
	From string `json:"from,omitempty" yaml:"from"`
	// start offset of each partition, instead of `from`
	Offsets []int64 `json:"offsets,omitempty" yaml:"offsets"`
	// topic from which serving computes windowed aggregates, if it is not `stream.topic`; see [late labels](docs/guide/labels.md)
	//
	// It is for jobs whose rows reach Topic late, for example only after their labels have arrived.
	Follow string `json:"follow,omitempty" yaml:"follow"`
	// Pipes lists the pipes that lead from the topic Follow to Topic, in the order in which a row passes them. Replicas
	// apply them to the rows of Follow. Set at submit.
	Pipes []PipeStep `json:"pipes,omitempty" yaml:"-"`
	// Lookups lists the columns of Topic that pipes have joined from other topics. Replicas look them up for requests. Set at submit.
	Lookups []Lookup `json:"lookups,omitempty" yaml:"-"`
	// Kafka is set if the topic is stored in Kafka and not in the cluster's own stream.
	Kafka *KafkaSpec `json:"kafka,omitempty" yaml:"kafka"`
	// rows with an earlier *event* time are [not trained on](docs/guide/labels.md#starting-at-a-time)
	FromEventTime string `json:"from_event_time,omitempty" yaml:"from_event_time"`
	// Events is set if Topic is filled by joining events with their labels. It names the topic of those events, which
	// is monitored for drift. Set at submit.
	Events string `json:"events,omitempty" yaml:"-"`
	// History is set if a warm start has taken a job with windows from another topic to Topic. Set at submit.
	History *History `json:"history,omitempty" yaml:"-"`
}

// History is the topic that a job's windows counted before a warm start took the job to its present topic.
type History struct {
	Stream   StreamSpec `json:"stream"`             // zero if the topic could not be read at the warm start
	Identity string     `json:"identity,omitempty"` // changes if the topic is recreated
	// Until is an event time in Unix milliseconds. Windows count the history's rows before it. If it is 0, they count none.
	Until int64 `json:"until_ms,omitempty"`
	// Overlaps is set if the present topic may hold copies of these rows. The job then skips its rows before Until.
	Overlaps bool `json:"overlaps,omitempty"`
	// Cut is the position in the present topic at which the job began to read. The history has the rows before it.
	Cut Cut `json:"cut,omitempty"`
}

// ImportSpec holds facts about the inputs of an imported model that its file does not store.
type ImportSpec struct {
	// Categorical lists the columns that were pandas categories when a LightGBM model was trained.
	Categorical []string `json:"categorical,omitempty"`
	// Codes says that categorical columns hold the codes 0, 1, 2 … on which the model was trained.
	Codes bool `json:"codes,omitempty"`
	// Missing is a number that stands for a missing value.
	Missing *float64 `json:"missing,omitempty"`
}

// DedupSpec defines repeats: rows whose id has occurred before, within a window of event time.
type DedupSpec struct {
	// id column by which [repeated events](docs/guide/labels.md#duplicates) are skipped
	Column string `json:"column,omitempty" yaml:"column"`
	// window of event time in which an id counts as repeated. Default: `1h`
	Within time.Duration `json:"within,omitempty" yaml:"within"`
	// Exact is true for a pipe whose window has no tiles, as in MemorySpec. No job key sets it.
	Exact bool `json:"exact,omitempty" yaml:"-"`
}

// UpdateSpec describes a topic in which several records belong to one row. Windowed aggregates count the row once, at
// its first record. Its later records get the aggregates that the first one had.
type UpdateSpec struct {
	// columns that identify a row, if [a later record brings its label](docs/guide/kafka.md#an-update-brings-the-label). Default: inferred
	ID []string `json:"id,omitempty" yaml:"id"`
	// with `updates.id`: condition that selects the records which windowed aggregates read, in place of `where`. Default: inferred
	Where string `json:"where,omitempty" yaml:"where"`
}

// Label types.
const (
	Binary     = "binary"
	Regression = "regression"
	Multiclass = "multiclass"
)

// LabelSpec describes how a column is converted to the label that the model predicts.
type LabelSpec struct {
	// column to predict
	Column string `json:"column" yaml:"column"`
	// `binary`, `regression` or `multiclass`. Default: [inferred from the labels](docs/guide/learn.md#the-label), or from `series`
	Type string `json:"type,omitempty" yaml:"type"`
	// values of the positive class: `[1]`, `[yes, true]`
	//
	// Numbers are compared by value. If both lists are given, any other value makes a bad row. If one is given, all other values belong to
	// the other class. AtLeast makes all numbers ≥ AtLeast positive.
	Positive []string `json:"positive,omitempty" yaml:"positive"`
	// values of the negative class; if both lists are given, a row with any other value is a [bad
	// row](docs/guide/troubleshooting.md#bad-rows). Default: all others
	Negative []string `json:"negative,omitempty" yaml:"negative"`
	// threshold: numbers at or above it are positive
	AtLeast *float64 `json:"at_least,omitempty" yaml:"at_least"`
	// classes of a `multiclass` label, in the order of the predicted probabilities
	Classes []string `json:"classes,omitempty" yaml:"classes"`
	// number of classes up to which new values of the label are added; see [new classes](docs/guide/training.md#new-classes). Default: 100 for
	// an inferred list; 0 for a written one
	MaxClasses int `json:"max_classes,omitempty" yaml:"max_classes"`
	// `skip` ignores rows without a label; by default they are bad rows
	//
	// With MissingSkip they are skipped and counted, but are not dead letters and do not count against the budget. MissingSkip also skips
	// rows whose label is a word such as NA or ?.
	Missing string `json:"missing,omitempty" yaml:"missing"`
	// for regression: a constant that is subtracted from each [large label](docs/guide/training.md#large-numeric-labels). Default: 0, or inferred
	//
	// It preserves the precision of labels that are large and close together. The offset is added back to predictions, in 64 bits.
	Offset float64 `json:"offset,omitempty" yaml:"offset"`
	// how long after a prediction its label arrives; see [late labels](docs/guide/labels.md). Default: 0, or the interval of a label join
	//
	// Training and the gate take it into account.
	Delay Delay `json:"delay,omitzero" yaml:"delay"`
}

// MissingSkip is the value of LabelSpec.Missing that skips rows without a label.
const MissingSkip = "skip"

// TimeSpec names the event-time column. Without such a column, an example's time is its arrival time.
type TimeSpec struct {
	// column with the event time: a timestamp, a date, text, a [number such as 20260301](docs/guide/files.md#how-values-are-read), or Unix
	// time in seconds (fractions allowed), milli-, micro- or nanoseconds. Default: arrival time
	Column string `json:"column,omitempty" yaml:"column"`
	// how late a row may arrive, in event time. Default: `0s`
	MaxOutOfOrder time.Duration `json:"max_out_of_order,omitempty" yaml:"max_out_of_order"`
	// zone of dates, and of times that are written without one, in the topic and in requests, such as `Europe/Berlin`. Default: UTC
	Zone string `json:"zone,omitempty" yaml:"zone"`
	// Elapsed is true if Column counts from an arbitrary start, so that a number such as 20260301 is no date. The rows decide it.
	Elapsed bool `json:"elapsed,omitempty" yaml:"-"`
	// Instants is true if Zone is set and Column holds no dates or local times, so that each day has 24 hours. The rows decide it.
	Instants bool `json:"instants,omitempty" yaml:"-"`
}

// HasLabel reports whether the job predicts a label. Otherwise its Label has no column. It then has Anomalies and
// the type Regression, because a score is a number, or Recommend and the type Binary, because it predicts a probability.
func (s *Spec) HasLabel() bool { return s.Anomalies == nil && s.Recommend == nil }
