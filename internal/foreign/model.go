package foreign

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/kernel"
)

// Prediction is what kind of thing a model says of a row.
type Prediction uint8

// Predictions.
const (
	Number  Prediction = iota // numbers, mostly one
	Binary                    // the probability of the second of two classes
	Classes                   // a probability for each class
)

// Scale says how a number relates to a probability.
type Scale uint8

// Scales.
const (
	UnknownScale Scale = iota // a regressor's, for example
	Probability
	LogOdds
	Logits // the outputs of a network, which are log-odds by convention
)

// Input is one value that a model reads of a row.
type Input struct {
	// Name is the column's, "" where the file has none: it then goes by its place.
	Name string
	// Text inputs take texts as they are, others numbers.
	Text bool
	// Categorical inputs take the code of a category, which is its place in Categories; without those, the topic's own whole numbers.
	Categorical bool
	Categories  []string
	// Encoded are the values that the model itself looks up. It takes such a value, and not a code.
	Encoded []string
	// Uncoded is true if the model was trained on categories whose values the file may have lost.
	Uncoded bool
}

// Model is what a file says. It is immutable and safe for concurrent use.
type Model struct {
	Maker    string // who wrote the file
	Inputs   []Input
	Predicts Prediction
	// Classes are named as the file does, in the order of outputs; a Binary model has two. Many files name none.
	Classes []string
	Outputs int // numbers for a row
	// Scale is that of a model that predicts a Number.
	Scale Scale
	// MayLackLink is true if the format does not record the loss, so that a Number may be a logarithm.
	MayLackLink bool
	// OneVersusRest is true if the probabilities of the classes need not add up to 1.
	OneVersusRest bool
	// Numbered is true if the inputs are called f0, f1 … in order, as a library calls the columns of a matrix.
	Numbered bool
	// Unsupported is the reason why new jobs and imports must refuse the model, or nil.
	Unsupported error

	former *Model   // see Former
	owner  *Model   // set in a copy, to keep the original in the cache of Held
	ranges []string // LightGBM's feature_infos

	compute computer
	// LightGBM's lists of categories whose columns the file leaves open: open are the inputs that may have one.
	lists [][]string
	open  []int
}

// Values are those of one input, a row each: numbers, or texts where the input takes them. NaN is a missing number, "" a missing text.
type Values struct {
	Numbers []float64
	Texts   []string
}

// computer computes a model's outputs of n rows.
type computer interface {
	// predict writes predictions to dst [n × outputs].
	predict(dst []float64, in []Values, n int) error
	// logOdds writes ln(p/(1-p)) of one class to dst [n].
	logOdds(dst []float64, in []Values, n, class int) error
}

// MaxBytes is how long a file can be.
const MaxBytes = 512 << 20

// Known reports whether a file begins as one that is read here, or as a model of another kind, of which Read says how to export it.
func Known(data []byte) bool {
	return len(data) > 1 && (isLightGBM(data) || data[0] == '{' || data[0] == 0x08 && data[1] < 0x20 || mistaken(data) != nil) // ONNX: field 1, a small version
}

func isLightGBM(data []byte) bool {
	return bytes.HasPrefix(data, []byte("tree\n")) || bytes.HasPrefix(data, []byte("tree\r\n"))
}

// Read returns the model that a file holds. An error says what is wrong with it, and how to write one that is read.
func Read(data []byte) (m *Model, err error) {
	if len(data) > MaxBytes {
		return nil, tidemill.Invalid("a model file of %d bytes", fmt.Sprintf("at most %d MiB", MaxBytes>>20), len(data))
	}
	if err := mistaken(data); err != nil {
		return nil, err
	}
	defer func() { // a check that is missing must not end the process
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

// of completes m with what computes it.
func (m *Model) of(c computer) (*Model, error) {
	if m.compute = c; m.former != nil && m.former.compute == nil {
		_, _ = m.former.of(c)
	}
	if t, ok := c.(*treeModel); ok {
		for len(m.Inputs) < t.forest.Width() {
			m.Inputs = append(m.Inputs, Input{})
		}
	}
	return m, nil
}

// Predict writes what the model says of n rows to dst [n × Outputs]: as predict_proba and predict of the library that made it, but that a
// Binary one says the probability of the second class alone. in has the values of each input.
func (m *Model) Predict(dst []float64, in []Values, n int) error {
	if err := m.check(len(dst), n*m.Outputs, in, n); err != nil || n == 0 {
		return err
	}
	return m.compute.predict(dst, in, n)
}

// Score writes one number for each of n rows to dst, as another model reads it best: a class's log-odds ln(p/(1-p)), or the number that is
// predicted. Probabilities of 0 and 1, as forests say, are held at 2⁻²⁴. class is an output's place; a Binary model has the classes 0 and 1.
func (m *Model) Score(dst []float64, in []Values, n, class int) error {
	if err := m.check(len(dst), n, in, n); err != nil || n == 0 {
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
		return tidemill.Invalid("class %d of %d", "", class, m.Outputs)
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

func (m *Model) check(got, want int, in []Values, n int) error {
	if got != want || len(in) != len(m.Inputs) {
		return tidemill.Invalid("%d columns and room for %d numbers", fmt.Sprintf("the model reads %d columns and makes %d", len(m.Inputs), want), len(in), got)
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

// least is the smallest probability that log-odds are made of.
const least = 0x1p-24

// oddsOf returns ln(p/(1-p)).
func oddsOf(p float64) float64 {
	if p != p {
		return p
	}
	p = min(max(p, least), 1-least)
	return kernel.Log(p / (1 - p))
}

// numbered reports whether the inputs are called PREFIX0, PREFIX1 and so on.
func numbered(inputs []Input, prefix string) bool {
	for i := range inputs {
		if inputs[i].Name != prefix+strconv.Itoa(i) {
			return false
		}
	}
	return true
}

// float32Of rounds to float32, and keeps what is missing.
func float32Of(v float64) float64 {
	if math.IsNaN(v) {
		return v
	}
	return float64(float32(v))
}

// Says describes the predictions in a few words.
func (m *Model) Says() string {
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
