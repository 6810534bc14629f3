package serving

import (
	"errors"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// A one-byte number takes eight bytes once decoded. A list of millions of them is refused, unless they were sent with
// eight bytes each.
func TestListsOfShortNumbers(t *testing.T) {
	c, err := newInputColumn("tags", arrow.ListOf(arrow.PrimitiveTypes.Int64))
	if err != nil {
		t.Fatal(err)
	}
	v := &version{rows: 1024, columns: []inputColumn{c}}
	s := &Server{cfg: Config{MaxBody: 1 << 20}, bodies: rpc.NewRequestMemoryLimiter(1 << 22)}
	for _, x := range []struct {
		datatype string
		bytes    int
		fine     bool
	}{{"UINT8", 1, false}, {"INT64", 8, true}} {
		in := []Input{{Name: "tags", Datatype: x.datatype, Shape: []int64{256, 1024}, Raw: make([]byte, 256*1024*x.bytes)}}
		matched, err := v.matchInputsToColumns(&Call{Inputs: in}, nil, new(topicColumns).lookup)
		if err != nil {
			t.Fatal(err)
		}
		grown := s.Growth()
		if err := v.reserveListMemory(in, matched.place, &grown); (err == nil) != x.fine || err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: %v", x.datatype, err)
		}
		grown.Release()
	}
	if n := s.bodies.Held(); n != 0 {
		t.Errorf("%d bytes are held", n)
	}
}
