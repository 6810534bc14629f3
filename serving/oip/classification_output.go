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

// inferResult is the result of a request: predictions, or class labels if the request asked for classification.
type inferResult struct {
	*serving.Answer
	outputs []string // names of the requested outputs; empty means all that the model gives
	labels  []string // class labels, [rows × width]; nil unless classification was requested
	width   int
	fresh   bool // include the version's creation time and watermark in the response
}

// outputNames returns the names of the answer's outputs, in order.
func (r *inferResult) outputNames() []string {
	if r.outputs != nil {
		return r.outputs
	}
	all := []string{serving.OutputName}
	for i := range r.Made {
		all = append(all, r.Made[i].Name)
	}
	return all
}

// extraOutput returns the extra output with the given name, or nil if the name refers to the prediction.
func (r *inferResult) extraOutput(output string) *serving.Made {
	for i := range r.Made {
		if r.Made[i].Name == output {
			return &r.Made[i]
		}
	}
	return nil
}

// shape returns the shape of the prediction tensor: [rows], or [rows, outputs] if there are several outputs.
func (r *inferResult) shape() []int64 {
	switch {
	case r.labels != nil:
		return []int64{int64(r.Rows), int64(r.width)}
	case r.Outputs == 1:
		return []int64{int64(r.Rows)}
	}
	return []int64{int64(r.Rows), int64(r.Outputs)}
}

// replaceWithTopClasses replaces the predictions with each row's most likely classes, in Triton's format: strings
// "score:index:label", the most likely first.
func (r *inferResult) replaceWithTopClasses(most int) error {
	names := r.Classes
	if names == nil {
		return tidemill.Invalid("the parameter classification is set, but model %s predicts a number, not classes", "leave it out", r.Model)
	}
	r.width = min(most, len(names))
	r.labels = make([]string, 0, r.Rows*r.width)
	order := make([]int, len(names))
	for i := range r.Rows {
		scores := r.Values[i*r.Outputs : (i+1)*r.Outputs]
		if r.Outputs == 1 { // a binary model outputs only the probability of the second class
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

// datatype returns the datatype of the prediction tensor.
func (r *inferResult) datatype() string {
	if r.labels != nil {
		return "BYTES"
	}
	return r.Datatype()
}

// rawPredictions returns the prediction tensor in binary form.
func (r *inferResult) rawPredictions() []byte {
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

// applyOutputParameter validates and applies a parameter of a requested output. It rejects unsupported parameters that would
// change the response.
func (r *request) applyOutputParameter(name string, p parameter) error {
	switch name {
	case paramClasses:
		if p.kind != 'i' || p.i < 0 {
			return tidemill.Invalid("parameter classification", "give the number of most likely classes to return")
		}
		r.classes = int(min(p.i, 1<<20))
	case "shared_memory_region", "shared_memory_byte_size", "shared_memory_offset":
		return errShared
	}
	return nil
}

var errShared = tidemill.Invalid("tensors in shared memory are not supported", "send them with the request, and take them from the answer")
