package tidemill

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Spec describes a job: a model, the stream that it learns from, and how it is trained. Package internal/spec reads it
// from YAML, fills in defaults and validates it. The zero value of a field means its default. A model name, a topic and
// a label column are enough: the features, the architecture and the label's type are then inferred from the data.
type Spec struct {
	Model  string `json:"model" yaml:"model"`
	Engine string `json:"engine,omitempty" yaml:"engine"` // compute engine: native (default) or tensorflow
	// Device selects where gradients are computed: cpu (default), cuda, cuda:N for one GPU of each worker's machine, or
	// auto. With auto, workers use GPUs if they have any, unless CPUReason is set.
	Device string     `json:"device,omitempty" yaml:"device"`
	Stream StreamSpec `json:"stream" yaml:"stream"`
	Label  LabelSpec  `json:"label" yaml:"label"`
	// Anomalies takes the place of Label in a job that scores how unusual each row is.
	Anomalies *AnomalySpec `json:"anomalies,omitempty" yaml:"anomalies"`
	Time      TimeSpec     `json:"time,omitzero" yaml:"time"`
	Weight    string       `json:"weight,omitempty" yaml:"weight"` // column of example weights, ≥ 0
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
	// Where is a condition on rows. The job skips rows for which it is not true. It does not restrict prediction
	// requests.
	Where        string        `json:"where,omitempty" yaml:"where"`
	Features     []FeatureSpec `json:"features" yaml:"features"`
	Architecture Architecture  `json:"architecture" yaml:"architecture"`
	Optimizer    OptimizerSpec `json:"optimizer" yaml:"optimizer"`
	// Tables holds the admission, expiry and storage settings of sparse tables, by table name.
	Tables map[string]TableChoice `json:"tables,omitempty" yaml:"tables"`
	Train  TrainSpec              `json:"train" yaml:"train"`
	Gate   GateSpec               `json:"gate" yaml:"gate"`
	Serve  ServeSpec              `json:"serve,omitzero" yaml:"serve"`
	Seed   uint64                 `json:"seed,omitempty" yaml:"seed"`
	// Shards is the number of shards, 64 by default. It is fixed when the job is created.
	Shards int `json:"shards,omitempty" yaml:"shards"`
	// Ignore lists columns that a job without features leaves out.
	Ignore []string `json:"ignore,omitempty" yaml:"ignore"`
	// Choice records how the features were inferred if the job file lists none. Set at submit.
	Choice *Choice `json:"choice,omitempty" yaml:"-"`
	// CPUReason explains why a job with "device: auto" stays on CPUs: its model is small. Otherwise it is empty. It is
	// set at submit, for jobs with Rules of RulesLanes or later.
	CPUReason string `json:"cpu_reason,omitempty" yaml:"-"`
	// Rules is the edition of the learning rules, which fixes the training behaviour that has no job key of its own. A
	// job file that omits it gets RulesNow. The job's record stores the number, so later editions do not change an
	// existing job.
	Rules int `json:"rules,omitempty" yaml:"rules"`
}

// Editions of the learning rules (Spec.Rules).
const (
	// RulesBare: scores start at 0, a regression learns the unscaled label, and row weights affect only gradients.
	RulesBare = 0
	// RulesStart: scores start at the constant baseline of the labels seen so far. Numbers and regression labels are
	// scaled by their standard deviation and clipped. A row's weight applies wherever rows are counted, and an empty
	// text is a missing value.
	RulesStart = 1
	// RulesTrees: architecture auto also grows trees from its most recent rows, and features treat precomposed and
	// combining accents in a text as equal.
	RulesTrees = 2
	// RulesLanes: a job reads its topic as one log in time order. The rows of each training round are split among
	// parallel lanes, each trained by one worker. The parameter servers take one optimizer step per round, on the
	// summed gradient.
	RulesLanes = 3

	// RulesNow is the newest edition, and the default for new jobs. In edition 4, training reads only inputs that a
	// request can have: windows hide the labels of rows with the same time, and count an updated row once.
	RulesNow = 4
)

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
	return s.HasLabel() == o.HasLabel() && s.Stream.Topic == o.Stream.Topic && s.Stream.Kafka.sameRows(o.Stream.Kafka) && reflect.DeepEqual(s.Label, label) &&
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
	Topic string `json:"topic" yaml:"topic"`
	// From is the start position: earliest (default), latest, or an RFC 3339 time that is compared with the rows'
	// append times. Offsets, which has one entry per partition, overrides it.
	From    string  `json:"from,omitempty" yaml:"from"`
	Offsets []int64 `json:"offsets,omitempty" yaml:"offsets"`
	// Follow names a second topic, from which serving replicas update their windowed aggregates. It is for jobs whose
	// rows reach Topic late, for example only after their labels have arrived.
	Follow string `json:"follow,omitempty" yaml:"follow"`
	// Pipes lists the pipes that lead from the topic Follow to Topic, in the order in which a row passes them. Replicas
	// apply them to the rows of Follow. Set at submit.
	Pipes []PipeStep `json:"pipes,omitempty" yaml:"-"`
	// Kafka is set if the topic is stored in Kafka and not in the cluster's own stream.
	Kafka *KafkaSpec `json:"kafka,omitempty" yaml:"kafka"`
	// FromEventTime is an RFC 3339 time. Rows with an earlier event time are not trained on.
	FromEventTime string `json:"from_event_time,omitempty" yaml:"from_event_time"`
	// Events is set if Topic is filled by joining events with their labels. It names the topic of those events, which
	// is monitored for drift. Set at submit.
	Events string `json:"events,omitempty" yaml:"-"`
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
	Column string        `json:"column,omitempty" yaml:"column"` // column that holds the event id; if empty, repeats are kept
	Within time.Duration `json:"within,omitempty" yaml:"within"` // length of the window; default 1h
}

// UpdateSpec describes a topic in which several records belong to one row. Windowed aggregates count the row once, at
// its first record. Its later records get the aggregates that the first one had.
type UpdateSpec struct {
	ID []string `json:"id,omitempty" yaml:"id"` // columns that identify a row; if empty, each record is a row of its own
	// Where selects the records that windowed aggregates read, in place of Spec.Where, which selects the records to
	// train on. If it is empty, they read all records.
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
	Column string `json:"column" yaml:"column"`
	Type   string `json:"type,omitempty" yaml:"type"` // prediction task: binary (default), regression or multiclass
	// Positive and Negative list the column values of the two classes of a binary label, as text. Numbers are compared
	// by value. If both lists are given, any other value makes a bad row. If one is given, all other values belong to
	// the other class. AtLeast makes all numbers ≥ AtLeast positive.
	Positive []string `json:"positive,omitempty" yaml:"positive"`
	Negative []string `json:"negative,omitempty" yaml:"negative"`
	AtLeast  *float64 `json:"at_least,omitempty" yaml:"at_least"`
	// Classes lists the classes of a multiclass label, in output order.
	Classes []string `json:"classes,omitempty" yaml:"classes"`
	// MaxClasses lets the running job append new label values to Classes, up to this many classes. If it is 0, a row
	// with a new value is a bad row.
	MaxClasses int `json:"max_classes,omitempty" yaml:"max_classes"`
	// Missing selects how rows without a label are treated. By default they are bad rows. With MissingSkip they are
	// skipped and counted, but are not dead letters and do not count against the budget. MissingSkip also skips rows
	// whose label is a word such as NA or ?.
	Missing string `json:"missing,omitempty" yaml:"missing"`
	// Offset is subtracted from each regression label before it is narrowed to 32 bits. It preserves the precision of
	// labels that are large and close together. The offset is added back to predictions, in 64 bits.
	Offset float64 `json:"offset,omitempty" yaml:"offset"`
	// Delay is how late labels arrive. Training and the gate take it into account.
	Delay Delay `json:"delay,omitzero" yaml:"delay"`
}

// MissingSkip is the value of LabelSpec.Missing that skips rows without a label.
const MissingSkip = "skip"

// TimeSpec names the event-time column. Without such a column, an example's time is its arrival time.
type TimeSpec struct {
	Column        string        `json:"column,omitempty" yaml:"column"`
	MaxOutOfOrder time.Duration `json:"max_out_of_order,omitempty" yaml:"max_out_of_order"`
	// Zone is the time zone of times that have no UTC offset, such as Europe/Berlin; "" means UTC.
	Zone string `json:"zone,omitempty" yaml:"zone"`
}

// MemorySpec describes a column that a job computes. Exactly one of Expr, Count, Sum and so on is set. All except Expr
// are windowed aggregates over the rows that share a key. The window includes the current row, except for Lag, Since
// and Recent. A window over the label holds only earlier labels that are at least LabelSpec.Delay old.
type MemorySpec struct {
	Name string `json:"name" yaml:"name"`
	// Expr is an expression over the row's own columns, such as ln(1 + amount). Package internal/expr defines the
	// language. The column hides a column of the topic with the same name.
	Expr string `json:"expr,omitempty" yaml:"expr"`
	// Score names the file of a model that another library trained. The column is that model's score for the row.
	// Score, Class and Inputs are shorthand for an Expr, which replaces them when the job file is read.
	Score  string   `json:"-" yaml:"score"`
	Class  string   `json:"-" yaml:"class"`               // for a multiclass model, the class whose log-odds are the score
	Inputs []string `json:"-" yaml:"inputs"`              // the model's input columns, in order, if its file does not name them
	Count  string   `json:"count,omitempty" yaml:"count"` // column or expression whose values are counted, or "*" to count rows
	Sum    string   `json:"sum,omitempty" yaml:"sum"`     // column or expression to sum, such as amount * rate
	Mean   string   `json:"mean,omitempty" yaml:"mean"`
	Min    string   `json:"min,omitempty" yaml:"min"`
	Max    string   `json:"max,omitempty" yaml:"max"`
	First  string   `json:"first,omitempty" yaml:"first"`
	Last   string   `json:"last,omitempty" yaml:"last"`
	Lag    string   `json:"lag,omitempty" yaml:"lag"` // column whose value is taken from the key's previous row
	// Since gives the seconds since the key's previous row if it is "*". If it names a column, it gives the seconds
	// since the last row with a value in that column.
	Since    string   `json:"since,omitempty" yaml:"since"`
	Distinct string   `json:"distinct,omitempty" yaml:"distinct"` // column whose distinct values are counted, approximately
	By       []string `json:"by,omitempty" yaml:"by"`             // key columns or expressions; if empty, all rows share one window
	// Within is the length of the window in event time. The window may include older rows too, by up to its time
	// resolution (Tile).
	Within time.Duration `json:"within" yaml:"within"`
	// Tile is the time resolution of the window. The default is the largest standard duration that is at most a twelfth
	// of Within.
	Tile time.Duration `json:"tile,omitempty" yaml:"tile"`
	// Period makes the window seasonal. It then holds only the rows whose local time is a whole number of periods before
	// the current row's. Within is one period by default.
	Period time.Duration `json:"period,omitempty" yaml:"period"`
	// Rows gives the length of a window over the label as a number of rows, instead of a duration (Within). Such a
	// window needs no event time and has no key.
	Rows int `json:"rows,omitempty" yaml:"rows"`
	// Recent names a column or an expression, which may read the label. The result is the list of the key's last N
	// values of it before the current row, newest first and without nulls. The window is exactly Within long.
	Recent string `json:"recent,omitempty" yaml:"recent"`
	N      int    `json:"n,omitempty" yaml:"n"`
	// MaxBytes is the length of the longest text that Recent, Lag, First or Last keeps; 0 means 64. A longer text counts as null.
	MaxBytes int `json:"max_bytes,omitempty" yaml:"max_bytes"`
}

// Kinds of windowed aggregate, named by their keys in a job file.
const (
	MeasureCount, MeasureSum, MeasureMean, MeasureMin, MeasureMax        = "count", "sum", "mean", "min", "max"
	MeasureFirst, MeasureLast, MeasureLag, MeasureSince, MeasureDistinct = "first", "last", "lag", "since", "distinct"
	MeasureRecent                                                        = "recent"
)

// Measure is an aggregate function (Kind) with its argument (Of): a column, an expression, or "*" for all rows. Known
// is true if nulls are skipped, as with IGNORE NULLS.
type Measure struct {
	Kind, Of string
	Known    bool
}

// Measures returns the aggregate functions that are set in m. A valid windowed aggregate has exactly one.
func (m *MemorySpec) Measures() []Measure {
	var all []Measure
	for _, x := range []Measure{
		{MeasureCount, m.Count, true}, {MeasureSum, m.Sum, true}, {MeasureMean, m.Mean, true}, {MeasureMin, m.Min, true}, {MeasureMax, m.Max, true}, {MeasureFirst, m.First, false}, {MeasureLast, m.Last, false},
		{MeasureLag, m.Lag, false}, {MeasureSince, m.Since, true}, {MeasureDistinct, m.Distinct, true}, {MeasureRecent, m.Recent, true},
	} {
		if x.Of == "" {
			continue
		}
		if of, known := strings.CutSuffix(x.Of, " IGNORE NULLS"); known && !x.Known {
			x.Of, x.Known = of, true
		}
		all = append(all, x)
	}
	return all
}

// FeatureSpec is one model input. Without any transform a number column is standardized and a
// text column is hashed.
type FeatureSpec struct {
	// Name is the feature's name. The default is the column's name or, for a cross, the names of the crossed features
	// joined by _x_.
	Name   string `json:"name,omitempty" yaml:"name"`
	Column string `json:"column,omitempty" yaml:"column"`

	// Length is the number of elements of a vector: a list of numbers, each of which is transformed by itself. For a list of floats, submit
	// sets it from the topic's rows.
	Length int `json:"length,omitempty" yaml:"length"`

	// The following fields are transforms of numbers, applied in this order.
	//
	// Impute is the value that replaces a null. The default is 0, which is the mean if the feature is standardized.
	Impute *float64 `json:"impute,omitempty" yaml:"impute"`
	// Subtract is subtracted from the number first. Model inputs have 32 bits, so large numbers that are close together
	// would otherwise become equal.
	Subtract float64   `json:"subtract,omitempty" yaml:"subtract"`
	Clip     []float64 `json:"clip,omitempty" yaml:"clip"`   // bounds of the value, as [low, high]
	Log1p    bool      `json:"log1p,omitempty" yaml:"log1p"` // replaces x with sign(x)·log(1+|x|)
	// Steps holds a centre, a scale and a spread, which turn the number into one of 128 steps for a job with Anomalies.
	// Submit sets it from the topic's first rows.
	Steps []float64 `json:"steps,omitempty" yaml:"steps"`
	// Standardize is the default transform of a number, unless Bucketize or Raw is set.
	Standardize *Standardize `json:"standardize,omitempty" yaml:"standardize"`
	Raw         bool         `json:"raw,omitempty" yaml:"raw"` // use the number unscaled; the same as standardize: false
	Bucketize   *Bucketize   `json:"bucketize,omitempty" yaml:"bucketize"`

	// Transforms of categorical values.
	Hash       *HashSpec   `json:"hash,omitempty" yaml:"hash"`
	Vocabulary *Vocabulary `json:"vocabulary,omitempty" yaml:"vocabulary"`
	MultiHot   *MultiHot   `json:"multi_hot,omitempty" yaml:"multi_hot"`
	// IDs names the id space of the feature's values; the default is the feature's name. Features with the same id
	// space share their embeddings.
	IDs string `json:"ids,omitempty" yaml:"ids"`
	// Part turns a time into a category: PartHour, PartWeekday, PartWeek or PartMonth. The column may hold timestamps,
	// dates, Unix times or text.
	Part string `json:"part,omitempty" yaml:"part"`
	// Zone is the time zone in which Part is computed; "" means TimeSpec.Zone.
	Zone string `json:"zone,omitempty" yaml:"zone"`

	// Cross names two or more other categorical features. This feature is the Cartesian product of their values.
	Cross []string `json:"cross,omitempty" yaml:"cross"`
}

// Parts of a time.
const (
	PartHour    = "hour"
	PartWeekday = "weekday"
	PartWeek    = "week" // week of the year; the first seven days are week 0
	PartMonth   = "month"
	// PartHalfHour is the half hour of the day, for a job with Anomalies. Such a job treats neighbouring half hours as alike.
	PartHalfHour = "half_hour"
)

// Standardize subtracts the running mean and divides by the running standard deviation, both of roughly the last 10,000
// rows. The result is clipped at five standard deviations. A constant column gives 0.
type Standardize struct{}

// Bucketize turns a number into the index of its bucket. Exactly one field is set. Edges
// e₀ < … < eₙ₋₁ make n+1 buckets: bucket k holds eₖ₋₁ ≤ x < eₖ. A null has a bucket of its own.
type Bucketize struct {
	Edges []float64 `json:"edges,omitempty" yaml:"edges"`
	// geometrically spaced edges, as [first, last, number of edges]; first > 0
	Geometric []float64 `json:"geometric,omitempty" yaml:"geometric"`
	Uniform   []float64 `json:"uniform,omitempty" yaml:"uniform"` // evenly spaced edges, as [first, last, number of edges]
	// number of buckets whose edges are learned from the data and then frozen
	Quantiles int `json:"quantiles,omitempty" yaml:"quantiles"`
	// LearnRows is how many rows quantile edges are learned from (default 1000). Until they
	// are frozen every value falls into one "not yet known" bucket.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
}

// HashSpec hashes a value to a 64-bit id, seeded by the feature's name.
type HashSpec struct {
	Buckets uint64 `json:"buckets,omitempty" yaml:"buckets"` // number of distinct ids; 0 means all 64 bits are used
}

// Vocabulary maps each known value to its own id, and all other values to one shared id.
type Vocabulary struct {
	Values []string `json:"values,omitempty" yaml:"values"`
	// LearnRows, if positive, is the number of initial rows from which the values are learned before they are frozen.
	// MaxSize is the number of most frequent values that are kept; default 10000.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
	MaxSize   int `json:"max_size,omitempty" yaml:"max_size"`
}

// MultiHot treats a value as a list: an Arrow list column, or text split at Separator, or into Words.
type MultiHot struct {
	Separator string `json:"separator,omitempty" yaml:"separator"` // text between two entries; default a space
	Max       int    `json:"max,omitempty" yaml:"max"`             // maximum number of entries used per row; default 64
	Words     bool   `json:"words,omitempty" yaml:"words"`         // split the text into lower-case runs of letters and digits
	// Attend names the feature that holds the candidate item. If it is set, the list's entries are weighted by their
	// relevance to that item, instead of being summed.
	Attend string `json:"attend,omitempty" yaml:"attend"`
}

// Architecture kinds.
const (
	Linear   = "linear"
	Logistic = "logistic"
	Softmax  = "softmax"
	FM       = "fm"
	MLP      = "mlp"
	WideDeep = "wide_deep"
	DeepFM   = "deepfm"
	DLRM     = "dlrm"
	DCN      = "dcn"
	Graph    = "graph"
	// Auto is the architecture without hyperparameters. It needs only the columns.
	Auto = "auto"
)

// Precisions.
const (
	Float32  = "float32"
	BFloat16 = "bfloat16"
	// TF32 multiplies with 11 significant bits on GPUs of compute capability 8.0 or later. Other devices compute in
	// float32.
	TF32 = "tf32"
)

// Devices (Spec.Device).
const (
	DeviceAuto = "auto"
	DeviceCPU  = "cpu"
	DeviceCUDA = "cuda"
)

// Distributions of initial weights.
const (
	Normal  = "normal"
	Uniform = "uniform"
)

// Architecture describes the model that computes a prediction from the features. Kind auto needs no other field and no
// optimizer. It learns in one pass from the raw columns, scales and buckets them itself, and handles missing numbers
// explicitly.
type Architecture struct {
	Kind   string `json:"kind" yaml:"kind"`
	Dim    int    `json:"dim,omitempty" yaml:"dim"`       // size of factor and embedding vectors; default 8
	Hidden []int  `json:"hidden,omitempty" yaml:"hidden"` // sizes of the hidden layers; default [64, 32]
	// Bottom lists the layer sizes of DLRM's network over the numeric features; default [64]. A last layer of Dim units
	// follows them.
	Bottom []int `json:"bottom,omitempty" yaml:"bottom"`
	// File is the path of the graph file at the time the job was submitted, for kind graph. Graph is the SHA-256 under
	// which the object store holds the file. Set at submit.
	File  string `json:"file,omitempty" yaml:"file"`
	Graph string `json:"graph,omitempty" yaml:"-"`
	// CrossLayers is the number of DCN's cross layers; default 3. Rank is the rank of their weights; 0 means full rank.
	CrossLayers int `json:"cross_layers,omitempty" yaml:"cross_layers"`
	Rank        int `json:"rank,omitempty" yaml:"rank"`
	// LayerNorm applies layer normalisation to the inputs of the hidden units.
	LayerNorm bool `json:"layer_norm,omitempty" yaml:"layer_norm"`
	// Dropout is the share of hidden units that are dropped for each training example; default 0.
	Dropout float64 `json:"dropout,omitempty" yaml:"dropout"`
	// Precision is the number format of the operands in the matrix products of hidden and cross layers: float32
	// (default) or bfloat16, which is faster on processors that support it. Sums, weights and all other values are
	// float32. In training, the first layer also stays float32 if ids repeat.
	Precision string `json:"precision,omitempty" yaml:"precision"`
	// Loss is logistic, squared, huber or softmax; the default depends on the label's type. A graph is trained with its
	// own loss, and Loss is then used only to compare predictions.
	Loss       string  `json:"loss,omitempty" yaml:"loss"`
	HuberDelta float64 `json:"huber_delta,omitempty" yaml:"huber_delta"` // threshold of the Huber loss; default 1
	// Init is the distribution of initial factors and embeddings: normal (default), or uniform, which is drawn faster.
	// Both have mean 0.
	Init string `json:"init,omitempty" yaml:"init"`
	// InitScale is the standard deviation of initial factors and embeddings; default 0.01.
	InitScale float64 `json:"init_scale,omitempty" yaml:"init_scale"`
}

// OptimizerSpec describes how gradients update the parameters.
type OptimizerSpec struct {
	Sparse OptimizerChoice `json:"sparse,omitzero" yaml:"sparse"`
	Dense  OptimizerChoice `json:"dense,omitzero" yaml:"dense"`
	// Tables overrides Sparse for individual tables, by table name.
	Tables map[string]OptimizerChoice `json:"tables,omitempty" yaml:"tables"`
	// ClipNorm limits the Euclidean norm of a batch's gradient, taken over all parameters that the batch touches. 0
	// disables clipping.
	ClipNorm float64 `json:"clip_norm,omitempty" yaml:"clip_norm"`
	// Average keeps exponential moving averages of all weights. The averages are served instead of the weights.
	Average *AverageSpec `json:"average,omitempty" yaml:"average"`
}

// AverageSpec configures weight averaging. After each example, avg ← decay·avg + (1−decay)·w.
type AverageSpec struct {
	Decay float64 `json:"decay" yaml:"decay"` // decay per example, in (0, 1)
	// Dense restricts averaging to the dense weights; the weights of ids are served unaveraged. The average then covers
	// the last quarter of the job's examples, or the span that Decay implies if that is shorter.
	Dense bool `json:"dense,omitempty" yaml:"dense"`
}

// DecayAt returns the decay to apply at an example, given the number of examples before it.
func (a *AverageSpec) DecayAt(before int64) float64 {
	if a.Dense {
		return min(a.Decay, float64(before)/float64(before+4))
	}
	return a.Decay
}

// Optimizer kinds.
const (
	SGD      = "sgd"
	Momentum = "momentum"
	Adagrad  = "adagrad"
	RMSProp  = "rmsprop"
	Adam     = "adam"
	FTRL     = "ftrl"
)

// OptimizerChoice is an optimizer with its hyperparameters. Package ps/optim defines their meaning and defaults. A zero
// field means the optimizer's default.
type OptimizerChoice struct {
	Kind     string  `json:"kind,omitempty" yaml:"-"`
	LR       float64 `json:"lr,omitempty" yaml:"lr"`             // learning rate (FTRL calls it alpha)
	Alpha    float64 `json:"alpha,omitempty" yaml:"alpha"`       // FTRL's learning rate
	Beta     float64 `json:"beta,omitempty" yaml:"beta"`         // FTRL's smoothing term; default 1
	L1       float64 `json:"l1,omitempty" yaml:"l1"`             // FTRL's L1 penalty
	L2       float64 `json:"l2,omitempty" yaml:"l2"`             // FTRL's L2 penalty; weight decay for the other optimizers
	Momentum float64 `json:"momentum,omitempty" yaml:"momentum"` // decay of the momentum optimizer's velocity; default 0.9
	Rho      float64 `json:"rho,omitempty" yaml:"rho"`           // RMSProp's decay of squared gradients; default 0.9
	Beta1    float64 `json:"beta1,omitempty" yaml:"beta1"`       // Adam's decay of the first moment; default 0.9
	Beta2    float64 `json:"beta2,omitempty" yaml:"beta2"`       // Adam's decay of the second moment; default 0.999
	// guard against division by zero; default 1e-10 for Adagrad, 1e-8 for RMSProp and Adam
	Epsilon float64 `json:"epsilon,omitempty" yaml:"epsilon"`
	Initial float64 `json:"initial,omitempty" yaml:"initial"` // adagrad's initial accumulator; default 0.1
	// Memory is the number of recent updates that count in a row's Adagrad accumulator. Older updates decay, so the
	// learning rate levels off. With 0 all updates count, and the learning rate keeps falling.
	Memory   float64   `json:"memory,omitempty" yaml:"memory"`
	Schedule *Schedule `json:"schedule,omitempty" yaml:"schedule"`
}

// Schedule scales the learning rate by the number of examples the job has trained, never by
// the clock.
type Schedule struct {
	Kind   string `json:"kind" yaml:"kind"`     // shape of the schedule: constant, warmup, inverse_sqrt, exponential or cosine
	Warmup int64  `json:"warmup" yaml:"warmup"` // length of the linear warm-up, in examples
	// Over is a number of examples: the decay period for the kinds exponential and cosine, and the scale for
	// inverse_sqrt.
	Over int64 `json:"over" yaml:"over"`
	// Factor is the decay per period for the kind exponential. For cosine it is the final fraction of the learning
	// rate.
	Factor float64 `json:"factor" yaml:"factor"`
}

// Interval is the distance between snapshots, in rows or in time (the other field is zero), and the number of snapshots
// to keep.
type Interval struct {
	Rows int64         `json:"rows,omitempty"`
	Time time.Duration `json:"time,omitempty"`
	// Keep is the number of newest snapshots that can be restored; default DefaultKeep. Older snapshots are deleted,
	// except those of savepoints and of versions that serve or are under test.
	Keep int `json:"keep,omitempty"`
}

// KeepVersions is the minimum number of a model's newest versions whose files are kept, so that a prediction can still
// be checked against the version that made it. It is independent of DefaultKeep.
const KeepVersions = 100

// DefaultSnapshotTime is the interval between snapshots unless the spec says otherwise.
const DefaultSnapshotTime = 10 * time.Second

// DefaultKeep is how many snapshots a job keeps unless its spec says otherwise.
const DefaultKeep = 10

// Reductions of a batch's losses.
const (
	ReduceMean = "mean"
	ReduceSum  = "sum"
)

// TrainSpec configures how a job is trained.
type TrainSpec struct {
	// Batch is the maximum number of rows in a batch; default 512. A worker pushes one gradient per batch.
	Batch int `json:"batch,omitempty" yaml:"batch"`
	// Order selects how the rows of several partitions are ordered for training: OrderTime (default) or OrderOff. The
	// fields Order, Lanes and Round require Spec.Rules of RulesLanes or later.
	Order string `json:"order,omitempty" yaml:"order"`
	// Lanes is the maximum number of batches that are trained in parallel in one round, and thus the maximum number of
	// workers that train the job. Submit sets the default: the number of the topic's partitions, at most 8, or 1 for a
	// job that needs a single lane. In a job's record, 0 means that each partition is trained by itself.
	Lanes int `json:"lanes,omitempty" yaml:"lanes"`
	// Round is the maximum number of rows in a training round; 0 means Batch times Lanes. If Lanes is not 0, the fields
	// FirstBatch, Growth and Rest set the size of rounds instead of batches, and count the rows of the whole job.
	Round int `json:"round,omitempty" yaml:"round"`
	// OrderBy is the time column by which the topic's partitions are merged into one log, if Lanes is not 0. If OrderBy
	// is empty, the rows' append times are used. Set at submit.
	OrderBy string `json:"order_by,omitempty" yaml:"-"`
	// Backlog holds the topic's end offsets at the time the job was submitted, if Lanes is not 0. The rows before these
	// offsets are trained before all others.
	Backlog Cut `json:"backlog,omitempty" yaml:"-"`
	// FirstBatch is the size of the first batches; default 1, or Batch for a graph file. The size doubles until it
	// reaches Batch: it becomes n once the partition has trained BatchGrowth·n rows. In a job's record, 0 means that
	// all batches have Batch rows.
	FirstBatch int `json:"first_batch,omitempty" yaml:"first_batch"`
	// Begun is set in a job that continues from another job's position in the stream. It holds the offset of each
	// partition's first row, so that batch sizes continue to grow from there. Rows before these offsets feed windowed
	// aggregates (Spec.Columns) but are not trained on.
	Begun Cut `json:"begun,omitempty" yaml:"-"`
	// Growth, if set, replaces doubling: the batch size grows by one row each time the partition has trained this many
	// more rows.
	Growth int `json:"growth,omitempty" yaml:"-"`
	// Rest, if set, is the batch size at which batches stop growing one row at a time (Growth). From there the size
	// doubles until it reaches Batch: it becomes n once the partition has trained RestGrowth·n rows. Larger batches
	// take less time per row, and a model that has seen enough rows learns equally well from them.
	Rest   int           `json:"rest,omitempty" yaml:"-"`
	Linger time.Duration `json:"linger,omitempty" yaml:"linger"` // how long a short batch waits for more rows at the log's end; default 200ms
	// Reduction selects whether the gradient is that of the mean of a batch's losses (default) or of their sum. With
	// the sum, a row's influence does not depend on the batch size. This suits adaptive optimizers of sparse tables,
	// where most ids occur in only one row of a batch.
	Reduction string `json:"reduction,omitempty" yaml:"reduction"`
	// Staleness is the number of batches that a partition may be ahead of the slowest partition. The default, 0, trains
	// in synchronous rounds, and -1 trains asynchronously.
	Staleness int `json:"staleness,omitempty" yaml:"staleness"`
	// HotRows is the number of frequently used parameter rows that a partition's worker may reuse without pulling them
	// again, within the staleness bound. 0 disables this cache.
	HotRows int `json:"hot_rows,omitempty" yaml:"hot_rows"`
	// HotBatches is the number of batches for which a cached row may be reused after the batch that pulled it. 0 means
	// the value of Staleness. It is required at staleness -1, which gives no bound.
	HotBatches int `json:"hot_batches,omitempty" yaml:"hot_batches"`
	// Snapshot is the time or the number of rows between snapshots; default 10s. A snapshot is taken earlier if
	// otherwise no rows of the initial backlog would be left to evaluate a version on (Assignment.Proof).
	Snapshot Interval `json:"snapshot,omitzero" yaml:"-"`
	MaxRows  int64    `json:"max_rows,omitempty" yaml:"max_rows"` // maximum number of rows in each sparse table; 0 means no limit
	// MaxBadRows is the number or share of bad rows at which the job pauses. A share refers to all rows in a bounded
	// job, and otherwise to roughly the last 10,000. The default is 1%, but at least 10 rows.
	MaxBadRows BadBudget `json:"max_bad_rows,omitzero" yaml:"max_bad_rows"`
	// maximum number of workers; 0 means all, or one for architecture Auto
	Parallelism int `json:"parallelism,omitempty" yaml:"parallelism"`
	// maximum number of parameter servers; 0 means all, or one for architecture Auto
	PS       int  `json:"ps,omitempty" yaml:"ps"`
	UntilEnd bool `json:"until_end,omitempty" yaml:"until_end"` // stop at the end offsets found at submit
	// End holds the offsets at which a bounded job stops; set at submit.
	End Cut `json:"end,omitempty" yaml:"-"`
}

// Values of TrainSpec.Order.
const (
	// OrderTime trains on the topic as one log in time order.
	OrderTime = "time"
	// OrderOff takes a batch of every partition for each round. No process then has to read the whole topic.
	OrderOff = "off"
)

// BatchGrowth controls the doubling of batches: a partition uses batches of n rows once it has trained BatchGrowth·n
// rows (TrainSpec.FirstBatch).
const BatchGrowth = 512

// RestGrowth replaces BatchGrowth for batch sizes above TrainSpec.Rest: a partition uses batches of n rows once it has
// trained RestGrowth·n rows.
const RestGrowth = 1024

// BatchesAt returns the batch size that applies after a partition has trained the given number of rows, and the number
// of batches until the size grows. The result depends only on t and rows, so a job forms the same batches after a
// crash.
func (t *TrainSpec) BatchesAt(rows int64) (size, count int64) {
	const endless = 1 << 40
	most := int64(t.Batch)
	if rows < 0 { // rows before TrainSpec.Begun are not trained on, and no batch crosses that offset
		return min(most, -rows), max(1, -rows/most)
	}
	if t.FirstBatch == 0 {
		return most, endless
	}
	size, each := min(int64(t.FirstBatch), most), int64(BatchGrowth)
	if g := int64(t.Growth); g > 0 {
		rest := most
		if t.Rest > 0 {
			rest = min(int64(t.Rest), most)
		}
		if size += rows / g; size < rest {
			return size, (g - rows%g + size - 1) / size
		}
		size, each = rest, RestGrowth
	}
	for size < most {
		next := min(2*size, most)
		if left := each*next - rows; left > 0 {
			return size, (left + size - 1) / size
		}
		size = next
	}
	return size, endless
}

// Values of GateSpec.Mode and GateSpec.Prove.
const (
	GateOn  = "on"
	GateOff = "off" // the gate publishes every candidate and records it as unproven; for tests, and for jobs without a label

	// ProveLine serves the newest version as long as its predecessors beat the constant baseline, each on the rows that
	// it predicted. It is the default for new jobs.
	ProveLine = "line"
	// ProveNotWorse publishes a version once it is proven better than the baseline, and not worse than the champion by
	// more than the margin.
	ProveNotWorse = "not_worse"
	ProveHarm     = "harm" // ProveHarm publishes a version after MinExamples rows, unless it is proven worse.
)

// GateSpec configures the tests that a candidate must pass (judge/gate).
type GateSpec struct {
	Mode   string  `json:"mode,omitempty" yaml:"mode"`
	Prove  string  `json:"prove,omitempty" yaml:"prove"`
	Margin float64 `json:"margin,omitempty" yaml:"margin"` // tolerated increase in loss, as a share of the champion's loss; default 0.01
	Alpha  float64 `json:"alpha,omitempty" yaml:"alpha"`   // error probability per decision; default 0.01, which requires a loss advantage of 3.4 standard errors
	// Clip has no effect, because losses are not clipped. It is accepted because older jobs set it.
	Clip float64 `json:"clip,omitempty" yaml:"clip"`
	// MinExamples is the minimum number of unseen rows for a proof; default 1000. While no proven version serves, a
	// version may serve provisionally after 256 rows, unless MinExamples is above its default.
	MinExamples int64 `json:"min_examples,omitempty" yaml:"min_examples"`
	// MaxExamples is the number of unseen rows after which an undecided candidate is rejected. The default is 20 times
	// MinExamples, or more if that is needed to see 500 rows with a minority label.
	MaxExamples int64 `json:"max_examples,omitempty" yaml:"max_examples"`
	// Every is the minimum time between candidates. With 0, every snapshot becomes a candidate. A job's last snapshot
	// always does.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
	// History selects how the gate treats old events that are appended to a live topic: HistoryHold (default) or
	// HistoryServe. It requires Spec.Rules of RulesLanes or later.
	History string `json:"history,omitempty" yaml:"history"`
}

// Values of GateSpec.History, which selects how the gate treats old events that are appended to a live topic.
const (
	HistoryHold  = "hold"  // old events do not count as evidence, and a version that was trained on them must prove itself on current rows
	HistoryServe = "serve" // old events count like any other rows
)

// Lined reports whether the gate evaluates the job's sequence of versions as a whole, instead of each version
// separately.
func (g *GateSpec) Lined() bool { return g.Mode != GateOff && g.Prove == ProveLine }

// ServeSpec configures how a model is served.
type ServeSpec struct {
	MaxBatch int `json:"max_batch,omitempty" yaml:"max_batch"` // maximum number of rows per request; default 1024
	Keep     int `json:"keep,omitempty" yaml:"keep"`           // older versions kept loaded for explicit requests; default 2
	// Every is the minimum time between two live updates on a replica. With 0, updates are applied as often as a
	// twentieth of the CPU time allows.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
}

// Job states. Submitted → validating → running ⇄ paused → finished, failed or cancelled.
const (
	JobSubmitted  = "submitted"
	JobValidating = "validating"
	JobRunning    = "running"
	JobPaused     = "paused"
	JobFinished   = "finished"
	JobFailed     = "failed"
	JobCancelled  = "cancelled"
)

// JobOver reports whether a job in this state has ended. Only a failed job can run again, when it is resumed.
func JobOver(state string) bool {
	return state == JobFinished || state == JobFailed || state == JobCancelled
}
