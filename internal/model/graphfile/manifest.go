package graphfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/tidemill/tidemill"
)

// # Graph files
//
// A Keras model must become plain data that Go can validate before TensorFlow sees it. A graph file holds one GraphDef with the forward
// pass, the losses and the gradients.
//
//   - It has no variables and no lookups. Dense parameters and embedding outputs are placeholders. The worker feeds rows by its own 64-bit
//     ids, so the graph contains no vocabulary or table size.
//   - Ops are allow-listed. internal/model/graphfile checks every node against about 230 numeric ops. A deny-list would miss future ops.
//     The exporter uses the same list, so it can name the offending layer.
//   - Dependencies are checked. The prediction cannot depend on the label, the weight or the random keys, so a model cannot see its label.
//   - Dropout derives its randomness from each example's key. Keras' own generator counts calls, and would depend on batches and workers.
//   - Products with weights are plain. TensorFlow would multiply each example's sequence separately, and store a gradient for each.
//   - A known loss has a formula in Go, so that built-in models and imports can be compared with the graph.
//   - The file completes the job (job_defaults.go) at submit. The job's record then has every feature, shared id and label, so no other
//     role derives them.
//   - The container is an uncompressed ZIP archive, which is easy to inspect and cannot expand. Initial values are raw float32, because the
//     Arrow reader allocates whatever length a file claims.
//
// Rejected:
//   - SavedModel. It has variables, files and functions, restored by string ops that the Go binding cannot call.
//   - Strings and loops in the graph. Workers would have to feed text, a vocabulary could not grow, and the validator would need functions.
//   - Reading .keras files in Go. That would reimplement Keras.
//   - Building gradients in Go. TensorFlow's C++ API lacks gradients for many ops.
//   - Trained embedding rows by id. Keras ids are positions in a vocabulary that the stream does not have, and the job's ids depend on its
//     features. The file stores each row with its value.
//
// Limits. Loops, branches and functions are inlined or refused, which keeps the graph stateless and checkable in one pass; the export
// unrolls recurrent layers. Random layers other than dropout are refused. New embedding rows use the layer's initializer only if it does
// not depend on the number of rows. An embedding with a regulariser is a dense weight, because that touches every row in each batch;
// optimizer.tables offers l2 for the touched rows.

// Format is the newest version of the file format. This package reads the earlier ones too.
const Format = 4

// Kinds of input.
const (
	Numbers = "numbers" // the values of dense features
	Rows    = "rows"    // embedding rows looked up in a table
	Present = "present" // a mask of the positions of a Rows input that hold an id
	Label   = "label"
	Known   = "known" // 1 for an example that has a label, else 0
	Weight  = "weight"
	Keys    = "keys" // the examples' keys, from engine.Inputs.Keys
	// Given takes the place of an output in OwnLoss.
	Given = "given"
)

// Kinds of parameter.
const (
	Trained = "weight" // a parameter that is updated by its gradient
	Moving  = "moving" // a moving statistic, such as the mean in batch normalization
)

// Kinds of prediction.
const (
	Probability = "probability"
	Value       = "value"
	Classes     = "classes"
)

// A Manifest describes the role of each tensor of a graph.
type Manifest struct {
	Format     int              `json:"format"`
	Name       string           `json:"name"`
	Made       ExporterVersions `json:"made"`
	Parts      []Part           `json:"parts"`
	Label      LabelType        `json:"label,omitzero"` // zero if the loss reads no label
	Inputs     []Input          `json:"inputs"`
	Tables     []Table          `json:"tables"`
	Parameters []Parameter      `json:"parameters"`
	Prediction Prediction       `json:"prediction"`
	Loss       string           `json:"loss"` // name of the tensor with the loss of each example, of shape [N]
	Ops        []string         `json:"ops"`
	Check      Deviation        `json:"check"`

	// The remaining members need format 2.

	Outputs      []Output `json:"outputs,omitempty"`       // the outputs other than Prediction
	ComparesRows bool     `json:"compares_rows,omitempty"` // the objective compares the rows of a batch with each other
	Trained      bool     `json:"trained,omitempty"`       // the model was trained before its export

	// The remaining members need format 3.

	Optimizer *Optimizer `json:"optimizer,omitempty"` // nil if the job keeps its own

	// The remaining members need format 4.

	OwnLoss *OwnLoss `json:"own_loss,omitempty"` // nil if the job has a formula for the loss
}

// OwnLoss describes a loss that only the graph can compute.
type OwnLoss struct {
	// Tensor is like Manifest.Loss, but reads the inputs of kind Given in place of the outputs.
	Tensor     string `json:"tensor"`
	Formula    string `json:"formula"` // see tidemill.GraphLoss
	Likelihood bool   `json:"likelihood,omitempty"`
}

// LabelFeature is the name of the target that comes from the column in the job's key label.
const LabelFeature = "label"

// Optimizer is the user's optimizer for dense weights.
type Optimizer struct {
	Dense    tidemill.OptimizerChoice `json:"dense,omitzero"`
	ClipNorm float64                  `json:"clip_norm,omitempty"`

	// The remaining members need format 4.

	Tables map[string]tidemill.OptimizerChoice `json:"tables,omitempty"` // for the tables whose stored rows are fine-tuned
	Batch  int                                 `json:"batch,omitempty"`  // number of rows in a step
}

// Objective is the formula of an output's loss, in the terms of tidemill.Architecture.
type Objective struct {
	Loss         string                 `json:"loss,omitempty"`
	HuberDelta   float64                `json:"huber_delta,omitempty"`
	Quantile     float64                `json:"quantile,omitempty"`
	CrossEntropy *tidemill.CrossEntropy `json:"cross_entropy,omitempty"`
	UnknownLoss  string                 `json:"unknown_loss,omitempty"` // replaces the other members if no formula fits
}

// ExporterVersions holds the versions of the software that wrote a file.
type ExporterVersions struct {
	Tidemill   string `json:"tidemill"`
	Keras      string `json:"keras,omitempty"`
	Torch      string `json:"torch,omitempty"` // replaces Keras for a model from PyTorch; needs format 3
	TensorFlow string `json:"tensorflow"`
}

// Framework returns the name and the version of the library in which the model was written.
func (v ExporterVersions) Framework() (name, version string) {
	if v.Torch != "" {
		return "PyTorch", v.Torch
	}
	return "Keras", v.Keras
}

// A Part describes an entry of the archive other than the manifest.
type Part struct {
	Name   string `json:"name"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// LabelType describes the label that a graph predicts.
type LabelType struct {
	Type    string `json:"type"`              // same values as tidemill.LabelSpec.Type
	Classes int    `json:"classes,omitempty"` // number of classes; set only for a multiclass label
}

// Input is a placeholder that is fed for each batch. Shape begins with -1 for the batch.
type Input struct {
	Kind     string   `json:"kind"`
	Tensor   string   `json:"tensor"`
	Shape    []int    `json:"shape"`
	Features []string `json:"features,omitempty"` // for kind Numbers, the feature name of each of an example's values
	Feature  string   `json:"feature,omitempty"`  // for kinds Rows and Present, the feature that supplies the ids
	Table    string   `json:"table,omitempty"`    // for kind Rows, the table in which the ids are looked up
	Gradient string   `json:"gradient,omitempty"` // for kinds Rows and Given, the name of the gradient tensor, which has the input's shape

	// Name is the output to which an input of kind Label, Known or Given belongs. It is "" for the prediction.
	Name string `json:"name,omitempty"`
	// SmallGradient replaces Gradient in a batch that is normalized with the stored statistics.
	SmallGradient string `json:"small_gradient,omitempty"`
	// Padding is the value that marks an empty position of the input's list. It is "" if no value does.
	Padding string `json:"padding,omitempty"`
	// The remaining members are the defaults of the same fields of tidemill.MultiHot.
	KeepLast         bool `json:"keep_last,omitempty"`
	PadFront         bool `json:"pad_front,omitempty"`
	StripPunctuation bool `json:"strip_punctuation,omitempty"`
	WordPiece        bool `json:"wordpiece,omitempty"`

	// Ordered is true if the outputs depend on the order of the input's list.
	Ordered bool `json:"ordered,omitempty"`
	// TakesNaN lists the Features for which the model handles NaN.
	TakesNaN []string `json:"takes_nan,omitempty"`
}

// Positions returns how many ids per example a Rows or Present input can hold, and whether it has an axis for them.
func (in *Input) Positions() (n int, axis bool) {
	if in.Kind == Present || len(in.Shape) == 3 {
		return in.Shape[1], true
	}
	return 1, false
}

// Table describes a sparse embedding table.
type Table struct {
	Name string `json:"name"`
	Dim  int    `json:"dim"`
	Init Init   `json:"init"`

	Frozen bool `json:"frozen,omitempty"` // the job does not train the table
	Rows   int  `json:"rows,omitempty"`   // number of the table's rows that the file holds
}

// Init describes how new rows of a table are initialized.
type Init struct {
	Kind  string  `json:"kind"` // one of zero, normal, uniform and constant
	Scale float32 `json:"scale,omitempty"`
}

// A Parameter is a dense tensor that is fed to the graph through a placeholder.
type Parameter struct {
	Name     string  `json:"name"`
	Kind     string  `json:"kind"`
	Tensor   string  `json:"tensor"`
	Shape    []int   `json:"shape"`
	Gradient string  `json:"gradient,omitempty"` // for kind Trained, the name of the gradient tensor
	Momentum float32 `json:"momentum,omitempty"` // for kind Moving, the decay factor, in [0, 1)
	// for kind Moving, the name of a tensor; each batch updates the value v to Momentum·v + Contribution
	Contribution string `json:"contribution,omitempty"`
	// SmallGradient replaces Gradient in a batch that is normalized with the stored statistics.
	SmallGradient string `json:"small_gradient,omitempty"`
	// Group is nil if the parameter has the settings of Optimizer.Dense.
	Group *Group `json:"group,omitempty"`
}

// A Group holds the factors, from 0 to 1, for a parameter's learning rate, and for its weight decay and L2 penalty.
type Group struct {
	Rate  float64 `json:"rate"`
	Decay float64 `json:"decay"`
}

// Prediction is the output of a model.
type Prediction struct {
	Tensor string `json:"tensor"` // name of the output tensor, of shape [N] or [N, Width]
	Kind   string `json:"kind"`
	Width  int    `json:"width"`
	Name   string `json:"name,omitempty"` // set only if the graph has several outputs
	// Objective is nil if the output has no loss, or is trained for log loss or squared error.
	Objective *Objective `json:"objective,omitempty"`
}

// Output is a further output of a model.
type Output struct {
	Prediction
	Label *LabelType `json:"label,omitempty"` // nil if the output has no loss
}

// Deviation holds the result of the exporter's comparison of the graph with the model: the largest differences, relative to
// the largest value.
type Deviation struct {
	Rows     int     `json:"rows"`
	Loss     float64 `json:"loss"`
	Gradient float64 `json:"gradient"`
}

// initKinds are the kinds of Init by name.
var initKinds = map[string]tidemill.InitKind{
	"zero": tidemill.InitZero, "normal": tidemill.InitNormal, "uniform": tidemill.InitUniform, "constant": tidemill.InitConstant,
}

func (r *fileValidator) readManifest(data []byte) (*Manifest, error) {
	var format struct {
		Format *int `json:"format"`
	}
	if err := json.Unmarshal(data, &format); err != nil {
		return nil, r.inputError("export the model again", "manifest.json is invalid: %v", err)
	}
	switch {
	case format.Format == nil:
		return nil, r.inputError("export the model again", "manifest.json has no format number")
	case *format.Format < 1 || *format.Format > Format:
		return nil, r.inputError("export the model with the Python package of this version", "the file has format %d, and this program reads 1 to %d", *format.Format, Format)
	}
	m := new(Manifest)
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(m); err != nil {
		return nil, r.inputError("export the model again", "manifest.json is invalid: %v", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, r.inputError("export the model again", "extra data follows the object in manifest.json")
	}
	return m, nil
}

// HasStatistics reports whether the graph has moving statistics, as batch normalization does.
func (m *Manifest) HasStatistics() bool {
	return slices.ContainsFunc(m.Parameters, func(p Parameter) bool { return p.Kind == Moving })
}

// HasSmallGradients reports whether the graph has gradients for a batch that is normalized with the stored statistics.
func (m *Manifest) HasSmallGradients() bool {
	return slices.ContainsFunc(m.Parameters, func(p Parameter) bool { return p.SmallGradient != "" }) ||
		slices.ContainsFunc(m.Inputs, func(in Input) bool { return in.SmallGradient != "" })
}
