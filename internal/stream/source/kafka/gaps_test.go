package kafka

import (
	"encoding/binary"
	"testing"
)

// batch returns the header of a record batch with the given number of records. The records are omitted because the
// function under test, hole, reads only headers.
func batch(base int64, records int) []byte {
	b := make([]byte, batchHeader)
	binary.BigEndian.PutUint64(b, uint64(base))
	binary.BigEndian.PutUint32(b[8:], batchHeader-12)
	b[batchMagic] = 2
	binary.BigEndian.PutUint32(b[batchDelta:], uint32(records-1))
	binary.BigEndian.PutUint32(b[batchRecords:], uint32(records))
	return b
}

// TestFences checks the offsets that Redpanda hides. They are not reported as compacted rows, and do not block a reader
// at the end of the log. Records that arrive late are not skipped.
func TestFences(t *testing.T) {
	log := append(batch(0, 3), batch(4, 2)...)
	if from, to, found := firstOffsetGap(log, 0, false); !found || from != 3 || to != 4 {
		t.Errorf("a hole [%d,%d): %v", from, to, found)
	}
	if from, to, found := firstOffsetGap(log, 0, true); found {
		t.Errorf("a fence is a hole [%d,%d)", from, to)
	}
	var g endOfLogGapDetector
	for range gapFetches {
		if next := g.resumeOffset(6, 6, 7); next != 6 {
			t.Fatalf("passed over to %d at once", next)
		}
	}
	if next := g.resumeOffset(6, 6, 9); next != 7 {
		t.Errorf("passed over to %d: what came since may be a record", next)
	}
	if next := g.resumeOffset(7, 9, 9); next != 9 {
		t.Errorf("records up to 9 lead to %d", next)
	}
	for range 2 * gapFetches {
		if next := g.resumeOffset(9, 9, 9+2*maxGap); next != 9 {
			t.Fatalf("a broker that is late loses records up to %d", next)
		}
	}
}
