package nats

import "testing"

// A reader has seen an emptied log, and an append of the same process finishes before the reader has found its end.
func TestAppendOvertakesTheEndOfAnEmptiedLog(t *testing.T) {
	p := &partition{known: LogEnd{Seq: 5, Next: 200}}
	end, err := p.endOfEmptiedLog(t.Context(), 4)
	if err != nil || end != (logEndPosition{seq: 5, next: 200}) {
		t.Fatalf("the end is %+v, %v", end, err)
	}
}
