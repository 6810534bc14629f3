package delta

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// world simulates a table on the parameter servers. It maps ids to weights.
type world map[uint64]float32

// random changes some rows of w and returns the delta as servers would report it: unsorted, and including some
// unchanged rows.
func (w world) random(r *rand.Rand, from, to int64) *Delta {
	t := Table{Dim: 1}
	touched := map[uint64]bool{}
	for range r.IntN(20) {
		id := uint64(r.IntN(40))
		touched[id] = true
		if r.IntN(3) == 0 {
			delete(w, id)
		} else {
			w[id] = r.Float32()
		}
	}
	for id := range touched {
		if v, ok := w[id]; ok {
			t.IDs, t.Weights = append(t.IDs, id), append(t.Weights, v)
		} else {
			t.Gone = append(t.Gone, id)
		}
	}
	return &Delta{Facts: Facts{Generation: 1, From: tidemill.Cut{from}, Cut: tidemill.Cut{to}, Examples: to}, Tables: []Table{t}}
}

func (w world) lay(d *Delta) {
	t := d.Tables[0]
	for i, id := range t.IDs {
		w[id] = t.Weights[i]
	}
	for _, id := range t.Gone {
		delete(w, id)
	}
}

// Merging consecutive deltas is associative. The merged delta gives the same result on every model state within its
// range of offsets.
func TestThen(t *testing.T) {
	const seed = 5
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	for range 200 {
		now, states, all := world{}, []world{{}}, []*Delta(nil)
		for i := range int64(6) {
			d, err := Join([]*Delta{now.random(r, i, i+1)})
			if err != nil {
				t.Fatal(err)
			}
			all, states = append(all, d), append(states, maps.Clone(now))
		}
		for len(all) > 1 {
			i := r.IntN(len(all) - 1)
			both, err := all[i].Then(all[i+1])
			if err != nil {
				t.Fatal(err)
			}
			if ids := both.Tables[0].IDs; !slices.IsSorted(ids) || !slices.IsSorted(both.Tables[0].Gone) {
				t.Fatalf("ids are not ascending: %v", both.Tables[0])
			}
			all = slices.Replace(all, i, i+2, both)
			for at := both.From[0]; at <= both.Cut[0]; at++ {
				if !both.Follows(0, tidemill.Cut{at}) {
					t.Fatalf("what changed from %v to %v does not follow %d", both.From, both.Cut, at)
				}
				w := maps.Clone(states[at])
				w.lay(both)
				if !maps.Equal(w, states[both.Cut[0]]) {
					t.Fatalf("from %d to %d: %v, not %v", at, both.Cut[0], w, states[both.Cut[0]])
				}
			}
		}
	}
}

func TestFollows(t *testing.T) {
	d := &Delta{Facts: Facts{Generation: 3, From: tidemill.Cut{10, 20}, Cut: tidemill.Cut{15, 20, 5}}}
	for _, c := range []struct {
		generation uint64
		cut        tidemill.Cut
		want       bool
	}{
		{3, tidemill.Cut{10, 20}, true}, {0, tidemill.Cut{12, 20}, true}, {0, tidemill.Cut{15, 20, 5}, true},
		{2, tidemill.Cut{10, 20}, false}, {0, tidemill.Cut{9, 20}, false}, {0, tidemill.Cut{16, 20}, false}, {0, tidemill.Cut{10}, false},
	} {
		if got := d.Follows(c.generation, c.cut); got != c.want {
			t.Errorf("generation %d at %v: %v", c.generation, c.cut, got)
		}
	}
}

// A delta survives encoding and decoding unchanged, and malformed input is rejected.
func TestBytes(t *testing.T) {
	d := &Delta{
		Facts:      Facts{Job: "j", Lineage: "l", Generation: 2, From: tidemill.Cut{1}, Cut: tidemill.Cut{9}, Examples: 8, Watermark: 3, Made: 4, Newest: []int64{5}},
		Tables:     []Table{{Dim: 2, IDs: []uint64{1, 1 << 63}, Weights: []float32{1, 2, 3, 4}, Gone: []uint64{7}, Held: []int64{0, 2}}, {Dim: 1}},
		Blocks:     []Block{{0, 1, []float32{5, 6}}},
		Transforms: []byte("learned"), Expected: []float32{0.5},
	}
	b, err := d.AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Decode(b)
	if err != nil || !reflect.DeepEqual(got, d) {
		t.Fatalf("%v\n%+v\n%+v", err, got, d)
	}
	for n := range len(b) {
		if _, err := Decode(b[:n]); !errors.Is(err, tidemill.ErrCorrupt) {
			t.Fatalf("%d of %d bytes: %v", n, len(b), err)
		}
	}
	if _, err := Decode(append(slices.Clone(b), 0)); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("a byte too many: %v", err)
	}
}

// A large table is decoded where it is, whatever the length of the header, and the reader gives the same bytes as AppendBinary.
func TestLargeTablesAreNotCopied(t *testing.T) {
	const rows = inPlaceBytes / 4
	for n := range 8 {
		d := &Delta{Facts: Facts{Job: strings.Repeat("j", n)}, Tables: []Table{{Dim: 1, IDs: make([]uint64, rows), Weights: make([]float32, rows)}}, Blocks: []Block{}}
		d.Tables[0].IDs[n], d.Tables[0].Weights[n] = 7, 0.5
		b, err := d.AppendBinary(nil)
		r, size, readerErr := d.NewReader()
		read, readErr := io.ReadAll(r)
		got, decodeErr := Decode(b)
		if err := errors.Join(err, readerErr, readErr, decodeErr); err != nil || size != len(b) || !bytes.Equal(read, b) {
			t.Fatalf("%d, %d and %d bytes: %v", len(b), size, len(read), err)
		}
		table := &got.Tables[0]
		if !slices.Equal(table.IDs, d.Tables[0].IDs) || !slices.Equal(table.Weights, d.Tables[0].Weights) {
			t.Fatal("the table is decoded as another one")
		}
		clear(b)
		if table.IDs[n] != 0 || table.Weights[n] != 0 {
			t.Errorf("with a job of %d letters, the table is copied", n)
		}
	}
}

func FuzzDecode(f *testing.F) {
	b, _ := (&Delta{Facts: Facts{Cut: tidemill.Cut{9}}, Tables: []Table{{Dim: 1, IDs: []uint64{1}, Weights: []float32{1}}}}).AppendBinary(nil)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := Decode(b)
		if err != nil {
			return
		}
		again, err := d.AppendBinary(nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(again); err != nil {
			t.Fatalf("what was decoded cannot be encoded and decoded again: %v", err)
		}
	})
}

// A joined delta has blocks of the standard size, whichever size its parts have.
func TestJoinMergesSmallBlocks(t *testing.T) {
	values := make([]float32, 2*tidemill.BlockSize+1500)
	for i := range values {
		values[i] = float32(i)
	}
	blocksOf := func(size int) (all []Block) {
		for tensor, n := range []int{len(values), 3} {
			for at := 0; at < n; at += size {
				all = append(all, Block{tensor, at / size, slices.Clone(values[at:min(n, at+size)])})
			}
		}
		return all
	}
	for _, size := range []int{1024, 8192, tidemill.BlockSize} {
		parts := []*Delta{{}, {}, {}}
		for i, b := range blocksOf(size) {
			parts[2-i%3].Blocks = append(parts[2-i%3].Blocks, b)
		}
		if d, err := Join(parts); err != nil || !reflect.DeepEqual(d.Blocks, blocksOf(tidemill.BlockSize)) {
			t.Errorf("blocks of %d values were joined wrongly: %v", size, err)
		}
	}
}
