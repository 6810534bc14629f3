package foreign

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// # The built-in evaluator
//
// Imported models must give identical results in all roles, without cgo, and from untrusted files. internal/compute/foreign reads ONNX,
// LightGBM's text format, and XGBoost's JSON and UBJSON. The native formats keep column names, category texts and double precision, which
// ONNX exports lose.
//
//   - The set of ops is closed and has no loops, so size limits bound time and memory.
//   - A value that cannot be computed, such as an unknown category's embedding, is missing. Errors concern only the file, never a row.
//   - A stored version must reproduce its probe rows, so a better reading of a file cannot replace the old one.
//   - The Python client converts scalers, imputers and encoders itself, in 64 bits, because skl2onnx's rounding moves rows across the
//     thresholds of trees.
//
// Rejected:
//   - ONNX Runtime. It is a 20 MB library on every node, and its results depend on the thread count. It remains the option for graphs with
//     other ops.
//   - Go modules for single formats. Those tried could not read current files, or depend on XLA.
//   - A Python process. Its environment would have to match on every node.
//
// Limits. A file may have 512 MiB, and a row a million intermediate values. XGBoost 3.2 truncates non-ASCII categories in its files, so
// these are refused.

// Prediction is the kind of output that a model produces for a row.
type Prediction uint8

// Kinds of prediction.
const (
	Number  Prediction = iota // one or more numbers, usually one
	Binary                    // the probability of the second of two classes
	Classes                   // a probability for each class
)

// Scale describes how a predicted number relates to a probability.
type Scale uint8

// Values of Scale.
const (
	UnknownScale Scale = iota // no known relation to a probability, as in a regression model
	Probability
	LogOdds
	Logits // the outputs of a network, which are log-odds by convention
)

// An Input is one value that a model reads from each row.
type Input struct {
	// Name is the column's name. It is "" if the file has no name for the input, which is then matched by position.
	Name string
	// Text is true if the input takes text. Other inputs take numbers.
	Text bool
	// Categorical is true if the input takes a category code, which is the value's index in Categories. If Categories
	// is empty, the topic's integers are used as codes.
	Categorical bool
	Categories  []string
	// Encoded lists the category values that the model encodes itself. Such an input takes the value, not a code.
	Encoded []string
	// Uncoded is true for a categorical input of an XGBoost file that stores no category values, so that the mapping
	// from values to codes is unknown.
	Uncoded bool
}

// A Model is a parsed model file. It is immutable and safe for concurrent use.
type Model struct {
	Maker    string // name and version of the library that wrote the file
	Inputs   []Input
	Predicts Prediction
	// Classes holds the class names from the file, in the order of the outputs. A Binary model has two. Many files have
	// no class names.
	Classes []string
	Outputs int // number of values predicted per row
	// Scale is the scale of the output if the model predicts a Number.
	Scale Scale
	// MayLackLink is true if the file format does not record the training loss. A log link may then be missing, so that
	// the model outputs the logarithm of the prediction.
	MayLackLink bool
	// OneVersusRest is true if the probabilities of the classes need not add up to 1.
	OneVersusRest bool
	// Numbered is true if the inputs are called f0, f1 … in order, as a library calls the columns of a matrix.
	Numbered bool
	// Unsupported is the reason why new jobs and imports must refuse the model, or nil.
	Unsupported error

	former *Model   // legacy interpretation of the file; see AsReadByOldReleases
	owner  *Model   // If this Model is a copy, owner is the original. The reference keeps the original in the cache that CachedModel reads.
	ranges []string // value range of each input, from LightGBM's feature_infos

	compute predictor
	// Model.lists holds LightGBM's category lists that are not yet assigned to columns. Model.open holds the indexes of
	// the inputs to which a list may be assigned.
	lists [][]string
	open  []int
}

// Values holds one input's values, one per row: Texts for a text input, and otherwise Numbers. A missing number is NaN,
// and a missing text is "".
type Values struct {
	Numbers []float64
	Texts   []string
}

// predictor computes a model's outputs for n rows.
type predictor interface {
	// predict writes predictions to dst [n × outputs].
	predict(dst []float64, in []Values, n int) error
	// logOdds writes ln(p/(1-p)) of one class to dst [n].
	logOdds(dst []float64, in []Values, n, class int) error
}

// MaxBytes is the maximum size of a model file.
const MaxBytes = 512 << 20

// IsModelFile reports whether data begins like a supported model file, or like an unsupported one for which Read gives export
// instructions.
func IsModelFile(data []byte) bool {
	// an ONNX file begins with field 1, a small version number
	return len(data) > 1 && (isLightGBM(data) || data[0] == '{' || data[0] == 0x08 && data[1] < 0x20 || unsupportedFormatError(data) != nil)
}

func isLightGBM(data []byte) bool {
	return bytes.HasPrefix(data, []byte("tree\n")) || bytes.HasPrefix(data, []byte("tree\r\n"))
}

// Read parses a model file. An error describes the problem and how to write a supported file.
func Read(data []byte) (m *Model, err error) {
	if len(data) > MaxBytes {
		return nil, tidemill.Invalid("the model file has %d bytes", fmt.Sprintf("the limit is %d MiB", MaxBytes>>20), len(data))
	}
	if err := unsupportedFormatError(data); err != nil {
		return nil, err
	}
	defer func() { // a damaged file that slips past the checks must not crash the process
		if r := recover(); r != nil {
			m, err = nil, tidemill.Invalid("the model file is damaged: %v", "export it again", r)
		}
	}()
	switch {
	case isLightGBM(data):
		m, err = readLightGBM(strings.ReplaceAll(string(data), "\r\n", "\n"))
	case data[0] == '{':
		m, err = readXGBoost(data)
	default:
		m, err = readONNX(data)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: model file: %w", tidemill.ErrInvalid, err)
	}
	return m, nil
}

// setPredictor sets c as the implementation of m, and returns m.
func (m *Model) setPredictor(c predictor) (*Model, error) {
	m.compute = c
	if m.former != nil && m.former.compute == nil {
		_, _ = m.former.setPredictor(c)
	}
	if t, ok := c.(*treeModel); ok {
		for len(m.Inputs) < t.forest.Width() {
			m.Inputs = append(m.Inputs, Input{})
		}
	}
	return m, nil
}

// Predict writes the predictions for n rows to dst [n × Outputs]. They equal the results of predict_proba or predict in
// the model's library, except that a Binary model returns only the probability of the second class. in holds the values
// of each input.
func (m *Model) Predict(dst []float64, in []Values, n int) error {
	if err := m.checkInputAndOutputSizes(len(dst), n*m.Outputs, in, n); err != nil || n == 0 {
		return err
	}
	return m.compute.predict(dst, in, n)
}

// RawScores writes one number per row to dst, in the form best suited as input to another model: a class's log-odds
// ln(p/(1-p)), or the predicted number. Probabilities of exactly 0 or 1, which forests produce, are clamped by 2⁻²⁴.
// class is the index of an output; a Binary model has the classes 0 and 1.
func (m *Model) RawScores(dst []float64, in []Values, n, class int) error {
	if err := m.checkInputAndOutputSizes(len(dst), n, in, n); err != nil || n == 0 {
		return err
	}
	switch {
	case m.Predicts == Binary && (class == 0 || class == 1):
		err := m.compute.logOdds(dst, in, n, 0)
		for i := range dst {
			if class == 0 {
				dst[i] = -dst[i]
			}
		}
		return err
	case class < 0 || class >= m.Outputs:
		return tidemill.Invalid("class %d is out of range: the model has %d outputs", "", class, m.Outputs)
	case m.Predicts == Classes:
		return m.compute.logOdds(dst, in, n, class)
	case m.Outputs == 1:
		return m.compute.predict(dst, in, n)
	}
	all := make([]float64, n*m.Outputs)
	err := m.compute.predict(all, in, n)
	for i := range dst {
		dst[i] = all[i*m.Outputs+class]
	}
	return err
}

func (m *Model) checkInputAndOutputSizes(got, want int, in []Values, n int) error {
	if got != want || len(in) != len(m.Inputs) {
		return tidemill.Invalid("got %d input columns and a buffer for %d outputs", fmt.Sprintf("the model reads %d columns and writes %d outputs", len(m.Inputs), want), len(in), got)
	}
	for i := range in {
		have := len(in[i].Numbers)
		if m.Inputs[i].Text {
			have = len(in[i].Texts)
		}
		if have != n {
			return tidemill.Invalid("input %d has %d values for %d rows", "", i, have, n)
		}
	}
	return nil
}

// least is the smallest probability from which log-odds are computed. Smaller ones are clamped.
const least = 0x1p-24

// logOdds returns ln(p/(1-p)).
func logOdds(p float64) float64 {
	if p != p {
		return p
	}
	p = min(max(p, least), 1-least)
	return kernel.Log(p / (1 - p))
}

// hasNumberedInputNames reports whether the inputs are called PREFIX0, PREFIX1 and so on.
func hasNumberedInputNames(inputs []Input, prefix string) bool {
	for i := range inputs {
		if inputs[i].Name != prefix+strconv.Itoa(i) {
			return false
		}
	}
	return true
}

// roundToFloat32 rounds v to float32 precision. NaN is returned unchanged.
func roundToFloat32(v float64) float64 {
	if math.IsNaN(v) {
		return v
	}
	return float64(float32(v))
}

// DescribeOutput describes the predictions in a few words.
func (m *Model) DescribeOutput() string {
	switch {
	case m.Predicts == Binary:
		return "the probability of the second of two classes"
	case m.Predicts == Classes:
		return fmt.Sprintf("the probabilities of %d classes", m.Outputs)
	case m.Outputs > 1:
		return fmt.Sprintf("%d numbers", m.Outputs)
	}
	return "a number"
}
