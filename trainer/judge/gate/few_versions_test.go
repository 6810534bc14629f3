package gate

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// learnFile gives l the versions of a file of 6,000 rows at 3,000, 4,000 and 5,000 rows, each with the following 1,000 rows.
// On these rows the baseline has a loss of 0.7, and the versions have the given ones. It returns all outcomes.
func learnFile(t *testing.T, l *Line, losses [3]float32) (outs []Outcome) {
	t.Helper()
	labels := slices.Repeat([]float32{0, 1}, 500)
	for i, loss := range losses {
		version, cut := int64(i+1), int64(3000+1000*i)
		for _, e := range []Event{
			Offer{Version: version, Cut: tidemill.Cut{cut}, Ready: tidemill.Cut{6000}, Examples: cut, Mechanics: fine},
			Answered{By: version, Labels: labels, Prior: slices.Repeat([]float32{0.7}, 1000), Newest: slices.Repeat([]float32{loss}, 1000)},
		} {
			more, err := l.Step(e)
			if err != nil {
				t.Fatal(err)
			}
			outs = append(outs, more...)
		}
	}
	return outs
}

func TestFewVersionsServeOnlyAtTheEnd(t *testing.T) {
	last := Offer{Version: 4, Cut: tidemill.Cut{6000}, Examples: 6000, Last: true, Mechanics: fine}
	damaged := last
	damaged.Worse = slices.Repeat([]float64{20}, 5)
	for name, c := range map[string]struct {
		losses [3]float32
		ending []Event
		serves int64
	}{
		"the last version passes":      {[3]float32{0.4, 0.4, 0.4}, []Event{last}, 4},
		"the first version is bad":     {[3]float32{0.8, 0.4, 0.4}, []Event{last}, 4},
		"the last version is rejected": {[3]float32{0.4, 0.4, 0.4}, []Event{damaged, End{}}, 3},
		"the job is interrupted":       {[3]float32{0.4, 0.4, 0.4}, []Event{End{}}, 3},
		"no version is good":           {[3]float32{0.8, 0.8, 0.8}, []Event{last, End{}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newTestLine(t, Config{FewVersions: true}, nil)
			hasRecord := func(o Outcome) bool { return o.Champion != nil }
			outs := learnFile(t, l, c.losses)
			if slices.ContainsFunc(outs, hasRecord) {
				t.Fatalf("a version serves before the last one: %+v", outs)
			}
			for _, e := range c.ending {
				more, err := l.Step(e)
				if err != nil {
					t.Fatal(err)
				}
				outs = append(outs, more...)
			}
			records := slices.DeleteFunc(outs, func(o Outcome) bool { return !hasRecord(o) })
			if l.Champion().Version != c.serves || int64(len(records)) != min(1, c.serves) {
				t.Fatalf("version %d serves after %d champion records, want version %d", l.Champion().Version, len(records), c.serves)
			}
			if c.serves != 0 && !strings.Contains(records[0].Decision.Reason, "over 3,000 rows") {
				t.Errorf("the reason does not cover all tested rows: %s", records[0].Decision.Reason)
			}
			if rows := l.Served().Rows; rows < 1900 || rows > 2200 {
				t.Errorf("the served loss covers %d rows, want the last third of 6,000", rows)
			}
		})
	}
}
