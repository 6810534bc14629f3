package serving

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
)

// If no version beats the constant baseline, the baseline answers the same requests, and the answers indicate that.
func TestConstantAnswers(t *testing.T) {
	w := start(t, Config{Models: []string{"m"}})
	w.publish("m", 1)
	w.publish("m", 2)
	withdraw := func(w *world, seq int64) {
		t.Helper()
		chain, err := registry.ChampionChain(w.store, "m")
		if err == nil {
			err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: seq, Version: 2, Kind: "withdraw", Constant: []float32{0.25}, By: "gate", Why: "test"})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	withdraw(w, 3)
	w.server.Hint("m")
	for w.server.Live("m") != 0 {
		t.Log("waits")
		w.server.Hint("m")
	}
	w.seq["m"] = 3
	check := func(w *world) {
		t.Helper()
		rows := predicttest.Rows(3, 1)
		defer rows.Release()
		a, err := w.server.Call(t.Context(), typed("m", rows))
		if err != nil || !slices.Equal(a.Values, []float32{0.25, 0.25, 0.25}) || !a.Constant() {
			t.Errorf("the answer is %+v, %v", a, err)
		}
		d, err := w.server.Describe(t.Context(), "m", "")
		if err != nil || d.Version != 0 || len(d.Inputs) != 4 || !w.server.Ready() {
			t.Errorf("described as %+v, ready %v: %v", d, w.server.Ready(), err)
		}
	}
	check(w)
	w.answers("2", "2") // the version still answers requests that name it
	w.answers("1", "1")

	late := start(t, Config{Models: []string{"m"}, Store: w.store})
	for !late.server.Ready() {
		late.server.Hint("m")
	}
	check(late)

	w.crown("m", 1)
	w.await(1)
	w.answers("", "1")
	w.publish("m", 3)
	w.answers("", "3")
}
