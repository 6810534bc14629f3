package progress

import (
	"encoding/binary"
	"iter"
	"math"

	"github.com/tidemill/tidemill"
)

// An Outcome records one example's prediction, label and loss.
type Outcome struct {
	// Score is the probability of the positive class for a binary label, the predicted value for regression, and the
	// probability of the true class for a multiclass label. If the task supplies its baseline, it is the baseline's loss.
	Score   float32
	Label   float32 // the label: 0 or 1, the numeric value, or the class index
	Loss    float32
	Correct bool // true if the predicted class was right; always false for regression
}

const outcomeBytes = 13

// AppendEncodedOutcomes appends the wire form of a batch's outcomes: 13 bytes each, little-endian
// score, label, loss, and the correct flag.
func AppendEncodedOutcomes(dst []byte, outs []Outcome) []byte {
	for _, o := range outs {
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(o.Score))
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(o.Label))
		dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(o.Loss))
		var c byte
		if o.Correct {
			c = 1
		}
		dst = append(dst, c)
	}
	return dst
}

// AppendExampleWeights appends the weights of a batch's examples, 4 bytes each. It appends nothing if all weights are 1.
func AppendExampleWeights(dst []byte, weights []float32) []byte {
	for _, w := range weights {
		if w == 1 {
			continue
		}
		for _, w := range weights {
			dst = binary.LittleEndian.AppendUint32(dst, math.Float32bits(w))
		}
		break
	}
	return dst
}

func decodeOutcomeAt(data []byte, i int) Outcome {
	b := data[i*outcomeBytes:]
	return Outcome{
		Score:   math.Float32frombits(binary.LittleEndian.Uint32(b)),
		Label:   math.Float32frombits(binary.LittleEndian.Uint32(b[4:])),
		Loss:    math.Float32frombits(binary.LittleEndian.Uint32(b[8:])),
		Correct: b[12] != 0,
	}
}

// NewOutcome builds the Outcome of one example from its predictions, label and loss. pred has one value, or one per class
// for a multiclass label.
func NewOutcome(labelType string, pred []float32, label, loss float32) Outcome {
	o := Outcome{Label: label, Loss: loss}
	switch labelType {
	case tidemill.Multiclass:
		best := 0
		for k, p := range pred {
			if p > pred[best] {
				best = k
			}
		}
		if k := int(label); k >= 0 && k < len(pred) {
			o.Score = pred[k]
			o.Correct = k == best
		}
	case tidemill.Regression:
		o.Score = pred[0]
	default:
		o.Score = pred[0]
		o.Correct = (pred[0] >= 0.5) == (label >= 0.5)
	}
	return o
}

// DecodeOutcomes iterates over the outcomes that AppendEncodedOutcomes wrote, with their indexes. It ignores an incomplete outcome
// at the end.
func DecodeOutcomes(data []byte) iter.Seq2[int, Outcome] {
	return func(yield func(int, Outcome) bool) {
		for i := range len(data) / outcomeBytes {
			if !yield(i, decodeOutcomeAt(data, i)) {
				return
			}
		}
	}
}
