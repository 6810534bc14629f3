package feature

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// A batch that is put together from the raw numbers of several blocks gets the inputs and the delta that its rows give.
func TestRawNumbersOfBlocksEqualThoseOfRows(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	schema := fields("y", arrow.PrimitiveTypes.Int64, "w", arrow.PrimitiveTypes.Float64, "x", arrow.PrimitiveTypes.Float64)
	for range 200 {
		s := job(tidemill.FeatureSpec{Column: "x", Log1p: true, Standardize: &tidemill.Standardize{}})
		s.Weight = []string{"", "w"}[r.IntN(2)]
		s.Features[0].Impute = []*float64{nil, nil, new(2.5)}[r.IntN(3)]
		p := compile(t, s, schema)
		st, w := p.NewState(), p.NewWorkspace()
		learn(t, p, st, batch(t, schema, `{"y":0,"w":1,"x":1}`, `{"y":1,"w":1,"x":9}`))
		var joined RawNumbers
		var all []string
		for range 1 + r.IntN(4) {
			block, nulls := make([]string, 1+r.IntN(6)), r.IntN(3)
			for i := range block {
				x := []string{"null", "null", fmt.Sprint(r.IntN(50))}[max(2-nulls, r.IntN(3))]
				block[i] = fmt.Sprintf(`{"y":%d,"w":%d,"x":%s}`, r.IntN(2), r.IntN(3), x)
			}
			var raw RawNumbers
			if err := p.NumericBeforeStandardizing(w, new(engine.Inputs), &raw, batch(t, schema, block...)); err != nil {
				t.Fatal(err)
			}
			lo := r.IntN(len(block))
			hi := lo + 1 + r.IntN(len(block)-lo)
			joined.Append(&raw, lo, hi)
			all = append(all, block[lo:hi]...)
		}
		rec := batch(t, schema, all...)
		want, got := inputs(t, p, rec, st), &engine.Inputs{N: len(all), Width: 1, Dense: make([]float32, len(all))}
		err := errors.Join(p.Labels(got, rec), p.Standardize(w, got, &joined, st))
		gotDelta, rawErr := p.AppendDeltaOfRaw(nil, w, &joined, got)
		wantDelta, rowsErr := p.AppendDelta(nil, w, rec)
		if err = errors.Join(err, rawErr, rowsErr); err != nil || !slices.Equal(got.Dense, want.Dense) || !bytes.Equal(gotDelta, wantDelta) {
			t.Fatalf("%v: inputs %v, want %v; equal deltas: %t; %v", all, got.Dense, want.Dense, bytes.Equal(gotDelta, wantDelta), err)
		}
	}
}
