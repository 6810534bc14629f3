package diskspace

import "gocloud.dev/blob"

// Crowded is what the driver of an object store offers (blob.Bucket.As) that knows its disk: whether so little room is left there that
// what is kept for convenience has to go.
type Crowded func() bool

// IsCrowded asks a store. One that does not know its disk, such as a bucket of a cloud, is not crowded.
func IsCrowded(b *blob.Bucket) bool {
	var crowded Crowded
	return b.As(&crowded) && crowded()
}

// Crowds reports whether old versions have to make room. Where topics lie on the same disk they take whatever is free, so it is the
// stream that says whether it lacks any, and others matter only if there are many.
func (s State) Crowds(level Level) bool {
	if s.Limit == 0 {
		// The disk has no topics, so the spare is that of the whole disk, however much other files have taken.
		return s.Total > 0 && s.Free < 2*Spare(s.Total, s.Total)
	}
	return level > Roomy && s.Total-s.Free-s.Stored > s.Total/4
}
