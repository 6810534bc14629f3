package pipe

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
)

func TestScoresHaveTheLabelsOffset(t *testing.T) {
	col := predictionColumn([]float32{0.25, -4}, 1000_000_000, 1, 3, []feature.BadRow{{Row: 1}}, arrow.PrimitiveTypes.Float64)
	defer col.Release()
	if got := col.GetOneForMarshal; got(0) != 1000_000_000.25 || got(1) != nil || got(2) != 999_999_996.0 {
		t.Errorf("the column is %v", col)
	}
}

func TestAListKeepsItsClasses(t *testing.T) {
	for width, want := range map[int32]string{2: "[[0.5 0.25]]", 4: "[[0.5 0.25 0.25 0]]"} {
		col := predictionColumn([]float32{0.5, 0.25, 0.25}, 0, 3, 1, nil, arrow.FixedSizeListOf(width, arrow.PrimitiveTypes.Float32))
		if col.String() != want {
			t.Errorf("three classes in a list of %d: %v", width, col)
		}
		col.Release()
	}
}
