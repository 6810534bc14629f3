package oip

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving"
)

// answer is what a request gets: predictions, or labels where classes were asked for.
type answer struct {
	*serving.Answer
	outputs []string // that were requested; none means the prediction
	labels  []string // [rows × width]
	width   int
	fresh   bool // say how fresh the version is
}

// names are those of the answer's outputs, in their order.
func (r *answer) names() []string {
	if r.outputs == nil {
		return []string{serving.OutputName}
	}
	return r.outputs
}

// made returns the column of a name that the version has made; nil: it is the prediction.
func (r *answer) made(output string) *serving.Made {
	for i := range r.Made {
		if r.Made[i].Name == output {
			return &r.Made[i]
		}
	}
	return nil
}

// shape of the answer's tensor: [rows], or [rows, outputs] for more than one.
func (r *answer) shape() []int64 {
	switch {
	case r.labels != nil:
		return []int64{int64(r.Rows), int64(r.width)}
	case r.Outputs == 1:
		return []int64{int64(r.Rows)}
	}
	return []int64{int64(r.Rows), int64(r.Outputs)}
}

// classify replaces the predictions by the most likely classes of each row, as clients of Triton ask for them: texts
// "score:index:label", the most likely first.
func (r *answer) classify(most int) error {
	names := r.Classes
	if names == nil {
		return tidemill.Invalid("parameter classification, and model %s predicts a number, not classes", "leave it out", r.Model)
	}
	r.width = min(most, len(names))
	r.labels = make([]string, 0, r.Rows*r.width)
	order := make([]int, len(names))
	for i := range r.Rows {
		scores := r.Values[i*r.Outputs : (i+1)*r.Outputs]
		if r.Outputs == 1 { // the probability of the second of two
			scores = []float32{1 - scores[0], scores[0]}
		}
		for k := range order {
			order[k] = k
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(scores[b], scores[a]) })
		for _, k := range order[:r.width] {
			r.labels = append(r.labels, strconv.FormatFloat(float64(scores[k]), 'f', 6, 32)+":"+strconv.Itoa(k)+":"+names[k])
		}
	}
	return nil
}

// datatype of the answer's tensor.
func (r *answer) datatype() string {
	if r.labels != nil {
		return "BYTES"
	}
	return r.Datatype()
}

// raw is the answer's tensor as bytes.
func (r *answer) raw() []byte {
	var b []byte
	if r.labels == nil && r.Offset == 0 {
		return rawFloat32(r.Values)
	}
	for _, x := range r.Wide() {
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(x))
	}
	for _, l := range r.labels {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(l))), l...)
	}
	return b
}

// takeOutput checks a parameter of a requested output and applies it. One that would change the answer and is not understood
// here is refused.
func (r *request) takeOutput(name string, p parameter) error {
	switch name {
	case paramClasses:
		if p.kind != 'i' || p.i < 0 {
			return tidemill.Invalid("parameter classification", "it is how many of the most likely classes to answer with")
		}
		r.classes = int(min(p.i, 1<<20))
	case "shared_memory_region", "shared_memory_byte_size", "shared_memory_offset":
		return errShared
	}
	return nil
}

var errShared = tidemill.Invalid("tensors in shared memory are not supported", "send them with the request, and take them from the answer")
