package training

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/trainer/control"
)

// A finished job's status names a small series that is far off, also after a restart. Its history has no keys.
func TestWorstSeriesInStatus(t *testing.T) {
	text, r := []byte("day,store,sold\n"), rand.New(rand.NewPCG(1, 1))
	for day := range 200 {
		text = fmt.Appendf(text, "%[1]s,large,%.1f\n%[1]s,erratic,%[3]d\n%[1]s,closed,0\n%[1]s,fixed,7000\n", salesDay(day), 1e4+100*r.NormFloat64(), 5*r.IntN(2))
	}
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	s.Produce("sales", 1, text)
	s.Submit(e2e.Parse(t, []byte("model: sales\nstream: {topic: sales}\nlabel: {column: sold, delay: 7d}\ntrain: {until_end: true, snapshot: {every: 100 rows}}\n"), nil))
	s.Finish("sales")
	s.Until("the last decision", func() bool { return !s.Status("sales").Judging })
	st := s.Status("sales")
	got := st.Served.Series
	if got == nil || got.Series != 3 || got.ZeroSeries != 1 || got.Rows < 200 || got.Rows > 400 {
		t.Fatalf("got %+v", got)
	}
	if w := got.Worst[0]; w.Key != "store erratic" || w.ScaledError < 0.5 || w.Baseline < 0.5 || w.Baseline > 1.2 || got.ScaledError < w.ScaledError/3 {
		t.Errorf("got %+v", *got)
	}
	if control.Now(&st).Served.Series != nil {
		t.Error("the history has the keys of series")
	}

	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	if again := s.Status("sales").Served.Series; !reflect.DeepEqual(again, got) {
		t.Errorf("got %+v after a restart, and %+v before", again, got)
	}
}
