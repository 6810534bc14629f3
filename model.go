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

// Spec is a job: a model, the stream it learns from and how. internal/spec reads it from
// YAML, fills in defaults and checks it; the zero value of a field means its default. A model, a topic and
// the label's column are a whole job: features, architecture and the label's type are then chosen from the data.
type Spec struct {
	Model  string `json:"model" yaml:"model"`
	Engine string `json:"engine,omitempty" yaml:"engine"` // native (default) or tensorflow
	// Device says what gradients may be computed on: cpu (default), cuda, cuda:N for one GPU of each worker's machine, or auto: GPUs where
	// there are some, unless CPUReason is set.
	Device string     `json:"device,omitempty" yaml:"device"`
	Stream StreamSpec `json:"stream" yaml:"stream"`
	Label  LabelSpec  `json:"label" yaml:"label"`
	Time   TimeSpec   `json:"time,omitzero" yaml:"time"`
	Weight string     `json:"weight,omitempty" yaml:"weight"` // column of example weights, ≥ 0
	// Columns are made of the row itself or of the rows before it, beside those of the topic; features read them like any other.
	Columns []MemorySpec `json:"columns,omitempty" yaml:"columns"`
	// Files are those that columns compute with, by their names: SCORE('model.txt'). Each has the SHA-256 by which the object store has it,
	// set at submit.
	Files map[string]string `json:"files,omitempty" yaml:"-"`
	// Import is set in a version that was made of another library's file. Imports of earlier releases lack it.
	Import *ImportSpec `json:"import,omitempty" yaml:"-"`
	// Dedup makes the job skip events that were sent more than once.
	Dedup DedupSpec `json:"dedup,omitzero" yaml:"dedup"`
	// Where is a condition: rows for which it is not true are passed over. A prediction is given for any row.
	Where        string        `json:"where,omitempty" yaml:"where"`
	Features     []FeatureSpec `json:"features" yaml:"features"`
	Architecture Architecture  `json:"architecture" yaml:"architecture"`
	Optimizer    OptimizerSpec `json:"optimizer" yaml:"optimizer"`
	// Tables says which rows sparse tables have, by the name of the table.
	Tables map[string]TableChoice `json:"tables,omitempty" yaml:"tables"`
	Train  TrainSpec              `json:"train" yaml:"train"`
	Gate   GateSpec               `json:"gate" yaml:"gate"`
	Serve  ServeSpec              `json:"serve,omitzero" yaml:"serve"`
	Seed   uint64                 `json:"seed,omitempty" yaml:"seed"`
	// Shards is V, fixed when the job is created; 64 by default.
	Shards int `json:"shards,omitempty" yaml:"shards"`
	// Ignore lists columns that a job without features leaves out.
	Ignore []string `json:"ignore,omitempty" yaml:"ignore"`
	// Choice says how the features came about where the file names none; set at submit.
	Choice *Choice `json:"choice,omitempty" yaml:"-"`
	// CPUReason is set if device: auto keeps the job on CPUs because its model is small. Set at submit, since RulesLanes.
	CPUReason string `json:"cpu_reason,omitempty" yaml:"-"`
	// Rules says how a model learns where no other key does: RulesNow where a file leaves it out. The record of a job keeps
	// its number, and with it its meaning.
	Rules int `json:"rules,omitempty" yaml:"rules"`
}

// Rules of learning (Spec.Rules).
const (
	// RulesBare: scores begin at 0, a regression learns the label's own numbers, and weights scale gradients alone.
	RulesBare = 0
	// RulesStart: scores begin at what the labels so far say, numbers and regression labels are learned in units of
	// their own deviation and bounded, a row's weight counts wherever rows count, and an empty text is no value.
	RulesStart = 1
	// RulesTrees: architecture auto also grows trees from its last rows, and a feature's text is the same whether an accent is in its letter or behind it.
	RulesTrees = 2
	// RulesLanes: a job reads its topic as one log in time order, lanes share the rows of each round, and the parameter servers take one
	// optimizer step per round, on the summed gradient.
	RulesLanes = 3

	RulesNow = RulesLanes
)

// Remembers reports whether a column of s is made of other rows than its own.
func (s *Spec) Remembers() bool {
	for i := range s.Columns {
		if s.Columns[i].Expr == "" {
			return true
		}
	}
	return false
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
	return s.Stream.Topic == o.Stream.Topic && s.Stream.Kafka.sameRows(o.Stream.Kafka) && reflect.DeepEqual(s.Label, label) &&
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

// StreamSpec says what a job reads and from where.
type StreamSpec struct {
	Topic string `json:"topic" yaml:"topic"`
	// From is earliest (default), latest, or the RFC 3339 time at which rows were appended; Offsets, one per partition,
	// wins over it.
	From    string  `json:"from,omitempty" yaml:"from"`
	Offsets []int64 `json:"offsets,omitempty" yaml:"offsets"`
	// Follow is the topic whose rows replicas remember, where those of Topic come later, such as once their labels are settled.
	Follow string `json:"follow,omitempty" yaml:"follow"`
	// Kafka says that the topic lives there, and not in the cluster's own stream.
	Kafka *KafkaSpec `json:"kafka,omitempty" yaml:"kafka"`
	// FromEventTime is an RFC 3339 time. Rows with an earlier event time are not trained on.
	FromEventTime string `json:"from_event_time,omitempty" yaml:"from_event_time"`
	// Events is the input topic of the label join that fills Topic. The judge monitors it for drift. Set at submit.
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
	Column string        `json:"column,omitempty" yaml:"column"` // holds the id; "" keeps repeats
	Within time.Duration `json:"within,omitempty" yaml:"within"` // default 1h
}

// Label types.
const (
	Binary     = "binary"
	Regression = "regression"
	Multiclass = "multiclass"
)

// LabelSpec turns a column into what the model predicts.
type LabelSpec struct {
	Column string `json:"column" yaml:"column"`
	Type   string `json:"type,omitempty" yaml:"type"` // binary (default), regression, multiclass
	// Binary: values written as text, compared with the column's value (numbers by value).
	// With both lists any other value is a bad row; with one list everything else is the
	// other class. AtLeast makes numbers ≥ it positive.
	Positive []string `json:"positive,omitempty" yaml:"positive"`
	Negative []string `json:"negative,omitempty" yaml:"negative"`
	AtLeast  *float64 `json:"at_least,omitempty" yaml:"at_least"`
	// Multiclass: the classes in output order.
	Classes []string `json:"classes,omitempty" yaml:"classes"`
	// MaxClasses lets new values of the label be appended to Classes while the job runs, until there are so many. With 0 they are bad rows.
	MaxClasses int `json:"max_classes,omitempty" yaml:"max_classes"`
	// Missing says what becomes of rows without a label: they are bad rows (default), or MissingSkip: passed over and counted,
	// neither put aside nor held against the job. So are then those whose label is a word such as NA or ?.
	Missing string `json:"missing,omitempty" yaml:"missing"`
	// Regression: Offset is subtracted from each label before it is narrowed to 32 bits, for labels that lie far from 0 and close
	// together. The model computes differences from it; answers have it added again, in 64 bits.
	Offset float64 `json:"offset,omitempty" yaml:"offset"`
	// Delay is how late labels arrive. Training and the gate take it into account.
	Delay Delay `json:"delay,omitzero" yaml:"delay"`
}

// MissingSkip passes over rows without a label.
const MissingSkip = "skip"

// TimeSpec names the event-time column; without one an example's time is its arrival.
type TimeSpec struct {
	Column        string        `json:"column,omitempty" yaml:"column"`
	MaxOutOfOrder time.Duration `json:"max_out_of_order,omitempty" yaml:"max_out_of_order"`
	// Zone is where times were written that name none, such as Europe/Berlin; "" is UTC.
	Zone string `json:"zone,omitempty" yaml:"zone"`
}

// MemorySpec is a column that a job makes. One of Expr, Count, Sum and so on is given. All but Expr remember: they are over the
// rows of one key within a time, up to the row itself and with it, but for Lag, Since and Recent. A window over the label
// holds only earlier labels that are at least LabelSpec.Delay old.
type MemorySpec struct {
	Name string `json:"name" yaml:"name"`
	// Expr is computed of the row's own columns, such as ln(1 + amount); internal/expr has the language. A column of the topic
	// that has the same name gives way to it.
	Expr string `json:"expr,omitempty" yaml:"expr"`
	// Score is the file of a model that another library trained; the column is what that says of the row. With Class and Inputs it is written
	// for an Expr, which takes its place when a job file is read.
	Score  string   `json:"-" yaml:"score"`
	Class  string   `json:"-" yaml:"class"`               // whose log-odds the score is, of a model with several
	Inputs []string `json:"-" yaml:"inputs"`              // the columns that it reads, in order, where the file does not name them
	Count  string   `json:"count,omitempty" yaml:"count"` // "*": rows; else a column whose values are counted, or an expression
	Sum    string   `json:"sum,omitempty" yaml:"sum"`     // a column, or an expression such as amount * rate
	Mean   string   `json:"mean,omitempty" yaml:"mean"`
	Min    string   `json:"min,omitempty" yaml:"min"`
	Max    string   `json:"max,omitempty" yaml:"max"`
	First  string   `json:"first,omitempty" yaml:"first"`
	Last   string   `json:"last,omitempty" yaml:"last"`
	Lag    string   `json:"lag,omitempty" yaml:"lag"` // of the key's row before
	// Since is how many seconds have passed since the key's last row, "*", or the last one with a value.
	Since    string   `json:"since,omitempty" yaml:"since"`
	Distinct string   `json:"distinct,omitempty" yaml:"distinct"` // about how many different values
	By       []string `json:"by,omitempty" yaml:"by"`             // columns whose values are the key; none: all rows
	// Within is how far it looks back, in event time; it sees up to a tile more.
	Within time.Duration `json:"within" yaml:"within"`
	// Tile is what time is counted in; by default the largest usual one that is at most a twelfth of Within.
	Tile time.Duration `json:"tile,omitempty" yaml:"tile"`
	// Rows replaces Within in a window over the label: the window holds the labels of so many rows. It needs no event time, and has no key.
	Rows int `json:"rows,omitempty" yaml:"rows"`
	// Recent makes a history: the list of the key's last N values before the row, newest first and without nulls. It names a column or an
	// expression, which may read the label. Its window is exactly Within.
	Recent string `json:"recent,omitempty" yaml:"recent"`
	N      int    `json:"n,omitempty" yaml:"n"`
	// MaxBytes is the length of the longest text that Recent, Lag, First or Last keeps; 0 means 64. A longer text counts as null.
	MaxBytes int `json:"max_bytes,omitempty" yaml:"max_bytes"`
}

// What a column remembers, by its key in a job file.
const (
	MeasureCount, MeasureSum, MeasureMean, MeasureMin, MeasureMax        = "count", "sum", "mean", "min", "max"
	MeasureFirst, MeasureLast, MeasureLag, MeasureSince, MeasureDistinct = "first", "last", "lag", "since", "distinct"
	MeasureRecent                                                        = "recent"
)

// Measure is one of them, of a column, an expression or all rows, "*". Known: nulls are passed over, as the words IGNORE NULLS behind it say.
type Measure struct {
	Kind, Of string
	Known    bool
}

// Measures returns those that m names. A column that remembers has one.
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
	Name   string `json:"name,omitempty" yaml:"name"` // default: the column, or the crossed names joined by _x_
	Column string `json:"column,omitempty" yaml:"column"`

	// Length is the number of elements of a vector: a list of numbers, each of which is transformed by itself. For a list of floats, submit
	// sets it from the topic's rows.
	Length int `json:"length,omitempty" yaml:"length"`

	// Numeric, applied in this order.
	Impute *float64 `json:"impute,omitempty" yaml:"impute"` // value of a null; default 0 (the mean, if standardized)
	// Subtract is taken from the number: inputs are 32-bit numbers, in which those far from 0 lose what tells them apart.
	Subtract    float64      `json:"subtract,omitempty" yaml:"subtract"`
	Clip        []float64    `json:"clip,omitempty" yaml:"clip"`               // [low, high]
	Log1p       bool         `json:"log1p,omitempty" yaml:"log1p"`             // sign(x)·log(1+|x|)
	Standardize *Standardize `json:"standardize,omitempty" yaml:"standardize"` // numbers without bucketize are, unless Raw
	Raw         bool         `json:"raw,omitempty" yaml:"raw"`                 // the number goes in as it is; the same as standardize: false
	Bucketize   *Bucketize   `json:"bucketize,omitempty" yaml:"bucketize"`

	// Categorical.
	Hash       *HashSpec   `json:"hash,omitempty" yaml:"hash"`
	Vocabulary *Vocabulary `json:"vocabulary,omitempty" yaml:"vocabulary"`
	MultiHot   *MultiHot   `json:"multi_hot,omitempty" yaml:"multi_hot"`
	// IDs names the ids of the feature's values; the default is the feature's name. Features with the same ids share their embeddings.
	IDs string `json:"ids,omitempty" yaml:"ids"`
	// Part makes a time a category: PartHour, PartWeekday, PartWeek or PartMonth. Times are timestamps, dates, Unix times or text.
	Part string `json:"part,omitempty" yaml:"part"`
	// Zone is where clocks show that part; "" is TimeSpec.Zone.
	Zone string `json:"zone,omitempty" yaml:"zone"`

	// Cross names n ≥ 2 other features with categorical output; the product of their values.
	Cross []string `json:"cross,omitempty" yaml:"cross"`
}

// Parts of a time.
const (
	PartHour    = "hour"
	PartWeekday = "weekday"
	PartWeek    = "week" // of the year: its first seven days are week 0
	PartMonth   = "month"
)

// Standardize subtracts the running mean and divides by the running standard deviation of
// the last rows, some 10,000; what lies further than five deviations from the mean is taken to lie there. A
// constant column gives 0.
type Standardize struct{}

// Bucketize turns a number into the index of its bucket. Exactly one field is set. Edges
// e₀ < … < eₙ₋₁ make n+1 buckets: bucket k holds eₖ₋₁ ≤ x < eₖ. A null has a bucket of its own.
type Bucketize struct {
	Edges     []float64 `json:"edges,omitempty" yaml:"edges"`
	Geometric []float64 `json:"geometric,omitempty" yaml:"geometric"` // [first, last, number of edges], first > 0
	Uniform   []float64 `json:"uniform,omitempty" yaml:"uniform"`     // [first, last, number of edges]
	Quantiles int       `json:"quantiles,omitempty" yaml:"quantiles"` // number of buckets, edges learned, then frozen
	// LearnRows is how many rows quantile edges are learned from (default 1000). Until they
	// are frozen every value falls into one "not yet known" bucket.
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
}

// HashSpec hashes a value to a 64-bit id, seeded by the feature's name.
type HashSpec struct {
	Buckets uint64 `json:"buckets,omitempty" yaml:"buckets"` // 0: the full 64 bits
}

// Vocabulary maps known values to ids of their own and all others to one.
type Vocabulary struct {
	Values []string `json:"values,omitempty" yaml:"values"`
	// LearnRows > 0 learns the values from the first rows, then freezes them; MaxSize keeps
	// the most frequent (default 10000).
	LearnRows int `json:"learn_rows,omitempty" yaml:"learn_rows"`
	MaxSize   int `json:"max_size,omitempty" yaml:"max_size"`
}

// MultiHot treats a value as a list: an Arrow list column, or text split at Separator, or into Words.
type MultiHot struct {
	Separator string `json:"separator,omitempty" yaml:"separator"` // default: a space
	Max       int    `json:"max,omitempty" yaml:"max"`             // entries used of one row; default 64
	Words     bool   `json:"words,omitempty" yaml:"words"`         // runs of letters and digits, in lower case, whatever stands between them
	// Attend names the feature that holds the candidate. The entries are then weighted by their relevance to it, and not summed.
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
	// Auto needs nothing but columns.
	Auto = "auto"
)

// Precisions.
const (
	Float32  = "float32"
	BFloat16 = "bfloat16"
	// TF32 has factors of 11 significant bits on GPUs of compute capability 8.0 or later; other devices compute in float32.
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

// Architecture says what computes a prediction from the features. Kind auto needs nothing else, nor an optimizer: it learns in one pass
// from columns as they are, scales and buckets them itself, and takes missing numbers for what they are.
type Architecture struct {
	Kind   string `json:"kind" yaml:"kind"`
	Dim    int    `json:"dim,omitempty" yaml:"dim"`       // of factors and embeddings; default 8
	Hidden []int  `json:"hidden,omitempty" yaml:"hidden"` // of the deep part; default [64, 32]
	// Bottom are dlrm's layers over the numbers, before the last one, which has Dim units;
	// default [64].
	Bottom []int `json:"bottom,omitempty" yaml:"bottom"`
	// File of kind graph: where the graph file was when the job was submitted. Graph is the SHA-256
	// by which the object store has it, set at submit.
	File  string `json:"file,omitempty" yaml:"file"`
	Graph string `json:"graph,omitempty" yaml:"-"`
	// CrossLayers of dcn, default 3, with weights of rank Rank; 0 is full rank.
	CrossLayers int `json:"cross_layers,omitempty" yaml:"cross_layers"`
	Rank        int `json:"rank,omitempty" yaml:"rank"`
	// LayerNorm normalises what goes into each hidden unit over its layer.
	LayerNorm bool `json:"layer_norm,omitempty" yaml:"layer_norm"`
	// Dropout is the share of hidden units that each example trains without; default 0.
	Dropout float64 `json:"dropout,omitempty" yaml:"dropout"`
	// Precision of the factors in the products of hidden and cross layers: float32 (default) or
	// bfloat16, which is faster where the processor has instructions for it. Sums, weights and all else
	// are float32, and so is training's first layer where ids repeat.
	Precision string `json:"precision,omitempty" yaml:"precision"`
	// Loss: logistic, squared, huber or softmax; default by label type. A graph is trained by its
	// own; Loss is then what predictions are compared by.
	Loss       string  `json:"loss,omitempty" yaml:"loss"`
	HuberDelta float64 `json:"huber_delta,omitempty" yaml:"huber_delta"` // default 1
	// Init is the distribution of initial factors and embeddings: normal (default), or uniform, which is drawn faster.
	// Both have mean 0.
	Init string `json:"init,omitempty" yaml:"init"`
	// InitScale is their standard deviation; default 0.01.
	InitScale float64 `json:"init_scale,omitempty" yaml:"init_scale"`
}

// OptimizerSpec says how gradients become parameters.
type OptimizerSpec struct {
	Sparse OptimizerChoice `json:"sparse,omitzero" yaml:"sparse"`
	Dense  OptimizerChoice `json:"dense,omitzero" yaml:"dense"`
	// Tables holds a choice of its own for some tables, by name; Sparse is for the others.
	Tables map[string]OptimizerChoice `json:"tables,omitempty" yaml:"tables"`
	// ClipNorm scales a batch's gradient down to this Euclidean norm, over all parameters that
	// the batch touches; 0 does not.
	ClipNorm float64 `json:"clip_norm,omitempty" yaml:"clip_norm"`
	// Average keeps decayed averages of all weights; they are what is served.
	Average *AverageSpec `json:"average,omitempty" yaml:"average"`
}

// AverageSpec: after each example avg ← decay·avg + (1−decay)·w.
type AverageSpec struct {
	Decay float64 `json:"decay" yaml:"decay"` // in (0, 1)
	// Dense: the weights of ids are served as they are, and averages of the others begin with the job: they are of the last
	// quarter of its examples until Decay is of fewer.
	Dense bool `json:"dense,omitempty" yaml:"dense"`
}

// DecayAt returns the decay of averages for an example that so many came before.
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

// OptimizerChoice is an optimizer with its hyper-parameters; ps/optim gives them meaning and
// defaults. Zero means the default of the kind.
type OptimizerChoice struct {
	Kind     string  `json:"kind,omitempty" yaml:"-"`
	LR       float64 `json:"lr,omitempty" yaml:"lr"`             // learning rate (FTRL calls it alpha)
	Alpha    float64 `json:"alpha,omitempty" yaml:"alpha"`       // ftrl
	Beta     float64 `json:"beta,omitempty" yaml:"beta"`         // ftrl; default 1
	L1       float64 `json:"l1,omitempty" yaml:"l1"`             // ftrl
	L2       float64 `json:"l2,omitempty" yaml:"l2"`             // ftrl; weight decay elsewhere
	Momentum float64 `json:"momentum,omitempty" yaml:"momentum"` // momentum; default 0.9
	Rho      float64 `json:"rho,omitempty" yaml:"rho"`           // rmsprop; default 0.9
	Beta1    float64 `json:"beta1,omitempty" yaml:"beta1"`       // adam; default 0.9
	Beta2    float64 `json:"beta2,omitempty" yaml:"beta2"`       // adam; default 0.999
	Epsilon  float64 `json:"epsilon,omitempty" yaml:"epsilon"`   // adagrad 1e-10, rmsprop and adam 1e-8
	Initial  float64 `json:"initial,omitempty" yaml:"initial"`   // adagrad's initial accumulator; default 0.1
	// Memory is how many of its updates a row of adagrad knows: what is older fades, and it goes on learning at a steady
	// rate. 0: all, and it learns ever more slowly.
	Memory   float64   `json:"memory,omitempty" yaml:"memory"`
	Schedule *Schedule `json:"schedule,omitempty" yaml:"schedule"`
}

// Schedule scales the learning rate by the number of examples the job has trained, never by
// the clock.
type Schedule struct {
	Kind   string  `json:"kind" yaml:"kind"`     // constant, warmup, inverse_sqrt, exponential, cosine
	Warmup int64   `json:"warmup" yaml:"warmup"` // examples of linear warm-up
	Over   int64   `json:"over" yaml:"over"`     // examples per decay period (exponential, cosine) or scale (inverse_sqrt)
	Factor float64 `json:"factor" yaml:"factor"` // exponential: factor per period; cosine: final fraction
}

// Interval is a cadence, in rows or in time (the other is zero), and how much of what it makes
// is kept.
type Interval struct {
	Rows int64         `json:"rows,omitempty"`
	Time time.Duration `json:"time,omitempty"`
	// Keep is how many of the newest snapshots can be restored; default DefaultKeep. Older ones go,
	// but those of savepoints, and of versions that serve or are under test.
	Keep int `json:"keep,omitempty"`
}

// KeepVersions is how many of a model's newest versions keep their files at least, so that an
// answer can still be checked against the version that it names; DefaultKeep does not bound it.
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

// TrainSpec says how a job is run.
type TrainSpec struct {
	// Batch is the most rows of a batch, which is one push; default 512.
	Batch int `json:"batch,omitempty" yaml:"batch"`
	// Order is OrderTime (default) or OrderOff. It needs RulesLanes, as do Lanes and Round.
	Order string `json:"order,omitempty" yaml:"order"`
	// Lanes is the number of batches that a round has at most, and so the most workers that train the job. Submit sets the default:
	// the topic's partitions up to 8, or 1. In a job's record 0 means that each partition is trained by itself.
	Lanes int `json:"lanes,omitempty" yaml:"lanes"`
	// Round is the most rows of a round; 0 means Batch times Lanes. In a job with lanes FirstBatch, Growth and Rest apply to rounds,
	// and count the rows of the whole job.
	Round int `json:"round,omitempty" yaml:"round"`
	// OrderBy is the column by whose times a job with lanes merges its partitions; "": by when rows were written. Set at submit.
	OrderBy string `json:"order_by,omitempty" yaml:"-"`
	// Backlog is where the topic of a job with lanes ended when the job was submitted. These rows come before all others.
	Backlog Cut `json:"backlog,omitempty" yaml:"-"`
	// FirstBatch is the rows of the first batches; default 1, of graphs from files Batch. They double until Batch, each time when the partition has
	// trained BatchGrowth times as many rows as the next size has. 0 in a record: all batches have Batch rows.
	FirstBatch int `json:"first_batch,omitempty" yaml:"first_batch"`
	// Begun says where the partitions' first rows were, in a job that goes on in another one's stream: its batches go on too. Rows
	// before them are remembered (Spec.Columns) and not trained.
	Begun Cut `json:"begun,omitempty" yaml:"-"`
	// Growth, where given, has batches grow by one row each time when the partition has trained so many more, instead of doubling.
	Growth int `json:"growth,omitempty" yaml:"-"`
	// Rest, where given, is the size at which that growth rests. Larger batches, up to Batch, cost less time, and a model that
	// has seen enough learns as much from them: they double each time when the partition has trained RestGrowth times as many
	// rows as the next size has.
	Rest   int           `json:"rest,omitempty" yaml:"-"`
	Linger time.Duration `json:"linger,omitempty" yaml:"linger"` // how long a short batch waits for more rows at the log's end; default 200ms
	// Reduction says what gradients are of: the mean of a batch's losses (default), or their sum,
	// with which a row counts as much in a large batch as in one of its own. That suits adaptive
	// optimizers of sparse tables, where most ids occur in one row of a batch.
	Reduction string `json:"reduction,omitempty" yaml:"reduction"`
	// Staleness: 0 synchronous rounds (default), n > 0 at most n batches ahead of the
	// slowest partition, -1 asynchronous.
	Staleness int `json:"staleness,omitempty" yaml:"staleness"`
	// HotRows is how many of the rows that it asks for most often a partition's worker may use
	// again without pulling them, within the staleness; 0: none.
	HotRows int `json:"hot_rows,omitempty" yaml:"hot_rows"`
	// HotBatches is for how many batches it may, after the one that a row was pulled for; 0: at
	// staleness n that is n. At staleness -1, where nothing else bounds it, it has to be given.
	HotBatches int `json:"hot_batches,omitempty" yaml:"hot_batches"`
	// Snapshot is the time or the rows from one snapshot to the next; default 10s. One comes earlier where else no row
	// of those that were there at submit would be left to judge a version by (Assignment.Proof).
	Snapshot Interval `json:"snapshot,omitzero" yaml:"-"`
	MaxRows  int64    `json:"max_rows,omitempty" yaml:"max_rows"` // of each table; 0: no bound
	// MaxBadRows is how many rows may be put aside before the job pauses, or which share of them: of all rows where the job
	// has an end, else of the last 10,000 or so. Default 1%, at least 10 rows.
	MaxBadRows  BadBudget `json:"max_bad_rows,omitzero" yaml:"max_bad_rows"`
	Parallelism int       `json:"parallelism,omitempty" yaml:"parallelism"` // most workers to use; 0: all, or one for Auto
	PS          int       `json:"ps,omitempty" yaml:"ps"`                   // most parameter servers to use; 0: all, or one for Auto
	UntilEnd    bool      `json:"until_end,omitempty" yaml:"until_end"`     // stop at the end offsets found at submit
	// End is the cut at which a bounded job stops; set at submit.
	End Cut `json:"end,omitempty" yaml:"-"`
}

// Values of TrainSpec.Order.
const (
	// OrderTime trains on the topic as one log in time order.
	OrderTime = "time"
	// OrderOff takes a batch of every partition for each round. No process then has to read the whole topic.
	OrderOff = "off"
)

// BatchGrowth is how many rows of a partition come before a batch for each row that it has (TrainSpec.FirstBatch).
const BatchGrowth = 512

// RestGrowth is how many rows of a partition come before a batch for each row that it has, past the size at which growth rests (TrainSpec.Rest).
const RestGrowth = 1024

// BatchesAt returns how many rows the batches have that follow so many rows of a partition, and how many there are before
// they grow. It is a function of its arguments alone, so that the same batches come again after a crash.
func (t *TrainSpec) BatchesAt(rows int64) (size, count int64) {
	const endless = 1 << 40
	most := int64(t.Batch)
	if rows < 0 { // they are not trained, and a batch ends with the last of them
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

// Gate modes and what a gate has to prove.
const (
	GateOn  = "on"
	GateOff = "off" // every candidate is published, recorded as unproven; for tests

	// ProveLine has the newest version serve as long as those before it, each on the rows that it answered, did better than a
	// constant (default of new jobs).
	ProveLine     = "line"
	ProveNotWorse = "not_worse" // publish when proven better than a constant, and not worse than what serves by more than the margin
	ProveHarm     = "harm"      // publish unless proven worse, once MinExamples are seen
)

// GateSpec says what a candidate has to prove (judge/gate).
type GateSpec struct {
	Mode   string  `json:"mode,omitempty" yaml:"mode"`
	Prove  string  `json:"prove,omitempty" yaml:"prove"`
	Margin float64 `json:"margin,omitempty" yaml:"margin"` // relative to the champion's loss; default 0.01
	Alpha  float64 `json:"alpha,omitempty" yaml:"alpha"`   // error probability per decision; default 0.01, which asks for a lead of 3.4 standard errors
	Clip   float64 `json:"clip,omitempty" yaml:"clip"`     // without effect: losses count whole; jobs written before name it
	// MinExamples is how many fresh rows a proof takes, at least; default 1000. Where nothing proven serves, a version may serve
	// provisionally after 256, unless this asks for more than the default.
	MinExamples int64 `json:"min_examples,omitempty" yaml:"min_examples"`
	// MaxExamples is how many fresh rows an undecided candidate gets; default 20×min, or more where it takes more to see 500
	// events.
	MaxExamples int64 `json:"max_examples,omitempty" yaml:"max_examples"`
	// Every is the time between candidates, at least; 0: each snapshot is one. A job's last always is.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
	// History is HistoryHold (default) or HistoryServe. It needs RulesLanes.
	History string `json:"history,omitempty" yaml:"history"`
}

// Values of GateSpec.History, which says how the gate treats old events that are appended to a live topic.
const (
	HistoryHold  = "hold"  // they are no evidence, and a version that was trained on them must prove itself on current rows
	HistoryServe = "serve" // they count like any other rows
)

// Lined reports whether the line of a job's versions is judged, and not each version.
func (g *GateSpec) Lined() bool { return g.Mode != GateOff && g.Prove == ProveLine }

// ServeSpec says how a model is served.
type ServeSpec struct {
	MaxBatch int `json:"max_batch,omitempty" yaml:"max_batch"` // rows per request; default 1024
	Keep     int `json:"keep,omitempty" yaml:"keep"`           // older versions kept loaded for explicit requests; default 2
	// Every is how long replicas wait at least between two updates of what serves; 0: as often as a twentieth of the processors allows.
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
