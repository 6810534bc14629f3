package snapshot

import "testing"

// The manifest of an earlier release keeps its meaning when it is stored again, as an export does.
func TestOldVersionManifestIsStoredAgain(t *testing.T) {
	record, err := EncodeChecksummed(map[string]any{"format": 3, "spec": map[string]any{"rules": 4}})
	for range 2 {
		must(t, err)
		m, decodeErr := decodeVersionManifest(record)
		must(t, decodeErr)
		if f := m.Spec.Former; !m.Thin || !f.NoNearbyWeeks || f.NoQuantiles {
			t.Fatalf("%+v", m)
		}
		record, err = EncodeChecksummed(m)
	}
}

// Stored jobs depend on these sizes.
func TestSpreadingBlockSize(t *testing.T) {
	for n, want := range map[int]int{1: 0, 1024: 0, 1025: 1024, 221 * 64: 1024, 32 << 10: 1024, 32<<10 + 1: 2048, 256 << 10: 8192, 256<<10 + 1: 0} {
		if got := SpreadingBlockSize(n); got != want {
			t.Errorf("a tensor of %d values gets blocks of %d, want %d", n, got, want)
		}
	}
}
