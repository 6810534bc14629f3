package tidemill

import (
	"strconv"
	"time"
)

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
	// `auto` (needs no settings), `linear`, `logistic`, `softmax`, `fm`, `mlp`, `wide_deep`, `deepfm`, `dlrm`, `dcn`, `graph`. Default:
	// `auto`
	Kind string `json:"kind" yaml:"kind"`
	// dimension of embeddings or factors. Default: 8
	Dim int `json:"dim,omitempty" yaml:"dim"`
	// sizes of the hidden layers. Default: `[64, 32]`
	Hidden []int `json:"hidden,omitempty" yaml:"hidden"`
	// for `dlrm`: sizes of the layers over the numeric features. Default: `[64]`
	//
	// A last layer of Dim units follows them.
	Bottom []int `json:"bottom,omitempty" yaml:"bottom"`
	// for `graph`: a file exported from [Keras](docs/guide/keras.md) or [PyTorch](docs/guide/pytorch.md)
	File string `json:"file,omitempty" yaml:"file"`
	// Graph is the SHA-256 under which the object store holds the file. Set at submit.
	Graph string `json:"graph,omitempty" yaml:"-"`
	// Outputs lists the outputs of a graph that has several. The first is the prediction, which the gate judges. Set at submit.
	Outputs []GraphOutput `json:"outputs,omitempty" yaml:"-"`
	// Trained is true if the graph file holds a model that was trained before its export. Set at submit.
	Trained bool `json:"trained,omitempty" yaml:"-"`
	// for `dcn`: number of cross layers. Default: 3
	CrossLayers int `json:"cross_layers,omitempty" yaml:"cross_layers"`
	// for `dcn`: rank of the cross layers' weights. Default: full
	Rank int `json:"rank,omitempty" yaml:"rank"`
	// layer normalization in the hidden layers. Default: `false`
	LayerNorm bool `json:"layer_norm,omitempty" yaml:"layer_norm"`
	// dropout rate of hidden units. Default: 0
	Dropout float64 `json:"dropout,omitempty" yaml:"dropout"`
	// precision of the operands of matrix products: `float32`, `bfloat16`, `tf32` (on GPUs). Default: `float32`
	//
	// Sums, weights and all other values are float32. In training, the first layer also stays float32 if ids repeat.
	Precision string `json:"precision,omitempty" yaml:"precision"`
	// `logistic`, `squared`, `huber`, `softmax`; a graph has [more](docs/guide/keras.md#the-loss). Default: depends on the label
	//
	// A graph is trained with its own loss. Loss is then the formula by which the job scores its predictions, and its default comes from
	// the graph file. It can also be absolute, quantile, log_cosh, poisson, squared_log, percentage, hinge or squared_hinge, or own if the
	// graph computes it.
	Loss string `json:"loss,omitempty" yaml:"loss"`
	// error at which `huber` becomes linear. Default: 1
	HuberDelta float64 `json:"huber_delta,omitempty" yaml:"huber_delta"`
	// level of the loss `quantile`. Default: from the graph
	Quantile float64 `json:"quantile,omitempty" yaml:"quantile"`
	// CrossEntropy modifies the loss logistic or softmax of a graph. It is nil for the plain log loss. Set at submit.
	CrossEntropy *CrossEntropy `json:"cross_entropy,omitempty" yaml:"-"`
	// GraphLoss is set if Loss is own. Set at submit.
	GraphLoss *GraphLoss `json:"graph_loss,omitempty" yaml:"-"`
	// UnknownLoss names the loss of a graph file of format 3, if the job has no formula for it. Set at submit.
	UnknownLoss string `json:"unknown_loss,omitempty" yaml:"-"`
	// distribution of initial embeddings: `normal` or `uniform`. Default: `normal`
	//
	// Both have mean 0.
	Init string `json:"init,omitempty" yaml:"init"`
	// standard deviation of initial embeddings. Default: 0.01; `dlrm` 0.1
	InitScale float64 `json:"init_scale,omitempty" yaml:"init_scale"`
}

// OptimizerSpec describes how gradients update the parameters.
type OptimizerSpec struct {
	// optimizer for parameters that are looked up by id: `sgd`, `momentum`, `adagrad`, `rmsprop`, `adam`, `ftrl`, or `frozen`, which does
	// not train. Default: `adagrad`
	Sparse OptimizerChoice `json:"sparse,omitzero" yaml:"sparse"`
	// optimizer for all other parameters. Default: `adagrad`
	Dense OptimizerChoice `json:"dense,omitzero" yaml:"dense"`
	// optimizers for single tables: `{NAME: {adam: {}}}`. Default: as `sparse`
	Tables map[string]OptimizerChoice `json:"tables,omitempty" yaml:"tables"`
	// maximum Euclidean norm of a batch's gradient. Default: 0 (off)
	//
	// 0 disables clipping.
	ClipNorm float64 `json:"clip_norm,omitempty" yaml:"clip_norm"`
	// Average keeps exponential moving averages of all weights. The averages are served instead of the weights.
	Average *AverageSpec `json:"average,omitempty" yaml:"average"`
}

// AverageSpec configures weight averaging. After each example, avg ← decay·avg + (1−decay)·w.
type AverageSpec struct {
	// serves a moving average of the weights; after each example, avg ← decay·avg + (1−decay)·w. Default: 0.9999 for linear models and
	// graphs, with `dense`
	Decay float64 `json:"decay" yaml:"decay"`
	// averages only the dense parameters. Default: `false`
	//
	// The average then covers the last quarter of the job's examples, or the span that Decay implies if that is shorter.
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
	Frozen   = "frozen" // leaves the weights unchanged
)

// OptimizerChoice is an optimizer with its hyperparameters. Package ps/optim defines their meaning and defaults. A zero
// field means the optimizer's default.
type OptimizerChoice struct {
	Kind string `json:"kind,omitempty" yaml:"-"`
	// learning rate. Default: depends on the kind
	LR float64 `json:"lr,omitempty" yaml:"lr"`
	// for `ftrl`: learning rate, its smoothing term, L1 regularization. Default: 0.1, 1, 0
	Alpha float64 `json:"alpha,omitempty" yaml:"alpha"`
	Beta  float64 `json:"beta,omitempty" yaml:"beta"`
	L1    float64 `json:"l1,omitempty" yaml:"l1"`
	// L2 regularization; other kinds than `ftrl` add `l2` times the weight to its gradient. Default: 0
	L2 float64 `json:"l2,omitempty" yaml:"l2"`
	// as in AdamW: each update first multiplies a weight by 1 − `lr` × `weight_decay`; not for `ftrl`. Default: 0
	WeightDecay float64 `json:"weight_decay,omitempty" yaml:"weight_decay"`
	// for `momentum`: decay of the velocity. Default: 0.9
	Momentum float64 `json:"momentum,omitempty" yaml:"momentum"`
	// for `rmsprop`: decay of the mean squared gradient. Default: 0.9
	Rho float64 `json:"rho,omitempty" yaml:"rho"`
	// for `adam`: decay of the first and second moment. Default: 0.9, 0.999
	Beta1 float64 `json:"beta1,omitempty" yaml:"beta1"`
	Beta2 float64 `json:"beta2,omitempty" yaml:"beta2"`
	// added to the denominator of the update. Default: 1e-8; `adagrad` 1e-10
	Epsilon float64 `json:"epsilon,omitempty" yaml:"epsilon"`
	// for `adagrad`: initial value of the accumulator. Default: 0.1
	Initial float64 `json:"initial,omitempty" yaml:"initial"`
	// for `adagrad`: number of recent updates that the accumulator remembers. Default: unlimited
	//
	// Older updates decay, so the learning rate levels off. With 0 all updates count, and the learning rate keeps falling.
	Memory float64 `json:"memory,omitempty" yaml:"memory"`
	// for `adagrad`, at most 1: a weight's rate is `lr` plus `boost` times the distance that it has recently moved. Default: 0
	Boost    float64   `json:"boost,omitempty" yaml:"boost"`
	Schedule *Schedule `json:"schedule,omitempty" yaml:"schedule"`
}

// Schedule scales the learning rate by the number of examples the job has trained, never by
// the clock.
type Schedule struct {
	// learning-rate schedule, counted in examples: `constant`, `warmup`, `inverse_sqrt`, `exponential`, `cosine`, `points`. Default:
	// `constant`
	Kind string `json:"kind" yaml:"kind"`
	// examples of linear warm-up. Default: 0
	Warmup int64 `json:"warmup" yaml:"warmup"`
	// examples per decay period; for `inverse_sqrt`, the scale
	Over int64 `json:"over" yaml:"over"`
	// for `exponential`: factor per period; for `cosine`: final fraction of the rate
	Factor float64 `json:"factor" yaml:"factor"`
	// for `points`: up to 64 pairs of examples and a factor from 0 to 1, such as `[[0, 1], [50000, 0.1]]`. The rate is linear between them
	Points [][]float64 `json:"points,omitempty" yaml:"points"`
}

// Interval is the distance between snapshots, in rows or in time (the other field is zero), and the number of snapshots
// to keep.
type Interval struct {
	Rows int64         `json:"rows,omitempty"`
	Time time.Duration `json:"time,omitempty"`
	// number of snapshots to retain. The default is [lower for large ones](docs/cluster/storage.md#retention-of-snapshots). Default: 10
	//
	// Older snapshots are deleted, except those of savepoints and of versions that serve or are under test.
	Keep int `json:"keep,omitempty"`
}

// KeepVersions is the number of a model's newest versions whose files are kept, so that a prediction can still
// be checked against the version that made it. Fewer are kept if they are large.
const KeepVersions = 100

// DefaultSnapshotTime is the interval between snapshots unless the spec says otherwise.
const DefaultSnapshotTime = 10 * time.Second

// DefaultKeep is how many snapshots a job keeps unless its spec says otherwise.
const DefaultKeep = 10

// Reductions of a batch's losses.
const (
	ReduceMean      = "mean"
	ReduceSum       = "sum"
	ReduceSumTables = "sum_tables" // the sum for tables, and the mean for dense tensors
)

// TrainSpec configures how a job is trained.
type TrainSpec struct {
	// maximum rows per batch, which is one worker's push. Default: 512; more with many lanes
	Batch int `json:"batch,omitempty" yaml:"batch"`
	// `time` reads all partitions as [one log in time order](docs/guide/files.md#partitions). `off` takes a batch of each partition for a
	// round; it has no effect in a job with windows or `dedup`. Default: `time`
	Order string `json:"order,omitempty" yaml:"order"`
	// maximum batches per round, and so the most workers that share it; 1 to 256. Default: [the partitions, up to
	// 8](docs/guide/training.md#lanes-and-rounds)
	//
	// Submit sets the default: the number of the topic's partitions, at most 8, or 1 for a job that needs a single lane. In a job's
	// record, 0 means that each partition is trained by itself.
	Lanes int `json:"lanes,omitempty" yaml:"lanes"`
	// maximum rows per round, which is one optimizer step. Default: `batch` × `lanes`
	//
	// If Lanes is not 0, the fields FirstBatch, Growth and Rest set the size of rounds instead of batches, and count the rows of the whole
	// job.
	Round int `json:"round,omitempty" yaml:"round"`
	// OrderBy is the time column by which the topic's partitions are merged into one log, if Lanes is not 0. If OrderBy
	// is empty, the rows' append times are used. Set at submit.
	OrderBy string `json:"order_by,omitempty" yaml:"-"`
	// Backlog holds the topic's end offsets at the time the job was submitted, if Lanes is not 0. The rows before these
	// offsets are trained before all others.
	Backlog Cut `json:"backlog,omitempty" yaml:"-"`
	// for a graph that [needs a batch](docs/guide/keras.md#training): the least rows in each, and the least `first_batch`.
	// Default: 32, or `batch` if that is less
	//
	// A smaller batch waits for more rows, up to SmallBatchWait. It is then normalized with the stored statistics, and leaves them
	// unchanged. MinBatch is 0 for all other models.
	MinBatch int `json:"min_batch,omitempty" yaml:"min_batch"`
	// size of the first rounds; it grows in steps up to `round`. With `order: off` it applies to each partition's batches, up to `batch`.
	// Default: 1; 32 with `negatives`
	//
	// The size doubles until it reaches Batch: it becomes n once the partition has trained BatchGrowth·n rows. In a job's record, 0 means
	// that all batches have Batch rows.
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
	Rest int `json:"rest,omitempty" yaml:"-"`
	// how long an incomplete round at the end of the log waits for more rows. The next round then has the rest of it. Default: `200ms`
	Linger time.Duration `json:"linger,omitempty" yaml:"linger"`
	// whether a batch's loss is the `mean` or the `sum` of its rows' losses; `sum_tables` takes the sum for tables and the mean for dense
	// weights. Default: depends on the optimizer
	//
	// This suits adaptive optimizers of sparse tables, where most ids occur in only one row of a batch.
	Reduction string `json:"reduction,omitempty" yaml:"reduction"`
	// share of the rows with a negative label that is [trained on](docs/guide/training.md#sampling-negatives), such as `1 in 20`.
	// Default: all
	//
	// Windowed aggregates and the gate still see every row. The sizes of batches and rounds then count sampled negatives
	// (RowsPerNegative).
	Negatives OneIn `json:"negatives,omitempty" yaml:"negatives"`
	// number of rounds by which one lane may run ahead of the slowest. 0 is [synchronous and
	// reproducible](docs/cluster/sizing.md#staleness), and −1 means no limit. Default: 0
	Staleness int `json:"staleness,omitempty" yaml:"staleness"`
	// number of frequently used parameter rows that a worker caches; needs a staleness other than 0. Default: 0
	HotRows int `json:"hot_rows,omitempty" yaml:"hot_rows"`
	// number of batches for which a cached row may be reused. Default: `staleness`
	//
	// 0 means the value of Staleness. It is required at staleness -1, which gives no bound.
	HotBatches int `json:"hot_batches,omitempty" yaml:"hot_batches"`
	// interval between snapshots, such as `10s` or `500 rows`. With over 512 MiB of state, `10s` stretches to a minute while few rows
	// arrive. Default: `10s`
	//
	// A snapshot is taken earlier if otherwise no rows of the initial backlog would be left to evaluate a version on (Assignment.Proof).
	Snapshot Interval `json:"snapshot,omitzero" yaml:"-"`
	// maximum number of rows per table. Default: unlimited; 4,194,304 for `kind: auto`
	MaxRows int64 `json:"max_rows,omitempty" yaml:"max_rows"`
	// the job pauses above this number (`100`) or share (`1%`) of [bad rows](docs/guide/troubleshooting.md#bad-rows). Default: `1%`, at
	// least 10
	//
	// A share refers to all rows in a bounded job, and otherwise to roughly the last 10,000.
	MaxBadRows BadBudget `json:"max_bad_rows,omitzero" yaml:"max_bad_rows"`
	// maximum number of workers. Default: all; 1 for `auto`
	Parallelism int `json:"parallelism,omitempty" yaml:"parallelism"`
	// maximum number of parameter servers. Default: all; 1 for `auto`
	PS int `json:"ps,omitempty" yaml:"ps"`
	// finishes after the rows that the topic holds at submit. Default: `false`
	UntilEnd bool `json:"until_end,omitempty" yaml:"until_end"`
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

// OneIn is a share of rows: 1000 stands for 1 in 1000.
type OneIn int64

// Share returns the share as a fraction.
func (n OneIn) Share() float64 { return 1 / float64(n) }

// String returns the share in the syntax of a job file, such as "1 in 20".
func (n OneIn) String() string { return "1 in " + strconv.FormatInt(int64(n), 10) }

// SamplesNegatives reports whether the job trains on only a share of its negatives.
func (t *TrainSpec) SamplesNegatives() bool { return t.Negatives > 1 }

// maxSampledBatchRows limits the rows that a worker reads for one batch of a job that samples negatives.
const maxSampledBatchRows = 1 << 16

// RowsPerNegative returns the factor by which batches and rounds span more rows of the log than their sizes say, so that they
// are still full after negatives have been sampled. It is 1 for a job that trains on all rows.
func (t *TrainSpec) RowsPerNegative() int {
	return max(1, min(int(t.Negatives), maxSampledBatchRows/max(1, t.Batch)))
}

// BatchRows returns the number of rows of the log that a full batch spans.
func (t *TrainSpec) BatchRows() int { return t.Batch * t.RowsPerNegative() }

// SmallBatchWait returns how long rows wait for a batch of MinBatch rows: 50 times Linger, which is 10 s by default.
func (t *TrainSpec) SmallBatchWait() time.Duration { return 50 * t.Linger }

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
	most, per := int64(t.BatchRows()), int64(t.RowsPerNegative())
	if rows < 0 { // rows before TrainSpec.Begun are not trained on, and no batch crosses that offset
		return min(most, -rows), max(1, -rows/most)
	}
	if t.FirstBatch == 0 {
		return most, endless
	}
	size, each := min(per*int64(t.FirstBatch), most), int64(BatchGrowth)
	if g := int64(t.Growth); g > 0 {
		rest := most
		if t.Rest > 0 {
			rest = min(per*int64(t.Rest), most)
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

// GateSpec configures the tests that a candidate must pass (trainer/judge/gate).
type GateSpec struct {
	// `off` publishes every version, for tests. Default: `on`
	Mode string `json:"mode,omitempty" yaml:"mode"`
	// `line` judges the job's versions as a whole; `not_worse` and `harm` [test each version](docs/guide/gate.md#testing-each-version).
	// Default: `line`
	Prove string `json:"prove,omitempty" yaml:"prove"`
	// for `not_worse`: relative difference in loss that counts as equal. Default: 0.01
	Margin float64 `json:"margin,omitempty" yaml:"margin"`
	// tolerated probability of a wrong decision; a smaller value makes the gate wait for more evidence. Default: 0.01
	Alpha float64 `json:"alpha,omitempty" yaml:"alpha"`
	// Clip has no effect, because losses are not clipped. It is accepted because older jobs set it.
	Clip float64 `json:"clip,omitempty" yaml:"clip"`
	// number of rows that are scored before a decision. For `line` it applies only to the first version, and only above 1000. Default:
	// 1000
	//
	// While no proven version serves, a version may serve provisionally after 256 rows, unless MinExamples is above its default.
	MinExamples int64 `json:"min_examples,omitempty" yaml:"min_examples"`
	// for `not_worse`: number of rows after which the gate stops testing a version that is still undecided. Default: 20 × `min_examples`
	//
	// The default is 20 times MinExamples, or more if that is needed to see 500 rows with a minority label.
	MaxExamples int64 `json:"max_examples,omitempty" yaml:"max_examples"`
	// minimum time between two versions. Default: each snapshot; longer for a large model
	//
	// With 0, every snapshot becomes a candidate. A job's last snapshot always does.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
	// `serve` lets [history that is appended to a live topic](docs/guide/labels.md#history-in-a-live-topic) count like other rows.
	// Default: `hold`
	History string `json:"history,omitempty" yaml:"history"`
	// up to eight columns whose frequent values the gate [protects one by one](docs/guide/gate.md#slices). Default: none; `learn` chooses
	// up to three
	Slices []string `json:"slices,omitempty" yaml:"slices"`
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
	// maximum rows per request. Default: 1024
	MaxBatch int `json:"max_batch,omitempty" yaml:"max_batch"`
	// number of previously served versions that requests can still name. Default: 2
	Keep int `json:"keep,omitempty" yaml:"keep"`
	// minimum time between two live updates. Default: adaptive
	//
	// With 0, updates are applied as often as a twentieth of the CPU time allows.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
}
