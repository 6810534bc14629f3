package judge

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// A version with weights that went wrong in training passes the mechanical checks. Only its loss on later rows exposes
// it.
func TestWeightsThatWentWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		truth := opinion(t, 1)
		r := rand.New(rand.NewPCG(1, 1))
		w.append(0, drawn(t, predicttest.Rows(8000, 1), truth, func(b *array.Int64Builder, p float32) { b.Append(bit(p > r.Float32())) }))
		must(t, snapshot.WriteVersion(t.Context(), w.b, truth))
		w.crown(tidemill.Champion{Version: 1, Kind: gate.KindGate, By: "gate"})
		reasons := []string{"higher loss", "higher loss", "not finite"}
		for i, wrong := range []func(float32) float32{
			func(float32) float32 { return 0 },
			func(x float32) float32 { return 10 * x },
			func(float32) float32 { return float32(math.NaN()) },
		} {
			f := opinion(t, 1)
			f.Version.Number = int64(i + 2)
			for _, table := range f.Tables {
				for k, x := range table.Weights {
					table.Weights[k] = wrong(x)
				}
			}
			if i < 2 {
				probe(t, f)
			}
			must(t, snapshot.WriteVersion(t.Context(), w.b, f))
		}
		w.trains(tidemill.JobRunning)
		_, stop := w.judges("a", nil)
		retry.Sleep(t.Context(), time.Minute)
		stop()
		for i, reason := range reasons {
			d, err := registry.ReadDecision(t.Context(), w.b, "m", int64(i+2))
			if err != nil || d.Decision != tidemill.Rejected || !strings.Contains(d.Reason, reason) {
				t.Errorf("version %d: %s, %q, %v; want it rejected for %q", i+2, d.Decision, d.Reason, err, reason)
			}
		}
		if rec := w.serves(); rec.Version != 1 {
			t.Errorf("%+v serves", rec)
		}
	})
}

// No version is published if the labels are uninformative or contradict its predictions.
func TestLabelsThatProveNothing(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for name, c := range map[string]struct {
		label            func(b *array.Int64Builder, p float32)
		decision, reason string
	}{
		"none":        {func(b *array.Int64Builder, _ float32) { b.AppendNull() }, tidemill.Held, "0 labelled rows"},
		"one class":   {func(b *array.Int64Builder, _ float32) { b.Append(0) }, tidemill.Held, "only 0 have a minority label, and the test needs 20"},
		"drawn":       {func(b *array.Int64Builder, _ float32) { b.Append(r.Int64N(2)) }, tidemill.Rejected, "higher loss"},
		"the reverse": {func(b *array.Int64Builder, p float32) { b.Append(bit(p < 0.5)) }, tidemill.Rejected, "higher loss"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, mem.Config{})
				truth := opinion(t, 1)
				w.append(0, drawn(t, predicttest.Rows(3000, 1), truth, c.label))
				must(t, snapshot.WriteVersion(t.Context(), w.b, truth))
				_, stop := w.judges("a", nil)
				defer stop()
				retry.Sleep(t.Context(), time.Minute)
				d, err := registry.ReadDecision(t.Context(), w.b, "m", 1)
				if err != nil || d.Decision != c.decision || !strings.Contains(d.Reason, c.reason) || w.serves() != nil {
					t.Errorf("%s, %q, %v, and %+v serves; want it %s with %q", d.Decision, d.Reason, err, w.serves(), c.decision, c.reason)
				}
			})
		})
	}
}
