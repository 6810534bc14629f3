package diskspace

import "gocloud.dev/blob"

// NearlyFullFunc reports whether an object store's disk is so full that optional files, such as old versions, must be deleted.
// Storage drivers that can measure their disk provide this function through blob.Bucket.As.
type NearlyFullFunc func() bool

// IsNearlyFull reports whether a store's disk is nearly full. It returns false for a store that cannot tell, such as a
// cloud bucket.
func IsNearlyFull(b *blob.Bucket) bool {
	var crowded NearlyFullFunc
	return b.As(&crowded) && crowded()
}

// MustDeleteVersions reports whether old versions must be deleted to free space. If topics share the disk, they expand into all
// free space. In that case old versions are deleted only if the stream is short of space and other files take more than
// a quarter of the disk.
func (s DiskMeasurement) MustDeleteVersions(level Level) bool {
	if s.Limit == 0 {
		// The disk has no topics, so compute the spare space from the whole disk, regardless of other files.
		return s.Total > 0 && s.Free < 2*HeadroomBytes(s.Total, s.Total)
	}
	return level > Roomy && s.Total-s.Free-s.Stored > s.Total/4
}
