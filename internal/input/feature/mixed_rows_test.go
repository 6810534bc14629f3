package feature

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Mixing the inputs gives the inputs of the mixed rows, for every transform, crosses and expressions.
func TestMixedInputsAreThoseOfMixedRows(t *testing.T) {
	s := wideSpec()
	s.Columns = []tidemill.MemorySpec{{Name: "both", Expr: "f32 * i64"}, {Name: "twice", Expr: "2 * f32"}}
	s.Features = append(s.Features, tidemill.FeatureSpec{Column: "both"}, tidemill.FeatureSpec{Column: "twice"})
	p := compile(t, s, wideSchema())
	rapid.Check(t, func(r *rapid.T) {
		rows, st := batch(t, wideSchema(), rapid.SliceOfN(rapid.Custom(drawRow), 2, 30).Draw(r, "rows")...), p.NewState()
		learn(t, p, st, rows)
		columns := int(rows.NumCols())
		mixes := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) Mix {
			return Mix{rapid.IntRange(0, int(rows.NumRows())-1).Draw(r, "other"), rapid.SliceOfN(rapid.Bool(), columns, columns).Draw(r, "first")}
		}), 1, 8).Draw(r, "mixes")
		mixed, err := mixedRows(rows, mixes)
		if err != nil {
			r.Fatal(err)
		}
		defer mixed.Release()
		got, want := new(engine.Inputs), inputs(t, p, mixed, st)
		if err := p.Mixed(p.NewWorkspace(), got, rows, mixes, st); err != nil {
			r.Fatal(err)
		}
		if got.N != want.N || !slices.Equal(got.IDs, want.IDs) || !slices.Equal(got.Offsets, want.Offsets) || !slices.Equal(got.Dense, want.Dense) {
			r.Fatalf("%+v, want %+v", got, want)
		}
	})
}
