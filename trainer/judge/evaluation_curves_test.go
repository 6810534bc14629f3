package judge

import (
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// Curves come from the newest version that has enough unseen rows, and from those rows only, up to the limit.
func TestCurves(t *testing.T) {
	w := newWorld(t, 2, mem.Config{})
	truth := opinion(t, 1)
	for p := range 2 {
		w.append(p, labelled(t, predicttest.Rows(900, uint64(p)), truth))
	}
	j, stop := w.judges("a", nil)
	defer stop()
	must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 2, tidemill.Cut{880, 880}, tidemill.Cut{900, 900})))
	if _, err := j.Curves(t.Context(), "m"); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("with 40 rows after the only version: %v", err)
	}
	must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 1, tidemill.Cut{100, 300}, tidemill.Cut{900, 900})))
	e, err := j.Curves(t.Context(), "m")
	must(t, err)
	if e.Version != 1 || e.Rows != 1400 || len(e.Curve) < 10 || len(e.Calibration) == 0 || *e.AUC < 0.55 {
		t.Errorf("version %d, %d rows, %d points, AUC %v", e.Version, e.Rows, len(e.Curve), *e.AUC)
	}
	const maxCurveRows = evaluator.UnseenRowLimit
	w.append(0, labelled(t, predicttest.Rows(maxCurveRows+500, 7), truth))
	e, err = j.Curves(t.Context(), "m")
	must(t, err)
	if e.Rows > maxCurveRows || e.Rows < maxCurveRows-2 {
		t.Errorf("%d rows were evaluated, want %d", e.Rows, maxCurveRows)
	}
}
