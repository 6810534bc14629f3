package serving

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

// An input with one row gives the same predictions as that row sent for each candidate.
func TestOneRowStandsForAll(t *testing.T) {
	w := start(t, Config{})
	w.publish("m", 1)
	const n = 7
	rows, one := predicttest.Rows(n, 1), predicttest.Rows(1, 2)
	defer rows.Release()
	defer one.Release()
	for k, short := range typed("m", one).Inputs {
		once, each := typed("m", rows), typed("m", rows)
		once.Inputs[k] = short
		v := short.Values
		each.Inputs[k].Values = &Values{Floats: slices.Repeat(v.Floats, n), Ints: slices.Repeat(v.Ints, n), Data: slices.Repeat(v.Data, n)}
		for i := range (n + 1) * min(1, len(v.Offsets)) {
			each.Inputs[k].Values.Offsets = append(each.Inputs[k].Values.Offsets, int32(i*len(v.Data)))
		}
		got, err := w.server.Call(t.Context(), once)
		if err != nil {
			t.Fatalf("%s: %v", short.Name, err)
		}
		want, err := w.server.Call(t.Context(), each)
		if err != nil {
			t.Fatalf("%s: %v", short.Name, err)
		}
		if len(got.Values) != n || !slices.Equal(got.Values, want.Values) {
			t.Errorf("%s sent once gives %v, and for each row %v", short.Name, got.Values, want.Values)
		}
	}

	two := predicttest.Rows(2, 2)
	defer two.Release()
	c := typed("m", rows)
	c.Inputs[0], c.Inputs[1] = typed("m", one).Inputs[0], typed("m", two).Inputs[1]
	if _, err := w.server.Call(t.Context(), c); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "or one row that is used for all") {
		t.Errorf("inputs of 1, 2 and %d rows: %v", n, err)
	}
}

// A small request must not become gigabytes by being repeated.
func TestRepeatsCountAsGrowth(t *testing.T) {
	inputs := []Input{{Name: "text", Datatype: "BYTES", Shape: []int64{1}, Raw: make([]byte, 16<<20)}}
	if err := chargeBroadcastMemory(inputs, []int{1}, 1000, new(Growth)); err == nil || !strings.Contains(err.Error(), "repeated for 1000 rows") {
		t.Errorf("16 MiB for each of 1000 rows: %v", err)
	}
}
