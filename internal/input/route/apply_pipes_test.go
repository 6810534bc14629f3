package route

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A replica that needs a pipe's expression also computes the window that the expression reads.
func TestStepWithExpressionOverWindow(t *testing.T) {
	pipe := wire.PipeStatus{Step: tidemill.PipeStep{Topic: "payments", Time: tidemill.TimeSpec{Column: "ts"}, Columns: []tidemill.MemorySpec{
		{Name: "usual", Mean: "amount", Within: time.Hour},
		{Name: "unusual", Expr: "amount / usual"},
	}}}
	step, reads, err := pruneToNeededColumns(&pipe, []string{"unusual"})
	if err != nil || slices.Contains(reads, "usual") || !slices.Contains(reads, "ts") {
		t.Fatalf("the step reads %v: %v", reads, err)
	}
	schema := arrow.NewSchema([]arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "amount", Type: arrow.PrimitiveTypes.Float64}}, nil)
	events, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"ts": 1000, "amount": 10}, {"ts": 2000, "amount": 30}]`))
	if err != nil {
		t.Fatal(err)
	}
	defer events.Release()
	compiled, err := Compile([]tidemill.PipeStep{step}, schema)
	if err != nil {
		t.Fatal(err)
	}
	out, err := compiled.Start().Apply(events)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Release()
	if got := out.Column(out.Schema().FieldIndices("unusual")[0]).String(); got != "[1 1.5]" {
		t.Errorf("the column is %s", got)
	}
}
