package link

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// batchOf returns a batch with one column, and an offset for each kind: 0 is a row, 1 a gap, and 2 a skipped record.
func batchOf(column string, first int64, kinds []int) tidemill.Batch {
	values := array.NewStringBuilder(memory.DefaultAllocator)
	b := tidemill.Batch{Range: tidemill.Range{First: first, Next: first + int64(len(kinds))}, Offsets: []int64{}, Appended: time.Unix(0, 1+first)}
	for i, kind := range kinds {
		switch offset := first + int64(i); kind {
		case 0:
			values.Append(fmt.Sprint(offset))
			b.Offsets = append(b.Offsets, offset)
		case 2:
			b.Bad = append(b.Bad, tidemill.BadRecord{Offset: offset, Reason: "a delete", Cause: tidemill.Deleted})
		}
	}
	if len(b.Offsets) == len(kinds) {
		b.Offsets = nil
	}
	schema, n := arrow.NewSchema([]arrow.Field{{Name: column, Type: arrow.BinaryTypes.String}}, nil), values.Len()
	b.Rows = array.NewRecordBatch(schema, []arrow.Array{values.NewArray()}, int64(n))
	return b
}

func sameBatch(a, b tidemill.Batch) bool {
	rows := a.Rows.Schema().Equal(b.Rows.Schema()) && array.RecordEqual(a.Rows, b.Rows)
	a.Rows, b.Rows = nil, nil
	return rows && reflect.DeepEqual(a, b)
}

// A grant's rows arrive with their gaps and skipped records, also when the schema changes.
func TestGrantsCarryTheirRows(t *testing.T) {
	d := &fakeTrainer{links: make(chan *fakeLink, 1)}
	conn, _ := dial(t, d)
	worker, err := NewClient(conn).Connect(t.Context(), "w1")
	check(t, err)
	defer worker.Close()
	trainerSide := <-d.links
	rapid.Check(t, func(r *rapid.T) {
		var (
			parcels []wire.GrantBatch
			want    [2][]tidemill.Batch
		)
		for i := range rapid.Int64Range(0, 4).Draw(r, "parcels") {
			kinds := rapid.SliceOfN(rapid.SampledFrom([]int{0, 0, 0, 1, 2}), 1, 8).Draw(r, "kinds")
			p := wire.GrantBatch{Batch: batchOf(rapid.SampledFrom([]string{"a", "b"}).Draw(r, "column"), 8*i, kinds), Earlier: rapid.Bool().Draw(r, "earlier")}
			parcels, want[earlierRowsFlagToIndex(p.Earlier)] = append(parcels, p), append(want[earlierRowsFlagToIndex(p.Earlier)], p.Batch)
		}
		g := anyGrant(r)
		g.Pack = slices.Values(parcels)
		trainerSide.grants <- g
		got, err := worker.Recv()
		if err != nil || got.Next != g.Next || !slices.EqualFunc(got.Rows, want[0], sameBatch) || !slices.EqualFunc(got.Earlier, want[1], sameBatch) {
			r.Fatalf("%+v arrived as %+v and %+v, %v", want, got.Rows, got.Earlier, err)
		}
	})
}

func FuzzParcel(f *testing.F) {
	seed, err := proto.Marshal(new(rowsEncoder).encode(wire.GrantBatch{Batch: batchOf("a", 5, []int{0, 1, 0, 2})}).Message)
	check(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var m trainerpb.Down
		if proto.Unmarshal(data, &m) != nil {
			return
		}
		b, err := new(rowsDecoder).decode(m.GetParcel())
		if err != nil {
			return
		}
		for i := range int(b.Rows.NumRows()) {
			if b.Offset(i) < b.Range.First || b.Offset(i) >= b.Range.Next || i > 0 && b.Offset(i) <= b.Offset(i-1) {
				t.Fatalf("row %d of %v has the offset %d", i, b.Range, b.Offset(i))
			}
		}
	})
}
