package ps

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

// history is a table that is snapshotted repeatedly, together with a map of its expected rows.
type history struct {
	t      rapid.TB
	rng    *rand.Rand
	bucket *blob.Bucket
	layout snapshot.Layout
	rule   optim.Rule
	mu     sync.RWMutex
	tab    *table
	now    map[uint64][]float32
	number int64
	base   int64 // number of the last committed snapshot
	tries  int   // number of attempts, which makes blob names unique
	// held holds the rows of the last committed snapshot, and part lists its files.
	held map[uint64][]float32
	part snapshot.Part
	// layers is the largest number of blobs that a part had.
	layers int
}

func newHistory(t rapid.TB, rng *rand.Rand) *history {
	r := optim.Adagrad{LR: 0.1, Initial: 0.1, Epsilon: 1e-10}
	// The rows are wide, so that a few hundred exceed the size below which snapshots are always full.
	l := layout(r, 64, rng.IntN(2) == 0, 0)
	l.Uses = rng.IntN(2) == 0
	l.Values = quant.FormatNames()[rng.IntN(4)]
	h := &history{t: t, rng: rng, bucket: memblob.OpenBucket(nil), layout: snapshot.Layout{Tables: []snapshot.TableLayout{l}}, rule: r,
		now: map[uint64][]float32{}, held: map[uint64][]float32{}}
	h.tab = newTable(l, r, 0.99, 7, 0, 1)
	return h
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) apply(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	grad := make([]float32, 64)
	for range n {
		id := h.rng.Uint64N(600)
		for i := range grad {
			grad[i] = float32(h.rng.NormFloat64())
		}
		h.tab.apply(id, grad, 1, 0, 1)
		h.now[id] = slices.Clone(h.tab.row(h.tab.find(id)))
	}
}

// remove removes a few rows if the table supports expiry.
func (h *history) remove(n int) {
	if !h.layout.Tables[0].Uses {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for range n {
		id := h.rng.Uint64N(600)
		if row := h.tab.find(id); row >= 0 {
			h.tab.remove(row)
			delete(h.now, id)
		}
	}
}

// snapshot captures the table and keeps training while the snapshot is written. fate selects the outcome: "committed",
// "written" (but never committed), or "lost" (before it was written).
func (h *history) snapshot(fate string) {
	h.number++
	h.mu.Lock()
	h.tab.since.recordSnapshotOutcome(h.base == h.number-1)
	img, rows := h.tab.captureForSnapshot(&h.mu)
	want := maps.Clone(h.now)
	h.mu.Unlock()
	h.remove(h.rng.IntN(9))
	h.apply(h.rng.IntN(80))
	h.remove(h.rng.IntN(9))
	if fate != "lost" {
		h.tries++
		prefix := fmt.Sprintf("p/%09d/a%d-", h.number, h.tries)
		part, err := snapshot.WritePart(context.Background(), h.bucket, prefix, h.layout, []snapshot.FrozenShard{{Tables: []snapshot.FrozenShardTable{img}}})
		h.must(err)
		h.compare(part, want)
		rows.tried.wrote = &baseSnapshot{part.Base(0, "t"), rows.tried.sum}
		h.layers = max(h.layers, len(part.Blobs))
		if fate == "committed" {
			h.base, h.part, h.held = h.number, part, want
		}
	}
	h.mu.Lock()
	rows.release()
	h.mu.Unlock()
}

// compare reads a snapshot part back and checks that its rows and digest match want.
func (h *history) compare(part snapshot.Part, want map[uint64][]float32) {
	h.t.Helper()
	got := rowSink{width: h.layout.Tables[0].Width(), rows: map[uint64][]float32{}}
	h.must(snapshot.ReadParts(context.Background(), h.bucket, []snapshot.Part{part}, h.layout, nil, &got))
	if !maps.EqualFunc(got.rows, want, func(a, b []float32) bool { return slices.Equal(bitsOf(a), bitsOf(b)) }) {
		h.t.Fatalf("snapshot %d holds %d rows that differ from the %d there were", h.number, len(got.rows), len(want))
	}
	var sum snapshot.Digest
	for id, row := range want {
		sum.AddRow(h.tab.name, id, row)
	}
	if part.Digest != sum {
		h.t.Fatalf("snapshot %d has digest %s, want %s", h.number, part.Digest, sum)
	}
}

// restore reloads the table from the committed snapshot, as another process would.
func (h *history) restore() {
	h.tab = newTable(h.layout.Tables[0], h.rule, 0.99, 7, 0, 1)
	h.now = map[uint64][]float32{}
	if h.base == 0 {
		return
	}
	got := rowSink{width: h.tab.width, rows: map[uint64][]float32{}, load: h.tab}
	h.must(snapshot.ReadParts(context.Background(), h.bucket, []snapshot.Part{h.part}, h.layout, nil, &got))
	h.tab.since.resetToBase(&baseSnapshot{h.part.Base(0, "t"), h.part.Digest})
	h.now = maps.Clone(h.held)
	h.number = h.base
	if h.rng.IntN(2) == 0 {
		h.number += 3 // fence records have used up some snapshot numbers
		h.base = h.number
	}
}

type rowSink struct {
	width int
	rows  map[uint64][]float32
	load  *table
}

func (s *rowSink) Rows(_, _ int, ids []uint64, rows []float32) error {
	for i, id := range ids {
		row := rows[i*s.width : (i+1)*s.width]
		if s.rows[id] != nil {
			return fmt.Errorf("row %d twice", id)
		}
		s.rows[id] = slices.Clone(row)
		if s.load != nil {
			s.load.insertRow(id, row)
		}
	}
	return nil
}
func (*rowSink) Block(int, snapshot.Block) error { return nil }
func (*rowSink) Aux(int, string, []byte) error   { return nil }

// TestSnapshotsOfWhatChanged mixes concurrent training, failed snapshots and restores at random. Each snapshot must
// read back as the table at the time of its capture, and its digest must cover all rows.
func TestSnapshotsOfWhatChanged(t *testing.T) {
	testrun.LimitPropertyChecks(t, 30)
	rapid.Check(t, func(r *rapid.T) {
		seed := rapid.Uint64().Draw(r, "seed")
		h := newHistory(r, rand.New(rand.NewPCG(seed, 9)))
		defer h.bucket.Close()
		h.apply(300)
		for range 12 {
			switch h.rng.IntN(9) {
			case 0:
				h.restore()
			case 8:
				h.move()
			case 1:
				h.snapshot("lost")
			case 2:
				h.snapshot("written")
			default:
				h.snapshot("committed")
			}
			h.remove(h.rng.IntN(30))
			h.apply(h.rng.IntN(60))
			h.remove(h.rng.IntN(9))
		}
	})
}

// TestOnlyWhatChanged checks that a snapshot after a few changes writes only a few rows on top of its base, and that a
// full snapshot is eventually written again.
func TestOnlyWhatChanged(t *testing.T) {
	h := newHistory(t, rand.New(rand.NewPCG(3, 4)))
	defer h.bucket.Close()
	h.apply(2000)
	h.snapshot("committed")
	full := h.part.Blobs[0].Bytes
	reset := 0
	for range 150 {
		h.apply(5)
		before := len(h.part.Blobs)
		h.snapshot("committed")
		var total int64
		for _, b := range h.part.Blobs {
			total += b.Bytes
		}
		if total > 2*full+(512<<10) {
			t.Fatalf("a restore of %d bytes reads %d", full, total)
		}
		if len(h.part.Blobs) < before {
			reset++
		} else if last := h.part.Blobs[len(h.part.Blobs)-1]; last.Bytes > full/2 {
			t.Fatalf("%d bytes written of %d after a few changes", last.Bytes, full)
		}
	}
	if h.layers < 3 || reset == 0 {
		t.Errorf("at most %d layers, and %d times all was written anew", h.layers, reset)
	}
}
