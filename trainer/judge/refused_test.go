package judge

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// An order cannot promote a version that is unable to serve. The operator gets the reason, and the champion stays.
func TestOrdersThatAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		for n := int64(1); n <= 5; n++ {
			must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", n)))
		}
		w.crown(tidemill.Champion{Version: 1, Kind: gate.KindGate, By: "gate"})
		must(t, registry.RetireVersion(t.Context(), w.b, "m", 2, "t", time.Now()))
		blobs, err := snapshot.VersionBlobs(t.Context(), w.b, "m", 3)
		must(t, err)
		must(t, w.b.WriteAll(t.Context(), blobs[0].Name, []byte("damaged"), nil))
		blobs, err = snapshot.VersionBlobs(t.Context(), w.b, "m", 4)
		must(t, err)
		must(t, w.b.Delete(t.Context(), blobs[0].Name))
		j, stop := w.judges("a", nil)
		defer stop()
		for _, c := range []struct {
			order Order
			kind  error
			says  string
		}{
			{Order{gate.KindRollback, "m", 2, "me", "why"}, tidemill.ErrNotFound, "retired"},
			{Order{gate.KindRollback, "m", 3, "me", "why"}, tidemill.ErrCorrupt, "7 bytes"},
			{Order{gate.KindPromote, "m", 4, "me", "why"}, tidemill.ErrCorrupt, "missing"},
			{Order{gate.KindPromote, "m", 0, "me", "why"}, tidemill.ErrInvalid, "tidemill versions m"},
			{Order{gate.KindPromote, "m", -1, "me", "why"}, tidemill.ErrInvalid, "1 to 999999999"},
			{Order{gate.KindPromote, "m", 1<<63 - 1, "me", "why"}, tidemill.ErrInvalid, "1 to 999999999"},
			{Order{gate.KindPromote, "m", 5, "me", ""}, tidemill.ErrInvalid, "both are recorded"},
			{Order{"whim", "m", 5, "me", "why"}, tidemill.ErrInvalid, "promote or rollback"},
			{Order{gate.KindPromote, "../m", 5, "me", "why"}, tidemill.ErrInvalid, "letters"},
		} {
			if _, err := j.ByHand(t.Context(), c.order); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%+v: %v, want %v with %q", c.order, err, c.kind, c.says)
			}
		}
		if rec := w.serves(); rec.Version != 1 {
			t.Errorf("%+v serves", rec)
		}
	})
}
