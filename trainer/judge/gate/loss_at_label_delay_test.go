package gate

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

// marking returns a line with a label delay of 400 ms that has received a version after every 100 rows, at the given
// times.
func marking(t *testing.T, times ...int64) *Line {
	t.Helper()
	l := newTestLine(t, Config{Delay: tidemill.Delay{Time: 400 * time.Millisecond}}, nil)
	for i, at := range times {
		n := int64(i + 1)
		if _, err := l.Step(Offer{Version: n, Cut: tidemill.Cut{100 * n}, Last: true, Mechanics: fine, Time: at, Examples: 100 * n}); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func TestMarks(t *testing.T) {
	for name, c := range map[string]struct{ times, want []int64 }{
		"one per quarter of the delay": {[]int64{0, 50, 99, 100, 150, 230}, []int64{1, 4, 6}},
		"the newest six":               {[]int64{0, 100, 200, 300, 400, 500, 600, 700}, []int64{3, 4, 5, 6, 7, 8}},
		"a time far ahead":             {[]int64{0, 100, math.MaxInt64, 150, 200}, []int64{1, 2, 3, 5}},
		"is dropped like any other":    {[]int64{math.MaxInt64, 0, 100, 200, 300, 400, 500}, []int64{2, 3, 4, 5, 6, 7}},
		"no time":                      {[]int64{0, NoTime, 100}, []int64{1, 3}},
	} {
		var got []int64
		for _, m := range marking(t, c.times...).Marks() {
			got = append(got, m.Version)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v are marked, want %v", name, got, c.want)
		}
	}
}

func TestMarked(t *testing.T) {
	l := marking(t, 100, 200, 300, 400, 500, 600)
	for name, c := range map[string]struct{ offset, at, want int64 }{
		"one delay older":                     {600, 600, 2},
		"the nearest, older":                  {640, 640, 2},
		"the nearest, newer":                  {660, 660, 3},
		"a first version says little":         {600, 500, 0},
		"none is old enough":                  {600, 250, 0},
		"the nearest was trained on the row":  {350, 900, 3},
		"all were trained on the row":         {50, 600, 0},
		"all are too old":                     {700, 5000, 0},
		"too old, but just before in the log": {610, 5000, 6},
		"no time":                             {600, NoTime, 0},
	} {
		if got := l.Marked(0, c.offset, c.at); got != c.want {
			t.Errorf("%s: version %d, want %d", name, got, c.want)
		}
	}
}

func TestVersionTime(t *testing.T) {
	delay := tidemill.Delay{Time: 8 * time.Millisecond}
	for name, c := range map[string]struct {
		times []int64
		want  int64
	}{
		"in order":     {[]int64{10, 20, 30, 40, 50, 60, 70, 80}, 80},
		"one ahead":    {[]int64{10, 20, 30, math.MaxInt64, 50, 60, 70, 80}, 80},
		"one behind":   {[]int64{10, 20, 30, 40, 50, 60, 70, math.MinInt64 + 1}, 70},
		"mostly equal": {[]int64{5, 5, 5, 5, 5, 6}, 6},
		"missing":      {[]int64{NoTime, 7, NoTime}, 7},
		"none":         {[]int64{NoTime}, NoTime},
	} {
		if got := VersionTime(c.times, delay); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// late gives l n live rows on which the newest version is good, the baseline's loss is 0.7, and version 1 has the given
// loss.
func late(t *testing.T, l *Line, n int, loss float32) (outs []Outcome) {
	t.Helper()
	for range n {
		outs = append(outs, rows(t, l, 1, 0.7, 0.3, 0.3)...)
		more, err := l.Step(Delayed{By: 1, Live: true, Loss: []float32{loss}, Prior: []float32{0.7}})
		if err != nil {
			t.Fatal(err)
		}
		outs = append(outs, more...)
	}
	return outs
}

func TestVeto(t *testing.T) {
	l := marking(t, 0)
	late(t, l, 300, 0.5)
	if f := l.Served(); f.Version != 1 || !f.AtDelay || math.Abs(f.Loss-0.5) > 1e-6 {
		t.Fatalf("%+v", f)
	}
	if outs := slices.Concat(late(t, l, 1, float32(math.Inf(1))), late(t, l, 300, 0.5)); len(outs) > 0 {
		t.Fatalf("one row has decided: %+v", outs)
	}
	if outs := late(t, l, 130, 1.2); len(outs) > 0 {
		t.Fatalf("65 nats have decided, although the line has gained 70 within two delays: %+v", outs)
	}
	outs := late(t, l, 400, 1.2)
	if len(outs) != 1 || !outs[0].Decision.Withdrawn || outs[0].Decision.Evidence[0].Name != CheckDelayed || l.Champion().Version != 0 {
		t.Fatalf("%+v", outs)
	}
	if f := l.Served(); f.Of != tidemill.OfConstant || f.Loss != f.Baseline || f.VersionsLoss < 1.1 {
		t.Errorf("%+v", f)
	}
	outs, err := l.Step(Offer{Version: 2, Cut: l.Counted(), Mechanics: fine, Time: 100})
	if s := l.Standings(); err != nil || len(outs) > 0 || !strings.Contains(s[0].Reason, "at the label delay of 400ms") {
		t.Fatalf("%+v, %+v, %v", outs, s, err)
	}

	// A judge that resumes from the stored state makes the same decisions.
	data, err := json.Marshal(l.s)
	var state LineState
	if err != nil || json.Unmarshal(data, &state) != nil {
		t.Fatal(err)
	}
	again := newTestLine(t, Config{Delay: l.cfg.Delay}, &state)
	if !reflect.DeepEqual(again.Served(), l.Served()) || !reflect.DeepEqual(again.Marks(), l.Marks()) {
		t.Errorf("after a restart: %+v, before: %+v", again.Served(), l.Served())
	}
	for _, l := range []*Line{l, again} {
		late(t, l, 20, 0.5)
		if l.Champion().Version != 0 {
			t.Error("the line has returned after 4 nats")
		}
		late(t, l, 200, 0.5)
		if l.Champion().Version != 2 {
			t.Errorf("version %d serves", l.Champion().Version)
		}
	}
}

// Gains from more than two delays ago do not postpone a veto.
func TestVetoOfAnOldLine(t *testing.T) {
	l := marking(t, 0)
	late(t, l, 5000, 0.2)
	for n := range int64(2 * marksPerDelay) {
		if _, err := l.Step(Offer{Version: n + 2, Cut: l.Counted(), Mechanics: fine, Time: 100 * (n + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	late(t, l, 105, 1.2)
	if l.Champion().Version != 0 {
		t.Errorf("version %d serves", l.Champion().Version)
	}
}

func TestVetoLeavesAChoiceByHand(t *testing.T) {
	l := marking(t, 0)
	if _, err := l.Step(ByHand{Version: 1, Cut: tidemill.Cut{100}, Kind: KindPromote, By: "ann", Why: "test", Mechanics: fine}); err != nil {
		t.Fatal(err)
	}
	if outs := late(t, l, 400, 1.2); len(outs) > 0 || l.Served().Of != tidemill.OfVersion {
		t.Errorf("%+v, %+v", outs, l.Served())
	}
}

func TestDelayedIsChecked(t *testing.T) {
	good := Delayed{By: 1, Loss: []float32{1}, Prior: []float32{1}}
	if _, err := newTestLine(t, Config{}, nil).Step(good); err == nil {
		t.Error("a line without a delay has taken delayed losses")
	}
	if _, err := marking(t, 0).Step(Delayed{By: 1, Loss: good.Loss}); err == nil {
		t.Error("losses without the baseline's were taken")
	}
}

// The served loss covers the newest third of the stream, within its bounds, and its state stays small.
func TestNewestRows(t *testing.T) {
	for _, c := range []struct{ rows, stride, want float64 }{{60, 1, 60}, {250, 1, 100}, {9000, 1, 3000}, {9000, 20, 3000}, {1e6, 1, maxFigureRows}} {
		var w recentMeanLosses
		for i := range int(c.rows) {
			w.add(1, float64(i), 1, c.stride)
		}
		m := w.means()
		if got := float64(m.Rows); math.Abs(got-c.want) > 0.15*c.want || math.Abs(m.Newest-(c.rows-(got+1)/2)) > 1e-6*c.rows || len(w.Closed) > 2*figureBlocks {
			t.Errorf("of %g rows: %+v in %d blocks, want about the last %g", c.rows, m, len(w.Closed), c.want)
		}
	}
}

// If the accounts reject a job with the delay forever at the end of a table, the job is compared with a baseline that
// has stopped learning.
func TestLastVersionAgainstAFrozenBaseline(t *testing.T) {
	const n = 1000
	all := func(x float32) []float32 { return slices.Repeat([]float32{x}, n) }
	labels := make([]float32, n)
	for i := range labels {
		labels[i] = float32(i % 2)
	}
	for frozen, want := range map[float32]string{0.7: tidemill.Published, 0.601: tidemill.Held} {
		l := newTestLine(t, Config{Delay: tidemill.Delay{Forever: true}}, nil)
		var last string
		for _, e := range []Event{
			Offer{Version: 1, Cut: tidemill.Cut{n}, Ready: tidemill.Cut{2 * n}, Mechanics: fine},
			Answered{Range: tidemill.Range{First: n, Next: 2 * n}, By: 1, Labels: labels, Newest: all(0.6), Prior: all(0.5)},
			Delayed{By: 1, Early: true, Loss: all(0.6), Prior: all(frozen)},
			Offer{Version: 2, Cut: tidemill.Cut{2 * n}, Last: true, Mechanics: fine},
			End{},
		} {
			out, err := l.Step(e)
			if err != nil {
				t.Fatal(err)
			}
			for _, o := range out {
				last = o.Decision.Decision
			}
		}
		if last != want {
			t.Errorf("against a frozen baseline with loss %v, the last version is %s, want %s", frozen, last, want)
		}
	}
}
