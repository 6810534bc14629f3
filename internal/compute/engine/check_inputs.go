package engine

import "github.com/tidemill/tidemill"

// Span returns the range [lo, hi) of IDs that belongs to example i.
func (in *Inputs) Span(i int) (lo, hi int32) {
	return in.Offsets[i*in.Fields], in.Offsets[(i+1)*in.Fields]
}

// Value returns the value of IDs[j], or 1 if Values is empty.
func (in *Inputs) Value(j int32) float32 {
	if len(in.Values) == 0 {
		return 1
	}
	return in.Values[j]
}

// Check verifies that the batch's slices have consistent lengths and, if labels is true, that each example has a label.
// Drivers rely on this and do not check again, so code that fills or decodes Inputs must call Check. The error wraps
// tidemill.ErrInvalid.
func (in *Inputs) Check(labels bool) error {
	switch {
	case in.N < 0 || in.Fields < 0 || in.Width < 0:
		return tidemill.Invalid("inputs have a negative size: %d examples, %d fields and %d dense numbers", "", in.N, in.Fields, in.Width)
	case len(in.Dense) != in.N*in.Width:
		return tidemill.Invalid("inputs have %d dense numbers instead of %d×%d", "", len(in.Dense), in.N, in.Width)
	case len(in.Offsets) != in.N*in.Fields+1 || in.Offsets[0] != 0:
		return tidemill.Invalid("inputs have %d offsets; expected %d×%d+1 offsets that start with 0", "", len(in.Offsets), in.N, in.Fields)
	case int(in.Offsets[len(in.Offsets)-1]) != len(in.IDs):
		return tidemill.Invalid("inputs have %d ids, but the offsets end at %d", "", len(in.IDs), in.Offsets[len(in.Offsets)-1])
	case len(in.Values) != 0 && len(in.Values) != len(in.IDs):
		return tidemill.Invalid("inputs have %d values for %d ids", "", len(in.Values), len(in.IDs))
	case len(in.Weights) != 0 && len(in.Weights) != in.N:
		return tidemill.Invalid("inputs have %d weights for %d examples", "", len(in.Weights), in.N)
	case labels && len(in.Labels) != in.N:
		return tidemill.Invalid("inputs have %d labels for %d examples", "", len(in.Labels), in.N)
	}
	for i := 1; i < len(in.Offsets); i++ {
		if in.Offsets[i] < in.Offsets[i-1] {
			return tidemill.Invalid("input offsets decrease at index %d", "", i)
		}
	}
	return nil
}
