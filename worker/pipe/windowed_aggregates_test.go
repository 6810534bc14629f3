package pipe

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A pipe that scores a slow topic drops the expired pages of the model's windows, also if it did not start from a snapshot.
func TestScoringWindowsExpire(t *testing.T) {
	const rows = 40_000 // each has a key of its own, and so a page
	w := newWorld(t)
	log := make([]stamped, rows)
	for i := range log {
		log[i] = stamped{id: int64(i), ts: 1_600_000_000_000 + int64(i)*minute}
	}
	topic := w.put("events", 1, 0, log...)
	info, err := topic.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	spec := &tidemill.Spec{Columns: []tidemill.MemorySpec{{Name: "n", Count: "*", By: []string{"id"}, Within: time.Hour}}}
	spec.Time.Column = "ts"
	plan, err := windowed.Compile(spec, info.Schema, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := &modelWindows{windowState: windowState{plan: plan, without: excludeNoRows}, spec: spec}
	set := &windowSet{q: &compiledQuery{spec: spec}, models: []*modelWindows{m}}
	_, err = set.restore(t.Context(), topic, info, tidemill.Cut{0}, tidemill.Cut{0})
	for b := range source.Scan(t.Context(), topic, 0, tidemill.Range{Next: rows}, chunkRows) {
		if err == nil {
			_, _, err = set.addColumns(b)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	pages := 0
	m.pages.Export(0, func(int, uint64, []float32) { pages++ })
	if pages == 0 || pages > 3*4096+100 {
		t.Errorf("%d pages remain of %d, want those of at most three runs of 4,096 rows", pages, rows)
	}
}
