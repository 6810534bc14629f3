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
	// Outputs lists the outputs of a graph that has several. The first is the prediction, which the gate judges. Set at submit.
	Outputs []GraphOutput `json:"outputs,omitempty" yaml:"-"`
	// Trained is true if the graph file holds a model that was trained before its export. Set at submit.
	Trained bool `json:"trained,omitempty" yaml:"-"`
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
	// own loss. Loss is then the formula by which the job scores its predictions, and its default comes from the graph file.
	// It can also be absolute, quantile, log_cosh, poisson, squared_log, percentage, hinge or squared_hinge, or own if the graph
	// computes it.
	Loss       string  `json:"loss,omitempty" yaml:"loss"`
	HuberDelta float64 `json:"huber_delta,omitempty" yaml:"huber_delta"` // threshold of the Huber loss; default 1
	Quantile   float64 `json:"quantile,omitempty" yaml:"quantile"`       // The level of the quantile loss, between 0 and 1.
	// CrossEntropy modifies the loss logistic or softmax of a graph. It is nil for the plain log loss. Set at submit.
	CrossEntropy *CrossEntropy `json:"cross_entropy,omitempty" yaml:"-"`
	// GraphLoss is set if Loss is own. Set at submit.
	GraphLoss *GraphLoss `json:"graph_loss,omitempty" yaml:"-"`
	// UnknownLoss names the loss of a graph file of format 3, if the job has no formula for it. Set at submit.
	UnknownLoss string `json:"unknown_loss,omitempty" yaml:"-"`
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
	Frozen   = "frozen" // leaves the weights unchanged
)

// OptimizerChoice is an optimizer with its hyperparameters. Package ps/optim defines their meaning and defaults. A zero
// field means the optimizer's default.
type OptimizerChoice struct {
	Kind  string  `json:"kind,omitempty" yaml:"-"`
	LR    float64 `json:"lr,omitempty" yaml:"lr"`       // learning rate (FTRL calls it alpha)
	Alpha float64 `json:"alpha,omitempty" yaml:"alpha"` // FTRL's learning rate
	Beta  float64 `json:"beta,omitempty" yaml:"beta"`   // FTRL's smoothing term; default 1
	L1    float64 `json:"l1,omitempty" yaml:"l1"`       // FTRL's L1 penalty
	L2    float64 `json:"l2,omitempty" yaml:"l2"`       // L2 penalty; the other optimizers than FTRL add it to the gradient
	// WeightDecay shrinks a weight w to w·(1 − rate·WeightDecay) before each update, as AdamW does.
	WeightDecay float64 `json:"weight_decay,omitempty" yaml:"weight_decay"`
	Momentum    float64 `json:"momentum,omitempty" yaml:"momentum"` // decay of the momentum optimizer's velocity; default 0.9
	Rho         float64 `json:"rho,omitempty" yaml:"rho"`           // RMSProp's decay of squared gradients; default 0.9
	Beta1       float64 `json:"beta1,omitempty" yaml:"beta1"`       // Adam's decay of the first moment; default 0.9
	Beta2       float64 `json:"beta2,omitempty" yaml:"beta2"`       // Adam's decay of the second moment; default 0.999
	// guard against division by zero; default 1e-10 for Adagrad, 1e-8 for RMSProp and Adam
	Epsilon float64 `json:"epsilon,omitempty" yaml:"epsilon"`
	Initial float64 `json:"initial,omitempty" yaml:"initial"` // adagrad's initial accumulator; default 0.1
	// Memory is the number of recent updates that count in a row's Adagrad accumulator. Older updates decay, so the
	// learning rate levels off. With 0 all updates count, and the learning rate keeps falling.
	Memory float64 `json:"memory,omitempty" yaml:"memory"`
	// Boost raises Adagrad's learning rate for a weight by Boost times the distance that the weight has recently moved.
	// With 0, all weights have the rate LR.
	Boost    float64   `json:"boost,omitempty" yaml:"boost"`
	Schedule *Schedule `json:"schedule,omitempty" yaml:"schedule"`
}

// Schedule scales the learning rate by the number of examples the job has trained, never by
// the clock.
type Schedule struct {
	Kind   string `json:"kind" yaml:"kind"`     // shape of the schedule: constant, warmup, inverse_sqrt, exponential, cosine or points
	Warmup int64  `json:"warmup" yaml:"warmup"` // length of the linear warm-up, in examples
	// Over is a number of examples: the decay period for the kinds exponential and cosine, and the scale for
	// inverse_sqrt.
	Over int64 `json:"over" yaml:"over"`
	// Factor is the decay per period for the kind exponential. For cosine it is the final fraction of the learning
	// rate.
	Factor float64 `json:"factor" yaml:"factor"`
	// Points holds pairs of a number of examples and a factor, for the kind points. The factor is linear between them.
	Points [][]float64 `json:"points,omitempty" yaml:"points"`
}

// Interval is the distance between snapshots, in rows or in time (the other field is zero), and the number of snapshots
// to keep.
type Interval struct {
	Rows int64         `json:"rows,omitempty"`
	Time time.Duration `json:"time,omitempty"`
	// Keep is the number of newest snapshots that can be restored; default DefaultKeep. Older snapshots are deleted,
	// except those of savepoints and of versions that serve or are under test. DefaultKeep means
	// fewer snapshots if they are large.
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
	// Batch is the maximum number of rows in a batch; default 512. A worker pushes one gradient per batch.
	Batch int `json:"batch,omitempty" yaml:"batch"`
	// Order selects how the rows of several partitions are ordered for training: OrderTime (default) or OrderOff.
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
	// MinBatch is the number of rows that a graph needs in a batch, because its normalization or its loss compares rows. A
	// smaller batch waits for more rows, up to SmallBatchWait. It is then normalized with the stored statistics, and leaves
	// them unchanged. MinBatch is 0 for all other models.
	MinBatch int `json:"min_batch,omitempty" yaml:"min_batch"`
	// FirstBatch is the size of the first batches; default 1, or MinBatch. The size doubles until it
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
	// Negatives is the share of the rows with a negative label that is trained on; 0 means all. Windowed aggregates and the
	// gate still see every row. The sizes of batches and rounds then count sampled negatives (RowsPerNegative).
	Negatives OneIn `json:"negatives,omitempty" yaml:"negatives"`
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
	// HistoryServe.
	History string `json:"history,omitempty" yaml:"history"`
	// Slices lists columns whose frequent values the gate protects one by one. If it is nil, learn chooses them.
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
	MaxBatch int `json:"max_batch,omitempty" yaml:"max_batch"` // maximum number of rows per request; default 1024
	Keep     int `json:"keep,omitempty" yaml:"keep"`           // older versions kept loaded for explicit requests; default 2
	// Every is the minimum time between two live updates on a replica. With 0, updates are applied as often as a
	// twentieth of the CPU time allows.
	Every time.Duration `json:"every,omitempty" yaml:"every"`
}
