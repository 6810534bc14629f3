package gate

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// The first version that serves is the anchor of its own champion record.
func TestFirstAnchor(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	outs := rows(t, l, leastJudged, 0.7, 0.4, 0)
	if len(outs) != 1 || outs[0].Champion.Anchor != 1 || l.Anchor().Version != 1 {
		t.Errorf("the anchor is version %d after %+v", l.Anchor().Version, outs)
	}
}

// pastRows makes l count n rows of the initial backlog, all with the same losses.
func pastRows(t *testing.T, l *Line, n int, constant, newest float32) {
	t.Helper()
	e := Answered{By: l.Newest().Version}
	for i := range n {
		e.Prior, e.Newest, e.Labels = append(e.Prior, constant), append(e.Newest, newest), append(e.Labels, float32(i%2))
	}
	if _, err := l.Step(e); err != nil {
		t.Fatal(err)
	}
}

// A job that ends before it has trained its whole backlog is also judged on its total over all rows.
func TestPublishesWhenRowsEnd(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	for v := int64(1); v <= 2; v++ {
		if _, err := l.Step(Offer{Version: v, Cut: tidemill.Cut{1000 * v}, Ready: tidemill.Cut{9000}, Mechanics: fine}); err != nil {
			t.Fatal(err)
		}
		if v == 1 {
			pastRows(t, l, 900, 0.7, 0.4)
			pastRows(t, l, 100, 0.7, 1.2)
		}
	}
	if l.Champion().Version != 0 {
		t.Fatalf("version %d serves after bad rows", l.Champion().Version)
	}
	if outs, err := l.Step(End{}); err != nil || len(outs) != 1 || outs[0].Champion == nil || outs[0].Champion.Version != 2 {
		t.Errorf("%+v, %v", outs, err)
	}
}

// Rows of a new partition count, although the gate's stored offsets do not include that partition yet.
func TestRowsOfANewPartition(t *testing.T) {
	l, err := NewLine(Config{Model: "m", Partitions: 3}, true, &LineState{Newest: 1})
	if err != nil {
		t.Fatal(err)
	}
	one := []float32{1}
	if _, err := l.Step(Answered{Partition: 2, Range: tidemill.Range{Next: 1}, By: 1, Live: true, Prior: one, Newest: one, Labels: one}); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(l.Counted(), tidemill.Cut{0, 0, 1}) {
		t.Errorf("counted up to %v", l.Counted())
	}
}

// gate.min_examples above its default delays the first version.
func TestMinExamples(t *testing.T) {
	l := newTestLine(t, Config{Gate: tidemill.GateSpec{MinExamples: 1500}}, nil)
	offered(t, l, 1)
	if outs := rows(t, l, 1499, 0.7, 0.4, 0); len(outs) != 0 {
		t.Fatalf("after 1,499 rows: %+v", outs)
	}
	rows(t, l, 1, 0.7, 0.4, 0)
	if l.Champion().Version != 1 {
		t.Error("no version serves after 1,500 rows")
	}
}

// Live reports the loss on recent rows, and forgets older ones.
func TestLiveForgets(t *testing.T) {
	l := newTestLine(t, Config{}, nil)
	offered(t, l, 1)
	rows(t, l, 2*watchRows, 0.7, 0.5, 0.5)
	rows(t, l, 2*watchRows, 0.7, 0.25, 0.25)
	if r, ok := l.Live(); !ok || r.Loss != 0.25 || r.Rows > watchRows {
		t.Errorf("%+v, %v", r, ok)
	}
}
