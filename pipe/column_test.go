package pipe

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/feature"
)

func TestScoresHaveTheLabelsOffset(t *testing.T) {
	col := column([]float32{0.25, -4}, 1000_000_000, 1, 3, []feature.BadRow{{Row: 1}}, arrow.PrimitiveTypes.Float64)
	defer col.Release()
	if got := col.GetOneForMarshal; got(0) != 1000_000_000.25 || got(1) != nil || got(2) != 999_999_996.0 {
		t.Errorf("the column is %v", col)
	}
}
