package gate

import (
	"testing"

	"github.com/tidemill/tidemill"
)

// offeredPretrained offers a job's pretrained first version. last is false if the topic has a backlog.
func offeredPretrained(t *testing.T, l *Line, version int64, last bool) {
	t.Helper()
	if _, err := l.Step(Offer{Version: version, Cut: tidemill.Cut{0}, Last: last, Pretrained: true, Mechanics: fine}); err != nil {
		t.Fatal(err)
	}
}

func wantTakeover(t *testing.T, outs []Outcome, version int64) {
	t.Helper()
	if len(outs) != 1 || outs[0].Champion == nil || outs[0].Champion.Version != version || outs[0].Champion.Anchor != version {
		t.Fatalf("got %+v, want version %d as champion and anchor", outs, version)
	}
}

// Later versions replace a pretrained one only if they are better.
func TestPretrainedVersionIsTheAnchor(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offeredPretrained(t, l, 1, true)
	offered(t, l, 2)
	wantTakeover(t, rows(t, l, 100, 0.7, 0.399, 0.4), 1) // it serves first, although the newest version leads a little
	if outs := rows(t, l, 10_000, 0.7, 0.402, 0.4); len(outs) > 0 {
		t.Fatalf("a slightly worse version takes over: %+v", outs[0].Decision)
	}
	rows(t, l, 100, 0.7, 0.3, 0.4)
	if l.Champion().Version != 2 {
		t.Fatal("a better version does not take over")
	}
}

// The pretrained version serves as soon as it has passed on the backlog, before the next version supersedes it.
func TestPretrainedVersionServesWithinBacklog(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offeredPretrained(t, l, 1, false)
	e := Answered{Range: tidemill.Range{Next: 200}, By: 1, Gap: true}
	for i := range 200 {
		e.Labels, e.Prior, e.Newest = append(e.Labels, float32(i%2)), append(e.Prior, 0.7), append(e.Newest, 0.4)
	}
	e.Kept = e.Newest
	outs, err := l.Step(e)
	if err != nil {
		t.Fatal(err)
	}
	wantTakeover(t, outs, 1)
	if outs := offered(t, l, 2); len(outs) > 0 || l.Champion().Version != 1 {
		t.Errorf("the next version leads to %+v", outs)
	}
}

func TestPretrainedVersionMustPass(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offeredPretrained(t, l, 1, true)
	if outs := rows(t, l, 500, 0.7, 0.9, 0.9); len(outs) > 0 {
		t.Fatalf("a bad version serves: %+v", outs[0].Decision)
	}
	offered(t, l, 2)
	rows(t, l, 100, 0.7, 0.4, 0.9)
	if l.Champion().Version != 2 {
		t.Error("the job's own version does not serve")
	}
}

func TestPretrainedVersionReplacesEarlierJob(t *testing.T) {
	l := newTestLine(t, Config{Champion: Serving{Version: 7, Cut: tidemill.Cut{0}}}, nil)
	l.SetAnchorOutside(true)
	offeredPretrained(t, l, 8, true)
	if l.Champion().Version != 7 {
		t.Fatal("the pretrained version serves untested")
	}
	wantTakeover(t, rows(t, l, 100, 0.7, 0.3, 0.5), 8)
}
