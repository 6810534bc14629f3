package worker

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Each id goes to the owner of its shard, and the servers' rows return in the order of the ids, whatever that order is.
func TestRowsOfSeveralServers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const servers, dim = 3, 2
		layout := snapshot.Layout{Tables: []snapshot.TableLayout{{TableSpec: tidemill.TableSpec{Dim: dim}}}}
		b := &batchProcessor{
			m: &model.Model{Layout: layout}, peers: make([]serverRequestsAndReply, servers),
			shards: rapid.SliceOfN(rapid.IntRange(0, servers-1), 1, 8).Draw(t, "owners"),
		}
		rowsOf := func(ids []uint64) (rows []float32) {
			for _, id := range ids {
				rows = append(rows, float32(id), -float32(id))
			}
			return rows
		}
		asks := newPreparedBatch(servers, 1, 0).requested
		for range 2 { // the second batch reuses the buffers
			ids := rapid.SliceOf(rapid.Uint64Range(1, 1000)).Draw(t, "ids")
			b.splitByServer(asks, 0, ids)
			for i, ask := range asks {
				if slices.ContainsFunc(ask.ids[0], func(id uint64) bool { return b.shards[tidemill.ShardOf(id, len(b.shards))] != i }) {
					t.Fatalf("server %d is asked for %v", i, ask.ids[0])
				}
				b.peers[i].reply.Rows = [][]float32{rowsOf(ask.ids[0])}
			}
			if got, err := b.assembleTableRows(nil, asks, 0, len(ids)); err != nil || !slices.Equal(got, rowsOf(ids)) {
				t.Fatalf("ids %v have the rows %v, error %v", ids, got, err)
			}
		}
	})
}

// Replies write into the engine's tensors. The tensors must be right even if a server changes the order of its blocks.
func TestDenseBlocksInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &batchProcessor{m: new(model.Model), peers: make([]serverRequestsAndReply, 2)}
		for _, n := range []int{3, 3, 2, 3} {
			b.m.Layout.Tensors = append(b.m.Layout.Tensors, snapshot.TensorLayout{TensorSpec: tidemill.TensorSpec{Shape: []int{n}}})
			b.params.Dense = append(b.params.Dense, make([]float32, n))
		}
		for round := range 4 {
			values := func(tensor int) []float32 {
				return slices.Repeat([]float32{float32(10*round + tensor)}, len(b.params.Dense[tensor]))
			}
			for k, tensor := range rapid.Permutation([]int{0, 1, 2, 3}).Draw(t, "order") {
				reply := &b.peers[k/2].reply
				reply.Blocks = resizeSlice(reply.Blocks, 2)
				reply.Blocks[k%2] = wire.Block{Tensor: tensor, Values: append(reply.Blocks[k%2].Values[:0], values(tensor)...)}
			}
			if err := b.arrangeDenseBlocks(); err != nil {
				t.Fatal(err)
			}
			for tensor, got := range b.params.Dense {
				if !slices.Equal(got, values(tensor)) {
					t.Fatalf("round %d: tensor %d is %v", round, tensor, got)
				}
			}
		}
	})
}
