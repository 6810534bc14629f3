package judge

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// asked adapts a judge to history.FetchGateRecords, which calls only Judged.
type asked struct {
	history.Service
	j *Judge
}

func (a asked) Judged(ctx context.Context, model string, versionsAfter, changesAfter int64) (*history.Judged, error) {
	return a.j.History(ctx, model, versionsAfter, changesAfter)
}

// The history lists the serving version and its loss at each version, and each takeover. Fetching it in increments
// gives the same result as fetching it at once.
func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		truth := opinion(t, 1)
		j, stop := w.judges("a", nil)
		defer stop()
		var known *history.Judged
		cut := tidemill.Cut{0}
		for n := int64(1); n <= 30; n++ {
			w.append(0, labelled(t, predicttest.Rows(300, uint64(n)), truth))
			cut[0] += 300
			must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, tidemill.Cut{cut[0] - 20}, cut.Clone())))
			retry.Sleep(t.Context(), 5*time.Second)
			if n == 20 {
				// The losses on these rows are stored with the decision on version 7, which is older than the requested
				// versions.
				w.append(0, labelled(t, predicttest.Rows(100, 99), truth))
				cut[0] += 100
				retry.Sleep(t.Context(), 5*time.Second)
				_, err := j.ByHand(t.Context(), Order{Kind: gate.KindRollback, Model: "m", Version: 7, By: "somebody", Why: "to see"})
				must(t, err)
				retry.Sleep(t.Context(), 5*time.Second)
			}
			if n%9 == 0 {
				var err error
				known, err = history.FetchGateRecords(t.Context(), asked{j: j}, "m", known)
				must(t, err)
			}
		}
		known, err := history.FetchGateRecords(t.Context(), asked{j: j}, "m", known)
		must(t, err)
		whole, err := history.FetchGateRecords(t.Context(), asked{j: j}, "m", nil)
		must(t, err)
		if len(whole.Versions) != 30 || !reflect.DeepEqual(known, whole) {
			t.Fatalf("piece by piece\n%+v\nat once\n%+v", known, whole)
		}
		for _, v := range whole.Versions {
			if v.Missed != 20 {
				t.Errorf("version %d missed %d rows", v.Number, v.Missed)
			}
		}
		rows := int64(0)
		for i, s := range whole.Served {
			rows += s.Rows
			if i > 4 && !(s.Loss < s.Constant) {
				t.Errorf("%d rows: %+v", rows, s)
			}
		}
		if rows < 27*300+100 || rows > 30*300+100 { // rows before the first version and after the last decision are not counted
			t.Errorf("%d rows were served", rows)
		}
		if c := whole.Changes; len(c) != 1 || c[0].Version != 7 || c[0].By != "somebody" {
			t.Errorf("changes: %+v", c)
		}
		if l := whole.Label; l.Column != "y" || l.Positive == "" {
			t.Errorf("label: %+v", l)
		}
	})
}

// Column importance is measured on rows that the version was not trained on, and identifies the columns that the
// version uses.
func TestMatters(t *testing.T) {
	w := newWorld(t, 2, mem.Config{})
	truth := opinion(t, 1)
	for p := range 2 {
		w.append(p, labelled(t, predicttest.Rows(900, uint64(p)), truth))
	}
	j, stop := w.judges("a", nil)
	defer stop()
	ask := func() (*history.Matters, error) { return j.Importance(t.Context(), "m") }
	must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 2, tidemill.Cut{800, 800}, tidemill.Cut{900, 900})))
	if _, err := ask(); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("with 200 rows after the only version: %v", err)
	}
	must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 1, tidemill.Cut{100, 100}, tidemill.Cut{900, 900})))
	m, err := ask()
	must(t, err)
	worth := map[string]float64{}
	for _, c := range m.Columns {
		worth[c.Name] = c.Importance
	}
	if m.Version != 1 || m.Rows != 1600 || len(worth) != 4 || worth["count"] != 0 || worth["city"] < 0.01 {
		t.Errorf("version %d, %d rows: %v", m.Version, m.Rows, worth)
	}
}
