package relay

import "testing"

// A replica may subscribe after a version has become the champion, but while the judge still lists it as not serving
// (LocalJudge.Shadow). The replica must be woken when that changes, or it would lack the live updates until the next
// delta.
func TestEndOfShadowWakesFollowers(t *testing.T) {
	r := New(Config{Model: "m"})
	r.SetLocalJudge(LocalJudge{Shadow: 3, Wanted: true})
	r.changed.Store(false)
	news := r.wakeup
	r.SetLocalJudge(LocalJudge{Wanted: true})
	select {
	case <-news:
	default:
		t.Error("followers are not woken")
	}
	if !r.changed.Load() {
		t.Error("the champion record will not be read again")
	}
}
