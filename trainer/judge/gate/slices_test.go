package gate

import (
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// slicedLine is a line with the slice column country. A tenth of its rows are from "jp", a third lack the value, and the values of the
// others never repeat.
type slicedLine struct {
	*Line
	t    *testing.T
	outs []Outcome
}

func newSlicedLine(t *testing.T, cfg Config, s *LineState) *slicedLine {
	t.Helper()
	cfg.Gate.Slices = []string{"country"}
	return &slicedLine{Line: newTestLine(t, cfg, s), t: t}
}

// lossBySlice holds a model's loss outside and inside "jp".
type lossBySlice [2]float32

// rows counts n rows, on which the baseline has the loss 0.7. The last losses are those of the rival "b" and of version 9.
func (l *slicedLine) rows(n int, newest, kept, challenger lossBySlice) {
	l.t.Helper()
	for range n {
		at, in, value := l.Counted()[0], 0, ""
		if at%10 == 0 {
			in, value = 1, "jp"
		} else if at%3 != 0 {
			value = strconv.FormatInt(at, 10)
		}
		e := Answered{
			Range: tidemill.Range{First: at, Next: at + 1}, By: l.Newest().Version, Live: true, Labels: []float32{float32(at / 10 % 2)},
			Prior: []float32{0.7}, Newest: []float32{newest[in]}, Slices: [][]string{{value}}, OfNewest: Answers{Predicted: []float32{0.5 / float32(1+in)}},
			Rivals: map[string][]float32{"b": {challenger[in]}}, Challengers: map[int64][]float32{9: {challenger[in]}},
		}
		if l.Anchor().Version != 0 {
			e.Kept = []float32{kept[in]}
		}
		l.step(e)
	}
}

func (l *slicedLine) step(e Event) {
	l.t.Helper()
	outs, err := l.Step(e)
	if err != nil {
		l.t.Fatal(err)
	}
	l.outs = append(l.outs, outs...)
}

// verdict returns the verdict of the slice "jp".
func (l *slicedLine) verdict() string {
	for _, s := range l.Served().Slices {
		if s.Value == "jp" {
			return s.Verdict
		}
	}
	return "no such slice"
}

var usual, better, ruined = lossBySlice{0.5, 0.5}, lossBySlice{0.4, 0.5}, lossBySlice{0.4, 0.6}

// No contender takes over while it is worse on a slice, and each does once it is repaired. No text quotes the slice's value.
func TestContenderThatRuinsASliceWaits(t *testing.T) {
	for name, c := range map[string]struct {
		join Event
		wins func(*slicedLine) bool
	}{
		"rival b":   {Rivals{Names: []string{"b"}}, func(l *slicedLine) bool { return l.Due("b") }},
		"version 9": {Offer{Version: 9, Cut: tidemill.Cut{0}, Mechanics: fine, Elsewhere: true}, func(l *slicedLine) bool { return l.Champion().Version == 9 }},
	} {
		l := newSlicedLine(t, Config{}, nil)
		offered(t, l.Line, 1)
		l.rows(300, usual, usual, usual)
		l.step(c.join)
		l.rows(20_000, usual, usual, ruined)
		why := l.describeChallengerLoss(&l.s.Challengers[0])
		if c.wins(l) || l.verdict() != "worse with "+name || !strings.Contains(why, "worse on a slice of column country with 10 %") || strings.Contains(why, "jp") {
			t.Errorf("%s: the verdict is %q, and the reason %q", name, l.verdict(), why)
		}
		l.rows(6000, usual, usual, lossBySlice{0.4, 0.4})
		if !c.wins(l) {
			t.Errorf("%s does not take over after its repair", name)
		}
	}
}

// A new job does not replace the version of an earlier one while it is worse on a slice.
func TestNewJobThatRuinsASliceWaits(t *testing.T) {
	for newest, want := range map[lossBySlice]int64{ruined: 1, better: 2} {
		l := newSlicedLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, nil)
		l.SetAnchorOutside(true)
		offered(t, l.Line, 2)
		l.rows(3000, newest, usual, usual)
		if l.Champion().Version != want {
			t.Errorf("with the losses %v, version %d serves: %s", newest, l.Champion().Version, l.notServingReason())
		}
	}
}

// At the end of a backlog, only a slice on which the job is clearly worse keeps its last version from serving.
func TestUndecidedSliceDoesNotHoldABacklog(t *testing.T) {
	for newest, want := range map[lossBySlice]int64{{0.4, 0.9}: 1, better: 3} {
		l := newSlicedLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, nil)
		l.SetAnchorOutside(true)
		l.step(Offer{Version: 2, Cut: tidemill.Cut{0}, Mechanics: fine})
		l.rows(150, newest, usual, usual)
		if l.Champion().Version != 1 {
			t.Errorf("with the losses %v, the job has not waited", newest)
		}
		offered(t, l.Line, 3)
		if l.Champion().Version != want {
			t.Errorf("with the losses %v, version %d serves", newest, l.Champion().Version)
		}
	}
}

// A line that gains on all rows and ruins a slice is rolled back, also across a restart. It returns once it is repaired, or on request.
func TestLineIsRolledBackForASlice(t *testing.T) {
	l := newSlicedLine(t, Config{}, nil)
	offered(t, l.Line, 1)
	l.rows(3000, usual, usual, usual)
	offered(t, l.Line, 2)
	l.rows(6000, ruined, usual, usual)
	last := l.outs[len(l.outs)-1]
	if l.Champion().Version != 1 || last.Champion.Kind != KindRollback || last.Decision.Evidence[0].Name != CheckSlices || l.verdict() != "worse with the newest versions" {
		t.Fatalf("version %d serves, the verdict is %q, and the last decision %+v", l.Champion().Version, l.verdict(), last.Decision)
	}

	data, err := json.Marshal(last.State)
	if err != nil || len(data) > 8000 {
		t.Fatalf("the state has %d bytes: %v", len(data), err)
	}
	restart := func() *slicedLine {
		var stored LineState
		if err := json.Unmarshal(data, &stored); err != nil {
			t.Fatal(err)
		}
		l := newSlicedLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, &stored)
		l.rows(3000, ruined, usual, usual)
		if l.Champion().Version != 1 {
			t.Fatal("the restart has ended the rollback")
		}
		return l
	}
	l = restart()
	l.rows(6000, lossBySlice{0.4, 0.4}, usual, usual)
	if l.Champion().Version != 2 {
		t.Errorf("the repaired line does not return: %s", l.notServingReason())
	}
	l = restart()
	l.step(Release{By: "ann", Why: "intended"})
	l.rows(6000, ruined, ruined, usual)
	if l.Champion().Version != 2 || l.Anchor().Version != 2 {
		t.Errorf("after a promotion, version %d serves with the anchor %d", l.Champion().Version, l.Anchor().Version)
	}
}

func TestServedSlices(t *testing.T) {
	l := newSlicedLine(t, Config{}, nil)
	offered(t, l.Line, 1)
	l.rows(200, better, better, usual)
	if jp := l.Served().Slices[2]; *jp.Positives != 10 || jp.PredictedOverObserved != nil {
		t.Errorf("with few positives: %+v", jp)
	}
	l.rows(9800, better, better, usual)
	var names []string
	for _, s := range l.Served().Slices {
		names = append(names, s.Name())
	}
	if want := []string{"all rows", "country is missing", `country = "jp"`}; !reflect.DeepEqual(names, want) {
		t.Fatalf("the slices are %q", names)
	}
	jp := l.Served().Slices[2]
	if jp.Loss != 0.5 || *jp.MeanPrediction != 0.25 || math.Abs(*jp.PredictedOverObserved-0.5) > 0.01 || jp.Rows < 250 || jp.Rows > 450 {
		t.Errorf("%+v", jp)
	}
}

// A contender is compared only by the losses of the contest, and only on the rows that have them.
func TestContestDecides(t *testing.T) {
	for late, want := range map[float32]int64{0.3: 2, 0.6: 1, NotCompared: 1} {
		l := newTestLine(t, Config{Champion: Serving{Version: 1, Cut: tidemill.Cut{0}}}, nil)
		l.SetAnchorOutside(true)
		offered(t, l, 2)
		for at := range int64(500) {
			prior, kept := []float32{0.7}, []float32{0.5}
			_, err := l.Step(Answered{
				Range: tidemill.Range{First: at, Next: at + 1}, By: 2, Live: true, Labels: []float32{float32(at % 2)},
				Prior: prior, Newest: []float32{0.1}, Kept: kept, Contest: &Contest{Prior: prior, Kept: kept, Newest: []float32{late}},
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := l.Champion().Version; got != want {
			t.Errorf("with the loss %g at the delay, version %d serves", late, got)
		}
	}
}

func TestVersionForContest(t *testing.T) {
	marks := []Mark{{Version: 1, At: 0}, {Version: 2, At: 200}, {Version: 3, At: 400, Cut: tidemill.Cut{50}}}
	for _, c := range []struct {
		offset, at, want int64
		isAnyOld         bool
	}{{60, 699, 0, false}, {60, 700, 1, false}, {60, 1100, 3, false}, {60, 1300, 3, true}, {49, 1300, 2, false}, {60, NoTime, 0, false}} {
		if got, isAnyOld := VersionForContest(marks, 800, 0, c.offset, c.at); got != c.want || isAnyOld != c.isAnyOld {
			t.Errorf("%+v: got %d, %t", c, got, isAnyOld)
		}
	}
}
