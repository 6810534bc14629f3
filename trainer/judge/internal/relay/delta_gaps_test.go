package relay

import (
	"errors"
	"testing"
	"time"
)

func TestOnlyALastingGapIsWarnedOf(t *testing.T) {
	var r Relay
	if !r.isPassingGap(r.setDeltaGapReason(errAwaitsSnapshot)) {
		t.Error("a new gap that the next snapshot closes is warned of")
	}
	if r.isPassingGap(r.setDeltaGapReason(errors.New("the store is down"))) {
		t.Error("another gap is not warned of")
	}
	r.gapSince = time.Now().Add(-quietGap)
	if r.isPassingGap(r.setDeltaGapReason(errAwaitsSnapshot)) {
		t.Error("a gap that has outlasted several snapshots is not warned of")
	}
}
