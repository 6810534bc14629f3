// Package engine defines the interface through which a model computes the predictions, losses and gradients of a batch.
// The inputs come from internal/input/feature and the parameters from the parameter servers. The drivers are in subpackages
// (native, tensorflow, cuda), and all of them pass enginetest.
//
// A driver compiles a spec to a Model once. Each computing goroutine has its own Stepper, which reuses its buffers, so
// the steady state allocates nothing.
package engine

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Inputs is a batch of N examples after the feature transforms.
//
// An example consists of dense numbers and fields of sparse ids. The ids are stored in compressed form, by example and
// then by field: field f of example i is IDs[Offsets[i*Fields+f]:Offsets[i*Fields+f+1]]. Each id has a value at the
// same position in Values, which is 1 for a plain category. The code that fills an Inputs owns it; drivers only read
// it.
type Inputs struct {
	N       int
	Fields  int       // number of sparse fields
	Width   int       // number of dense numbers per example
	Dense   []float32 // dense numbers of all examples, [N × Width], row-major
	IDs     []uint64
	Values  []float32 // one value per id; empty means that all values are 1
	Offsets []int32   // start of each field in IDs; has length N*Fields+1
	Labels  []float32 // label of each example: 0 or 1, a number, or a class index; empty when predicting
	Weights []float32 // weight of each example; empty means that all weights are 1
	// MoreLabels [N × len(Spec.MoreLabels)] holds the labels of a graph's further outputs. A missing one is NaN. In a job that has
	// them, a training batch may also have NaN in Labels.
	MoreLabels []float32
	// Start holds the label statistics that define the constant baseline. Only a model wrapped in BaselineStartModel reads it.
	Start Start
	// HuberDelta overrides the model's Huber delta for this batch. 0 keeps the model's value.
	HuberDelta float32
	// Keys [N] seed each example's random numbers. A key is derived from the example's position in the stream (see
	// Key). Only Step of a model with dropout reads them.
	Keys []uint64
	// Times [N] are the examples' event times in Unix milliseconds, or NoTime. They are filled in with the labels, and only for a
	// Learner whose label delay is a duration, or that has no label.
	Times []int64
	// Counted [N] marks the examples that a model without a label has learned already. It scores them without their own
	// counts. It may be empty.
	Counted []bool
	// Rows holds the examples' columns, for a model with task.Catalogue. They are valid until the next batch.
	Rows arrow.RecordBatch
	// Partition is the partition that the examples come from, if the job reads its partitions independently; else 0.
	Partition int
}

// NoID takes the place of an id at an empty position of a list that a graph reads.
const NoID = 0x6a09e667f3bcc908

// NoTime is the event time of an example that has none.
const NoTime = math.MinInt64

// Key returns the random seed of the example at the given partition and offset.
func Key(seed uint64, partition int, offset int64) uint64 {
	return tidemill.Mix(tidemill.Mix(seed+uint64(partition)) + uint64(offset))
}

// Reset empties the batch, keeping its buffers.
func (in *Inputs) Reset(fields, width int) {
	in.N, in.Fields, in.Width = 0, fields, width
	in.Dense, in.IDs, in.Values = in.Dense[:0], in.IDs[:0], in.Values[:0]
	in.Offsets = append(in.Offsets[:0], 0)
	in.Labels, in.Weights, in.Keys, in.Times = in.Labels[:0], in.Weights[:0], in.Keys[:0], in.Times[:0]
	in.MoreLabels = in.MoreLabels[:0]
}

// Lookup lists the distinct ids that a batch needs from one table, and maps each occurrence of an id to its row.
type Lookup struct {
	Unique []uint64 // distinct ids, in order of first occurrence, or in shard order after Scratch.SortByShard
	Index  []int32  // position in Unique of each of Inputs.IDs; -1 if the id's field does not use the table
}

// Params holds the model parameters that a batch needs. Rows[t] holds the rows of table t, [len(Lookup[t].Unique) ×
// dim]. Dense[k] holds the values of tensor k. Drivers only read them.
type Params struct {
	Rows  [][]float32
	Dense [][]float32
}

// Result holds the output of a step. All slices are owned by the Stepper and valid until its next call.
type Result struct {
	// Predictions is [N × Outputs]: probabilities for logistic and softmax, values otherwise.
	Predictions []float32
	// Losses [N] holds the unweighted loss of each example.
	Losses []float32
	// BaselineLosses [N] holds the losses of the task's own baseline. It is nil unless the Stepper is a BaselineStepper.
	BaselineLosses []float32
	// RowGrads[t] has the layout of Params.Rows[t], and DenseGrads[k] that of Params.Dense[k]. Both are gradients of Σ
	// weightᵢ·lossᵢ / N. The order of summation is determined by the order of the examples, so the gradients depend
	// only on the batch. Dropout applies only to the gradients; Predictions and Losses are computed with all units.
	RowGrads   [][]float32
	DenseGrads [][]float32
	// Omitted[t] marks the rows of RowGrads[t] that are not to be applied, so that their ids get no table row. It may have fewer
	// entries than there are tables.
	Omitted [][]bool
	// Moving marks the entries of DenseGrads that are not gradients but the batch's contribution to a moving statistic
	// (Exported.Momentum). It is nil if there are none.
	Moving []bool
	// KeepsStatistics is true if the batch has too few rows to contribute to the moving statistics. Their entries of
	// DenseGrads are then not pushed.
	KeepsStatistics bool
	// Refusal says why the graph has failed on the first row whose loss is Refused. The gradients are then unspecified.
	Refusal string
	// Delta is the batch's encoded update to a StatefulModel's state. It is nil for other models.
	Delta []byte
	// Findings [N] is set by a model without a label. Its Losses are 1 for an alert, and otherwise 0.
	Findings []AnomalyFinding
}

// Omits reports whether row u of RowGrads[t] is not to be applied.
func (r *Result) Omits(t, u int) bool { return t < len(r.Omitted) && r.Omitted[t][u] }

// AnomalyFinding is what a model without a label has found in one example.
type AnomalyFinding struct {
	// Reason identifies the largest reason of an alert: the number of its feature times the number of kinds, plus its kind.
	Reason int
	// Uncounted is true if a full table had no row for one of the example's values.
	Uncounted bool
	// InIncident is true for an alert and for a row of a burst, if the job has incidents.
	InIncident bool
}

// Model is a compiled architecture: immutable, safe for concurrent use.
type Model interface {
	// Tables lists the sparse tables, in the order that Params.Rows uses.
	Tables() []tidemill.TableSpec
	// Tensors lists the dense tensors, in the order that Params.Dense uses.
	Tensors() []tidemill.TensorSpec
	// UsesField reports whether sparse field f looks rows up in table t.
	UsesField(t, f int) bool
	// Outputs is the number of predictions per example: 1, or the number of classes.
	Outputs() int
	// Profile returns the numeric profile, which names everything that affects the bits of a result: engine, GOARCH, Go
	// version and instruction level.
	Profile() string
	// NewStepper returns a Stepper with buffers of its own.
	NewStepper() Stepper
}

// Stepper computes batches, one at a time, for one goroutine.
type Stepper interface {
	// Predict writes [in.N × Outputs] predictions to dst.
	Predict(dst []float32, in *Inputs, look []Lookup, p *Params)
	// Evaluate computes predictions and losses like Step, although Step may sum in a different order. It leaves the
	// gradients in the result unchanged. Labels must be set.
	Evaluate(in *Inputs, look []Lookup, p *Params) *Result
	// Step computes predictions, losses and gradients. Labels must be set. The result is
	// valid until the next call.
	Step(in *Inputs, look []Lookup, p *Params) *Result
	// Err returns the error of the last call, or nil if that call succeeded. After an error, the call's results are
	// unspecified. Engines that cannot fail always return nil.
	Err() error
}

// Shape describes the features to a driver: how many there are, and their names in the spec.
type Shape struct {
	Fields     int      // number of sparse fields
	Width      int      // number of dense numbers
	FieldNames []string // name of each sparse field
	DenseNames []string // name of each dense number
	IsCross    []bool   // true for each field that is a feature cross; wide_deep uses crosses only in its wide part
	IsMulti    []bool   // true for each field that can have several ids per example, such as a text; nil if no field can
	Outputs    int      // number of classes for a multiclass label, otherwise 1
	Attended   []Attended
	Calendars  []Calendar
}

// Calendar describes a sparse field whose values are the weeks or the months of the year.
type Calendar struct {
	Field int
	IDs   []uint64 // id of each week or month, in the order of the year
}
