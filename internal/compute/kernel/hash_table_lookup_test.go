package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"pgregory.net/rapid"
)

// TestProbes compares each lookup step with its plain Go loop. The ids include present rows, missing rows and tag
// collisions.
func TestProbes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		dim, n := rapid.IntRange(1, 35).Draw(t, "dim"), rapid.IntRange(0, 64).Draw(t, "ids")
		shift := rapid.UintRange(0, 5).Draw(t, "shift")
		words := 2 + dim + rng.IntN(4) // a cell holds the id, the weights and some extra words
		cells := Cells{Shift: shift, Bytes: 4 * words}
		const rows = 100
		ids := make([]uint64, rows)
		for range rows>>shift + 1 {
			chunk := make([]float32, words<<shift)
			for i := range chunk {
				chunk[i] = rng.Float32()
			}
			cells.Chunks = append(cells.Chunks, unsafe.Pointer(&chunk[0]))
		}
		for row := range ids {
			ids[row] = rng.Uint64()
			*(*[2]uint32)(cells.RowAddress(row)) = [2]uint32{uint32(ids[row]), uint32(ids[row] >> 32)}
		}
		dir := make([]Lines, 1<<rng.IntN(4))
		for i := range dir {
			lines := make([]Line, 1+rng.IntN(5))
			for k := range lines {
				lines[k].Tags = [2]uint64{rng.Uint64(), rng.Uint64()}
				for e := range lines[k].Rows {
					lines[k].Rows[e] = uint32(rng.IntN(rows))
				}
			}
			dir[i] = Lines{First: &lines[0], N: uint32(len(lines))}
		}
		hashes := make([]uint64, n)
		for i := range hashes {
			hashes[i] = rng.Uint64() &^ (0xff << 32 * uint64(rng.IntN(2))) // also test a tag byte of 0, which maps to tag 1
		}

		lines, wantLines := make([]*Line, n), make([]*Line, n)
		ProbeLines(lines, dir, hashes)
		probeLines(wantLines, dir, hashes)
		if !slices.Equal(lines, wantLines) {
			t.Fatal("other lines")
		}
		found, wantFound := make([]int32, n), make([]int32, n)
		ProbeRows(found, lines, hashes)
		probeRows(wantFound, lines, hashes)
		if !slices.Equal(found, wantFound) {
			t.Fatalf("rows %v, want %v", found, wantFound)
		}
		for i := range found { // make most of the rows present
			if rng.IntN(20) > 0 {
				found[i] = int32(rng.IntN(rows))
			}
		}
		weights, wantWeights := make([]*float32, n), make([]*float32, n)
		ProbeCells(weights, &cells, found, cells.Bytes)
		probeCells(wantWeights, &cells, found)
		if !slices.Equal(weights, wantWeights) {
			t.Fatal("other cells")
		}
		asked := make([]uint64, n)
		for i, row := range found {
			if row >= 0 && rng.IntN(30) > 0 {
				asked[i] = ids[row]
			}
		}
		dst := slices.Repeat([]float32{-7}, n*dim) // the values of a missed id must stay
		wantDst := slices.Clone(dst)
		if got, want := ProbeWeights(dst, dim, weights, asked), probeWeights(wantDst, dim, weights, asked); got != want || !slices.Equal(dst, wantDst) {
			t.Fatalf("missed %b with weights %v, want %b: %v", got, dst, want, wantDst)
		}
		marks := make([]uint64, rng.IntN(3))
		for i := range marks {
			marks[i] = rng.Uint64() | rng.Uint64()
		}
		if got, want := ProbeMarked(weights, asked, found, marks), probeMarked(weights, asked, found, marks); got != want {
			t.Fatalf("missed %b, want %b", got, want)
		}
	})
}
