package judge

import (
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// An operator's choice of champion outlasts damage to its record.
func TestDamagedRecordOfAnOrder(t *testing.T) {
	w := newWorld(t, 1, mem.Config{})
	must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", 1)))
	_, err := registry.WriteDecision(t.Context(), w.b, tidemill.Decision{
		Model: "m", Version: 1, Decision: tidemill.Published, By: "ann", At: time.Unix(1, 0), Line: []byte(`{"by_hand":true}`),
	})
	must(t, err)
	w.crown(tidemill.Champion{Version: 1, Kind: gate.KindPromote, By: "ann"})
	r := w.still()
	defer r.close()
	must(t, w.b.WriteAll(t.Context(), r.records.Champions().Name(1), []byte("damaged"), nil))
	must(t, r.recover(t.Context()))
	if serves := w.serves(); serves == nil || serves.Version != 1 || !registry.IsOperatorChoice(serves) {
		t.Errorf("%+v serves", serves)
	}
}
