package frame

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Every schema is found again, with its metadata, whenever the history was folded or made compact.
func TestHistoryKeepsEverySchema(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h SchemaHistory
		var fields []arrow.Field
		var all []*arrow.Schema
		for step := range rapid.IntRange(1, 20).Draw(t, "steps") {
			fields = slices.Clone(fields)
			if i := rapid.IntRange(0, 2*step).Draw(t, "column"); i < len(fields) && fields[i].Type.ID() == arrow.INT64 {
				fields[i].Type = arrow.PrimitiveTypes.Float64
			} else {
				fields = append(fields, arrow.Field{Name: fmt.Sprint("c", step), Type: arrow.PrimitiveTypes.Int64, Nullable: step > 0, Metadata: rows.UnitMetadata("ms")})
			}
			all = append(all, arrow.NewSchema(fields, nil))
			var err error
			if h, err = h.With(all[step]); err == nil && rapid.Bool().Draw(t, "fold") {
				h, err = h.Folded()
			}
			if err != nil {
				t.Fatal(err)
			}
			if !h.IsCompact() && rapid.Bool().Draw(t, "compact") {
				h = h.Compact()
			}
		}
		for _, want := range all {
			print := rows.SchemaFingerprint(want)
			if got, err := h.Find(print); err != nil || !want.Equal(got) || !h.Has(print) {
				t.Fatalf("%v, %v; want %v", got, err, want)
			}
		}
		if got, err := h.Current(); err != nil || !got.Equal(all[len(all)-1]) {
			t.Fatalf("the current schema is %v, %v", got, err)
		}
		if got, err := h.Find(1); got != nil || err != nil || h.Has(1) {
			t.Fatalf("an unknown fingerprint gives %v, %v", got, err)
		}
	})
}

func TestDamagedDifferenceIsCorrupt(t *testing.T) {
	fields := []arrow.Field{{Name: "a", Type: arrow.PrimitiveTypes.Int64}, {Name: "b", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}
	first := arrow.NewSchema(fields[:1], nil)
	h, err1 := SchemaHistory(nil).With(first)
	h, err2 := h.With(arrow.NewSchema(fields, nil))
	h, err3 := h.Folded()
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	h[1].Schema[8] = 100 // the number of columns
	if _, err := h.Find(rows.SchemaFingerprint(first)); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Error(err)
	}
}
