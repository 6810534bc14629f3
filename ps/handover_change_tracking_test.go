package ps

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/pspb"
)

// move transfers the rows and their snapshot history, through a gRPC message, to a new table with different row
// numbers.
func (h *history) move() {
	s := h.tab.exportChanges()
	h.tab = newTable(h.layout.Tables[0], h.rule, 0.99, 7, 0, 1)
	ids := slices.Sorted(maps.Keys(h.now))
	h.rng.Shuffle(len(ids), func(i, k int) { ids[i], ids[k] = ids[k], ids[i] })
	for _, id := range ids {
		h.tab.insertRow(id, h.now[id])
	}
	if s == nil {
		h.tab.since.dropBase()
		return
	}
	m, err := encodeChangesSinceSnapshot(s)
	h.must(err)
	data, err := proto.Marshal(m)
	h.must(err)
	var got pspb.Since
	h.must(proto.Unmarshal(data, &got))
	s, err = decodeChangesSinceSnapshot(&got)
	h.must(err)
	if !h.tab.importChanges(s) {
		h.t.Fatalf("what came of a table's snapshots does not fit its rows: %+v", s)
	}
}

// A snapshot after a handover is incremental: it writes a few rows on top of the previous owner's snapshots.
func TestAMovedTableWritesWhatChanged(t *testing.T) {
	h := newHistory(t, rand.New(rand.NewPCG(3, 4)))
	defer h.bucket.Close()
	h.apply(2000)
	h.snapshot("committed")
	whole := h.part.Blobs[0]
	h.move()
	h.snapshot("written") // this snapshot is not committed, so the next one writes its rows again
	h.move()
	h.snapshot("committed")
	if len(h.part.Blobs) != 2 || h.part.Blobs[0].Name != whole.Name || h.part.Blobs[1].Rows > whole.Rows/2 {
		t.Fatalf("after a few changes of %d rows the moved table was written as %+v", whole.Rows, h.part.Blobs)
	}
}

// A snapshot history that names missing rows is rejected and leaves the table unchanged.
func TestWhatDoesNotFitIsForgotten(t *testing.T) {
	h := newHistory(t, rand.New(rand.NewPCG(5, 6)))
	defer h.bucket.Close()
	h.apply(50)
	for _, s := range []*wire.Since{{Rows: []uint64{1 << 40}}, {Tried: &wire.Tried{Rows: []uint64{1 << 40}}}} {
		before := h.tab.since
		if h.tab.importChanges(s) || h.tab.since.base != before.base || h.tab.since.tried != before.tried || h.tab.since.rows.len() != before.rows.len() {
			t.Errorf("%+v was taken", s)
		}
	}
	if s := h.tab.exportChanges(); s != nil {
		t.Errorf("a table that no snapshot holds says %+v", s)
	}
}
