package gate

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func newTestLine(t *testing.T, cfg Config, s *LineState) *Line {
	t.Helper()
	cfg.Model, cfg.Partitions, cfg.Gate.Prove = "m", 1, tidemill.ProveLine
	l, err := NewLine(cfg, true, s)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// offered offers a version to l. Its losses equal those of its predecessor, unless worse gives differences.
func offered(t *testing.T, l *Line, version int64, worse ...float64) []Outcome {
	t.Helper()
	outs, err := l.Step(Offer{Version: version, Cut: tidemill.Cut{0}, Last: true, Mechanics: fine, Worse: worse})
	if err != nil {
		t.Fatal(err)
	}
	return outs
}

var fine = Mechanics{Integrity: passedCheck, Finite: passedCheck, Loads: passedCheck, ParityRows: 1}

// rows makes l count n live rows with equal losses and alternating labels.
func rows(t *testing.T, l *Line, n int, constant, newest, kept float32) (outs []Outcome) {
	t.Helper()
	for range n {
		at := l.Counted()[0]
		e := Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: l.Newest().Version, Live: true,
			Prior: []float32{constant}, Newest: []float32{newest}, Labels: []float32{float32(at % 2)},
		}
		if l.Anchor().Version != 0 {
			e.Kept = []float32{kept}
		}
		more, err := l.Step(e)
		if err != nil {
			t.Fatal(err)
		}
		outs = append(outs, more...)
	}
	return outs
}

// TestLine takes a Line gate through each of its stages, and checks the decisions at each.
func TestLine(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	says := func(outs []Outcome, want ...string) {
		t.Helper()
		var got []string
		for _, o := range outs {
			s := o.Decision.Decision
			if o.Champion != nil {
				s += " " + o.Champion.Kind
			}
			got = append(got, s)
			if o.Decision.Reason == "" || o.State == nil {
				t.Errorf("%+v has no reason or no state", o.Decision)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("decided %q, want %q", got, want)
		}
	}
	serves := func(version int64) {
		t.Helper()
		if got := l.Champion().Version; got != version {
			t.Fatalf("version %d serves, want %d", got, version)
		}
	}
	says(offered(t, l, 1))
	if s := l.Standings(); len(s) != 1 || !strings.Contains(s[0].Reason, "0 labelled rows have been scored") {
		t.Errorf("%+v", s)
	}
	says(rows(t, l, 99, 0.7, 0.4, 0)) // the version is far ahead, but too few rows have been scored
	serves(0)
	says(rows(t, l, 1, 0.7, 0.4, 0), "published gate")
	serves(1)
	says(offered(t, l, 2), "published gate")
	serves(2)
	says(offered(t, l, 3, 20, 20, 20, 20, 20), "rejected", "published gate") // without its three worst rows, the version trails by 40 nats
	serves(2)
	says(rows(t, l, 50, 0.7, 0.4, 0.5))
	says(rows(t, l, 50, 0.7, 0.8, 0.4), "published rollback") // the anchor beats both the newest version and the baseline
	serves(1)
	says(offered(t, l, 4))
	serves(1)
	says(offered(t, l, 5), "superseded")
	says(rows(t, l, 50, 0.7, 0.1, 0.4), "published gate")
	serves(5)
	says(rows(t, l, 50, 0.2, 0.9, 0.8), "rejected withdraw")
	serves(0)
	outs, err := l.Step(ByHand{Version: 2, Cut: tidemill.Cut{0}, Kind: KindPromote, By: "ann", Why: "I know it", Mechanics: fine})
	if err != nil {
		t.Fatal(err)
	}
	says(outs, "published promote")
	says(rows(t, l, 200, 0.7, 0.1, 0.9)) // an operator's choice is not overridden
	says(offered(t, l, 6))
	serves(2)
	if s := l.Standings(); len(s) != 1 || !strings.Contains(s[0].Reason, "--newest") {
		t.Errorf("%+v", s)
	}
	if outs, err = l.Step(Release{By: "ann", Why: "over"}); err != nil {
		t.Fatal(err)
	}
	says(outs, "published gate")
	serves(6)
	if _, err := l.Step(Offer{Version: 6, Cut: tidemill.Cut{0}, Mechanics: fine}); err == nil {
		t.Error("a version is offered twice")
	}
	if _, err := l.Step(Answered{Range: tidemill.Range{First: 0, Next: 1}, By: 6, Live: true}); err == nil {
		t.Error("a row counts twice")
	}
}

// The initial backlog is scored in hindsight. At its end either the version that was trained on all of it serves, or
// none does.
func TestHindsight(t *testing.T) {
	for _, c := range []struct {
		newest float32
		serves int64
		says   string
	}{{0.5, 10, "the job has passed the gate"}, {0.7, 0, "no evidence yet"}} {
		l := newTestLine(t, Config{}, nil)
		for v := int64(1); v <= 10; v++ {
			if v > 1 {
				e := Answered{By: v - 1}
				for i := range 50 {
					e.Prior, e.Newest, e.Labels = append(e.Prior, 0.69), append(e.Newest, c.newest), append(e.Labels, float32(i%2))
				}
				if _, err := l.Step(e); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := l.Step(Offer{Version: v, Cut: tidemill.Cut{50 * v}, Ready: tidemill.Cut{500}, Last: v == 10, Mechanics: fine}); err != nil {
				t.Fatal(err)
			}
		}
		if got := l.Champion().Version; got != c.serves {
			t.Errorf("version %d serves, want %d", got, c.serves)
		}
		outs, err := l.Step(End{})
		if err != nil {
			t.Fatal(err)
		}
		if c.serves == 0 && (len(outs) != 1 || outs[0].Decision.Decision != tidemill.Held || !strings.Contains(outs[0].Decision.Reason, c.says)) {
			t.Errorf("%+v, want %q", outs, c.says)
		}
		if version, reason := l.Pending(); version != 10-c.serves || c.serves == 0 && !strings.Contains(reason, c.says) {
			t.Errorf("version %d is pending after the end (%q), while version %d serves", version, reason, c.serves)
		}
	}
}

// Labels that are stuck at one value are no evidence. The gate returns to the version from before they got stuck, and
// resumes at the next different label.
func TestLabelsThatStandStill(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, 200, 0.7, 0.4, 0.5)
	sameLabels(t, l, 10)
	offered(t, l, 2) // this version was trained on some of the stuck labels
	if l.Champion().Version != 2 || l.Watch() != "" {
		t.Fatalf("version %d serves, %q", l.Champion().Version, l.Watch())
	}
	sameLabels(t, l, 60)
	if l.Champion().Version != 1 || !strings.Contains(l.Watch(), "labels are all 0") {
		t.Errorf("version %d serves, %q", l.Champion().Version, l.Watch())
	}
	if outs := offered(t, l, 3); len(outs) != 1 || outs[0].Decision.Decision != tidemill.Rejected {
		t.Errorf("%+v", outs)
	}
	l.Counted()[0]++ // the next label is a 1
	rows(t, l, 2, 0.7, 0.4, 0.5)
	last := offered(t, l, 4)
	if l.Champion().Version != 4 || l.Watch() != "" {
		t.Errorf("version %d serves, %q, after %+v", l.Champion().Version, l.Watch(), last)
	}
}

// A run of labels that the model from before it has predicted is no outage, however long it is.
func TestExpectedRun(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, 200, 0.7, 0.4, 0.5)
	for range 500 {
		at := l.Counted()[0]
		if _, err := l.Step(Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: 1, Live: true,
			Prior: []float32{0.7}, Newest: []float32{0.001}, Before: []float32{0.001}, Labels: []float32{0},
		}); err != nil || l.Stuck() {
			t.Fatalf("at row %d: %v, %s", at, err, l.Watch())
		}
	}
}

// A version that trails its predecessor is rejected, unless it beats the baseline or wins on the last rows.
func TestTrails(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	behind := slices.Repeat([]float64{1}, 100)
	for name, c := range map[string]struct {
		offer Offer
		want  bool
	}{
		"broken":                   {Offer{Worse: behind, Loss: 1.2, Baseline: 0.7}, true},
		"not a number":             {Offer{Worse: slices.Repeat([]float64{math.NaN()}, 9), Loss: math.NaN(), Baseline: 0.7}, true},
		"better than the baseline": {Offer{Worse: behind, Loss: 1.2, Baseline: 2}, false},
		"follows a change":         {Offer{Worse: append(slices.Clone(behind), -5, -5), Loss: 1.2, Baseline: 0.7}, false},
	} {
		if got := l.Trails(&c.offer); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// The rule for stuck labels goes by all rows, also if only a sample is scored.
func TestStuckLabelsInASample(t *testing.T) {
	for _, c := range []struct {
		between []float32 // the labels between two scored rows, which all have the label 0
		scored  int
		stuck   bool
	}{{[]float32{1, 0, 1}, 500, false}, {make([]float32, 50), 3, true}} {
		l := newTestLine(t, Config{}, nil)
		offered(t, l, 1)
		rows(t, l, 200, 0.7, 0.4, 0.5)
		for range c.scored {
			at := l.Counted()[0]
			if _, err := l.Step(Answered{
				Range: tidemill.Range{First: at, Next: at + 1 + int64(len(c.between))}, By: 1, Live: true,
				Prior: []float32{0.7}, Newest: []float32{0.4}, Labels: []float32{0}, Unscored: [][]float32{c.between, nil},
			}); err != nil {
				t.Fatal(err)
			}
		}
		if l.Stuck() != c.stuck {
			t.Errorf("with the labels %v between scored rows, stuck is %v", c.between, l.Stuck())
		}
	}
}

// sameLabels scores n live rows with the label 0, and returns the champion records that result.
func sameLabels(t *testing.T, l *Line, n int) (records []tidemill.Champion) {
	t.Helper()
	for range n {
		at := l.Counted()[0]
		outs, err := l.Step(Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: l.Newest().Version, Live: true,
			Prior: []float32{0.7}, Newest: []float32{0.001}, Kept: []float32{0.5}, Before: []float32{1}, Labels: []float32{0},
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range outs {
			if o.Champion != nil {
				records = append(records, *o.Champion)
			}
		}
	}
	return records
}

// Live updates have learned the stuck labels too, so they are removed whether or not the serving version changes.
func TestStuckLabelsFreezeTheChampion(t *testing.T) {
	for _, versionInRun := range []bool{false, true} {
		l := newTestLine(t, Config{}, nil)
		offered(t, l, 1)
		rows(t, l, 200, 0.7, 0.4, 0.5)
		sameLabels(t, l, 10)
		if versionInRun {
			offered(t, l, 2)
		}
		if got := sameLabels(t, l, 100); len(got) != 1 || got[0].Version != 1 || !got[0].Frozen {
			t.Errorf("with a version in the run: %v; records %+v", versionInRun, got)
		}
		l.Counted()[0]++ // the next label is a 1
		rows(t, l, 2, 0.7, 0.4, 0.5)
		if outs := offered(t, l, 3); len(outs) != 1 || outs[0].Champion == nil || outs[0].Champion.Frozen {
			t.Errorf("after the run: %+v", outs)
		}
	}
}

// A Line that resumes from its stored state after any step makes the same decisions. After each takeover, the line's
// loss against the baseline is at most 8 nats plus two rows above the largest loss from which it has recovered before.
func TestLineRestarts(t *testing.T) {
	seed := testrun.Seed(t)
	g := rand.New(rand.NewPCG(seed, 1))
	for range 100 {
		a := newTestLine(t, Config{}, nil)
		b := newTestLine(t, Config{}, nil)
		cuts := map[int64]tidemill.Cut{}
		step := func(e Event) {
			t.Helper()
			x, err := a.Step(e)
			y, err2 := b.Step(e)
			if err != nil || err2 != nil || !reflect.DeepEqual(x, y) {
				t.Fatalf("seed %d: %+v, %v; restarted %+v, %v", seed, x, err, y, err2)
			}
			if len(y) == 0 || g.IntN(3) > 0 {
				return
			}
			stored, err := json.Marshal(y[len(y)-1].State)
			if err != nil {
				t.Fatal(err)
			}
			var s LineState
			if err := json.Unmarshal(stored, &s); err != nil {
				t.Fatal(err)
			}
			// If the newest version was undecided before the restart, it is undecided again.
			open, champion := b.open, b.Champion()
			b = newTestLine(t, Config{Champion: champion, Anchor: b.Anchor(), ByHand: s.ByHand}, &s)
			b.open = open
			if open == nil && champion.Version == 0 && s.Newest != 0 {
				b.last = 0
			}
		}
		mean, spread := g.NormFloat64()/4, g.Float64()/2
		var lost, high, record float64
		for i := range int64(3000) {
			if i%200 == 0 {
				mean = g.NormFloat64() / 4
				v := i/200 + 1
				cuts[v] = tidemill.Cut{i}
				step(Offer{Version: v, Cut: cuts[v], Ready: tidemill.Cut{i}, Last: true, Mechanics: fine})
			}
			d := max(-0.5, min(0.5, mean+spread*g.NormFloat64()))
			if a.Champion().Version == 0 {
				lost, high, record = 0, 0, 0
			} else if lost = max(0, lost+d); lost == 0 {
				record = high
			} else {
				high = max(high, lost)
				if lost > lostLimit+record+2*0.5+1e-3 {
					t.Fatalf("seed %d: %g nats lost, with a record of %g", seed, lost, record)
				}
			}
			e := Answered{Range: tidemill.Range{First: i, Next: i + 1}, By: a.Newest().Version, Live: true, Prior: []float32{0.7}, Newest: []float32{float32(0.7 + d)}, Labels: []float32{float32(i % 2)}}
			if a.Anchor().Version != 0 {
				e.Kept = e.Newest
			}
			was := a.s.Serves
			step(e)
			if a.s.Serves != was {
				lost, high = 0, record
			}
		}
	}
}

// A non-finite loss counts as a very large loss, and does not corrupt any account.
func TestLossesThatAreNotFinite(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, 200, 0.7, 0.4, 0.5)
	rows(t, l, 2, 0.7, float32(math.Inf(1)), 0.6)
	rows(t, l, 1, 0.7, float32(math.NaN()), 0.6)
	if _, err := json.Marshal(&l.s); err != nil {
		t.Error(err)
	}
	if r, ok := l.Live(); ok && (math.IsNaN(r.Loss) || math.IsInf(r.Loss, 0)) {
		t.Errorf("%+v", r)
	}
}

// A version of another job that cannot be scored on the rows goes on serving, and the reason says so.
func TestIncomparableChampion(t *testing.T) {
	l := newTestLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, nil)
	offered(t, l, 2)
	for at := range int64(200) {
		e := Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: 2, Live: true, Incomparable: true,
			Prior: []float32{0.7}, Newest: []float32{0.1}, Labels: []float32{float32(at % 2)},
		}
		if _, err := l.Step(e); err != nil {
			t.Fatal(err)
		}
	}
	if s := l.Standings(); l.Champion().Version != 1 || len(s) != 1 || !strings.Contains(s[0].Reason, "predicts another label") {
		t.Errorf("version %d serves, and the standings are %+v", l.Champion().Version, s)
	}
}
