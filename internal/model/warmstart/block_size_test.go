package warmstart

import (
	"slices"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A warm start into blocks of another size keeps every weight, average and value of Adam's state.
func TestWriteOtherBlockSize(t *testing.T) {
	of := func(wholeBlocks bool) *model.Model {
		s := base()
		s.Former.WholeTensorBlocks, s.Architecture.Hidden = wholeBlocks, []int{150, 130}
		return compile(t, s)
	}
	// whole returns the weights, averages, first moments and second moments of a tensor.
	whole := func(blocks map[int]snapshot.Block) []float32 {
		var parts [4][]float32
		for k := range len(blocks) {
			b, n := blocks[k], len(blocks[k].Weight)
			for i, values := range [][]float32{b.Weight, b.Average, b.State[:n], b.State[n : 2*n]} {
				parts[i] = append(parts[i], values...)
			}
		}
		return slices.Concat(parts[:]...)
	}
	large, small := of(true), of(false)
	for _, pair := range [][2]*model.Model{{large, small}, {small, large}} {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		m := trained(t, b, pair[0], 1)
		_, is := carried(t, b, New(source(pair[0]), target(pair[1])), m, 1<<30)
		was, changed := read(t, b, m), 0
		for name, old := range was.blocks {
			now := is.blocks[name]
			if len(now) != len(old) {
				changed++
			}
			if !sameBits(whole(old), whole(now)) {
				t.Errorf("tensor %s differs, in %d blocks instead of %d", name, len(now), len(old))
			}
			first, last := old[len(old)-1], now[len(now)-1]
			if first.At != last.At || first.State[len(first.State)-1] != last.State[len(last.State)-1] {
				t.Errorf("tensor %s has lost its age or its number of steps", name)
			}
		}
		if changed < 2 {
			t.Errorf("only %d tensors have another block size", changed)
		}
	}
}
