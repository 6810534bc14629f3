package onnx

import (
	"slices"
	"strconv"
)

// inputTracingRow is a single row in which each input has a unique value, so that the input can be recognized inside the graph.
type inputTracingRow struct{}

const firstMarker = 1 << 23 // marker values are small enough to be exact in float32

func (inputTracingRow) Numbers(i int) []float64 { return []float64{float64(firstMarker + i)} }
func (inputTracingRow) Texts(i int) []string    { return []string{strconv.Itoa(firstMarker + i)} }

// findInputCategories finds the inputs that the graph passes unchanged to a OneHotEncoder or LabelEncoder, and sets their
// Categories to the values that the encoder knows.
func (g *Graph) findInputCategories() {
	m := newRunContext()
	m.trace = func(n *node, in []*tensor) {
		var known []string
		switch {
		case n == nil:
			return
		case n.op == "OneHotEncoder":
			known = slices.Concat(n.attrs["cats_strings"].strings, mapSlice(n.attrs["cats_int64s"].ints, func(v int64) string { return strconv.FormatInt(v, 10) }))
		case n.op == "LabelEncoder":
			known = formatElements(n.labelEncoderAttr("key"))
		default:
			return
		}
		for _, text := range formatElements(in[0]) {
			// An imputer of text is also exported as an encoder, with one value. So ignore encoders of one value, and
			// keep the longest list found for each input.
			if i, _ := strconv.Atoi(text); i >= firstMarker && i < firstMarker+len(g.Inputs) && len(known) > max(1, len(g.Inputs[i-firstMarker].Categories)) {
				g.Inputs[i-firstMarker].Categories = known
			}
		}
	}
	_, _ = g.run(m, inputTracingRow{}, 0, 1) // errors are ignored, because a later op may fail on the marker values
}
