package serving

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill/internal/net/tensor"
)

func TestCoalesce(t *testing.T) {
	p, text := arrow.PrimitiveTypes, arrow.BinaryTypes.String
	column := func(of arrow.DataType, values string) arrow.Array {
		a, _, err := array.FromJSON(memory.DefaultAllocator, of, strings.NewReader(values))
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for _, c := range []struct {
		sentType, computedType arrow.DataType
		sent, computed, want   string
	}{
		{p.Int64, p.Int16, `[null, 70000, null]`, `[1, 2, null]`, `[1, 70000, null]`},
		{text, &arrow.DictionaryType{IndexType: p.Int32, ValueType: text}, `["", null]`, `["a", "b"]`, `["", "b"]`},
		{arrow.ListOf(text), arrow.ListOf(text), `[[], null, ["c"]]`, `[["a"], ["b", "a"], null]`, `[[], ["b", "a"], ["c"]]`},
		{arrow.ListOf(p.Int64), arrow.ListOf(p.Int32), `[null, [5]]`, `[[1, 2], null]`, `[[1, 2], [5]]`},
	} {
		got, err := coalesce(column(c.sentType, c.sent), column(c.computedType, c.computed))
		if err != nil || !array.Equal(got, column(c.sentType, c.want)) {
			t.Errorf("%+v: got %v: %v", c, got, err)
		}
	}
}

func TestOnlyReplaysKeepTheirNulls(t *testing.T) {
	held := &Call{Version: holdPrefix + "3"}
	independent := metadata.NewIncomingContext(t.Context(), metadata.Pairs(tensor.FillNullsHeader, "true"))
	if !keepsNulls(t.Context(), held) || keepsNulls(independent, held) || keepsNulls(t.Context(), &Call{Version: "3"}) {
		t.Error("only a request for a held version, without the header, must keep its nulls")
	}
}
