package snapshot

import "testing"

// Stored jobs depend on these sizes.
func TestSpreadingBlockSize(t *testing.T) {
	for n, want := range map[int]int{1: 0, 1024: 0, 1025: 1024, 221 * 64: 1024, 32 << 10: 1024, 32<<10 + 1: 2048, 256 << 10: 8192, 256<<10 + 1: 0} {
		if got := SpreadingBlockSize(n); got != want {
			t.Errorf("a tensor of %d values gets blocks of %d, want %d", n, got, want)
		}
	}
}
