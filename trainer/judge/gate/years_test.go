package gate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// serving returns a Line gate in which version 1 serves and has been scored on its first rows.
func serving(t *testing.T) *Line {
	t.Helper()
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, leastJudged+youngRows, 0.75, 0.5, 0.5)
	if l.Champion().Version != 1 {
		t.Fatalf("version %d serves", l.Champion().Version)
	}
	return l
}

// rowsUntilWithdrawn feeds rows on which each version trails the baseline by one nat, and returns how many it takes
// until a withdrawal.
func rowsUntilWithdrawn(t *testing.T, l *Line) (n int, last Outcome) {
	t.Helper()
	for n = 1; n < 1000; n++ {
		if outs := rows(t, l, 1, 0.75, 1.75, 1.75); len(outs) > 0 {
			return n, outs[0]
		}
	}
	return n, last
}

// The threshold for a withdrawal grows with the earlier peaks of summed excess loss, up to mostLimit.
func TestLimitFollowsTheRecord(t *testing.T) {
	for _, c := range []struct{ record, want int }{{0, 9}, {5, 14}, {40, 49}, {145, 151}} {
		l := serving(t)
		for high := 1; high <= c.record; high++ { // each run of bad rows is a little worse than the previous one
			rows(t, l, high, 0.75, 1.75, 1.75)
			rows(t, l, 1, 1000, 0.5, 0.5)
		}

		n, o := rowsUntilWithdrawn(t, l)
		if n != c.want || !o.Decision.Withdrawn {
			t.Errorf("record %d: withdrawn after %d rows, want %d: %+v", c.record, n, c.want, o.Decision)
		}
		// The reason for a withdrawal gives the rows and losses of the bad period, not all those since the last
		// takeover.
		v := o.Decision.Evidence[0].Values
		if v["rows"] != float64(n) || v["loss"] != 1.75 || v["constant_loss"] != 0.75 || !strings.Contains(o.Decision.Reason, "1.75 against 0.75") {
			t.Errorf("record %d: %q, %v", c.record, o.Decision.Reason, v)
		}
	}
}

// A short run of bad rows withdraws a stored version, but not a version with live updates, which learns from these
// rows. The higher threshold for live updates does not apply to serving again after a withdrawal.
func TestLiveUpdatesGetRoomToRecover(t *testing.T) {
	for updated, want := range map[bool]int{false: lostLimit + 1, true: updatedLimit + 1} {
		l := serving(t)
		rowsUntilSwitch := func(loss float32) (n int) {
			for was := l.Frozen(); l.Frozen() == was && n < 1000; n++ {
				at := l.Counted()[0]
				if _, err := l.Step(Answered{
					Range: tidemill.Range{First: at, Next: at + 1}, By: 1, Live: true, Updated: updated,
					Prior: []float32{1}, Newest: []float32{loss}, Labels: []float32{float32(at % 2)},
				}); err != nil {
					t.Fatal(err)
				}
			}
			return n
		}
		if n := rowsUntilSwitch(2); n != want {
			t.Errorf("updates %t: withdrawn after %d rows, want %d", updated, n, want)
		}
		if n, most := rowsUntilSwitch(0), lostLimit+2+int(debtShare*float64(want)+1); n > most {
			t.Errorf("updates %t: back after %d rows, want at most %d", updated, n, most)
		}
	}
}

// A state stored by an earlier release lacks the peaks of excess loss (LineState.Record). An import that serves in such
// a state is withdrawn at once if it fails, and is not replaced by an equally good version of the model's own job.
func TestStateOfAnEarlierRelease(t *testing.T) {
	load := func() *Line {
		var s LineState
		const stored = `{"serves":1,"newest":1,"kept":2,"counted":[1000000],"caught":true,"judged":1000000,"lost":[{},{},{}],"whole":[0,0,0],` +
			`"since":700000,"units":{"rows":1e6,"weight":1e6,"loss":7e5},"means":{"rows":900000,"weight":9e5,"newest":0.5,"constant":0.7},"label":{}}`
		if err := json.Unmarshal([]byte(stored), &s); err != nil {
			t.Fatal(err)
		}
		l := newTestLine(t, Config{Champion: Serving{Version: 2, Cut: tidemill.Cut{0}}}, &s)
		l.SetAnchorOutside(true)
		return l
	}
	if n, _ := rowsUntilWithdrawn(t, load()); n != 9 {
		t.Errorf("withdrawn after %d rows", n)
	}
	if outs := rows(t, load(), 20_000, 0.7, 0.5, 0.5); len(outs) != 0 {
		t.Errorf("an equal version: %+v", outs)
	}
}

// The last version of a table serves despite two bursts of high loss, unless it is itself worse than the baseline or
// most versions were.
func TestWholeRecord(t *testing.T) {
	for name, c := range map[string]struct {
		losses []float32 // each version's loss on the 100 rows after it; the baseline's is 0.7
		last   float64   // the last version's loss on the newest rows
		serves bool
	}{
		"two bursts":   {[]float32{3, 0.4, 0.4, 0.4, 0.4, 2}, 0.3, true},
		"diverged":     {[]float32{3, 0.4, 0.4, 0.4, 0.4, 2}, 2, false},
		"three bursts": {[]float32{3, 0.4, 0.4, 3, 0.4, 0.4, 3}, 0.3, false},
		"one lucky":    {[]float32{3, 0.1, 2}, 0.3, false},
	} {
		l := newTestLine(t, Config{}, nil)
		var outs []Outcome
		for i := range len(c.losses) + 1 {
			var err error
			outs, err = l.Step(Offer{Version: int64(i + 1), Cut: tidemill.Cut{int64(100 * i)}, Last: i == len(c.losses), Mechanics: fine, Loss: c.last, Baseline: 0.7})
			if err != nil {
				t.Fatal(err)
			}
			if i < len(c.losses) {
				pastRows(t, l, 100, 0.7, c.losses[i])
			}
		}
		if serves := l.Champion().Version != 0; serves != c.serves || serves && !strings.Contains(outs[len(outs)-1].Decision.Reason, "4 of 6 versions") {
			t.Errorf("%s: version %d serves after %+v", name, l.Champion().Version, outs)
		}
	}
}
