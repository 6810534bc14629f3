package gate

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// A version that reads a corrected column stops serving, although its losses are the lowest.
func TestCorrectedAnchorStopsServing(t *testing.T) {
	for name, c := range map[string]struct {
		newest    float32
		corrected string
		byHand    bool
		want      int64
	}{
		"the job beats the baseline": {newest: 0.5, corrected: "t.x", want: 3},
		"it does not":                {newest: 0.7, corrected: "t.x", want: 0},
		"nothing is corrected":       {newest: 0.5, want: 1},
		"an operator's choice":       {newest: 0.5, corrected: "t.x", byHand: true, want: 1},
	} {
		l := newTestLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}, ByHand: c.byHand}, nil)
		l.SetAnchorOutside(true)
		offered(t, l, 2)
		rows(t, l, 300, 0.7, c.newest, 0.2)
		outs, err := l.Step(Offer{Version: 3, Cut: tidemill.Cut{0}, Last: true, Mechanics: fine, Corrected: c.corrected})
		if err != nil {
			t.Fatal(err)
		}
		last := outs[len(outs)-1]
		if c.want != 1 && (last.Champion == nil || last.Champion.Anchor == 1) {
			t.Errorf("%s: the champion record is %+v", name, last.Champion)
		}
		if c.want == 0 && !strings.Contains(last.Decision.Reason, "withdrawn: version 1 reads column t.x") {
			t.Errorf("%s: the reason is %q", name, last.Decision.Reason)
		}
		rows(t, l, 300, 0.7, c.newest, 0.2)
		if got := l.Champion().Version; got != c.want {
			t.Errorf("%s: version %d serves, want %d", name, got, c.want)
		}
	}
}
