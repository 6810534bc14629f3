package snapshot

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
)

// RotStore fills a directory with a store that has every kind of file:
//   - snapshots 2 and 4, where 4 builds on 2 and deletes some rows;
//   - an earlier snapshot that was collected but still has its blobs;
//   - the leftovers of a failed attempt at snapshot 3;
//   - a savepoint, collection records and two versions;
//   - three graph files: one used by a version, one used only by snapshots, and one unused.
func RotStore(t *testing.T, dir string) {
	b, err := fileblob.Open(dir, fileblob.Options{})
	must(t, err)
	rng := rand.New(rand.NewPCG(1, 1))
	s := state{v: 2, layout: Layout{
		Tables:  []TableLayout{{TableSpec: tidemill.TableSpec{Name: "t", Dim: 60}, State: 4, Average: true}},
		Tensors: []TensorLayout{{TensorSpec: tidemill.TensorSpec{Name: "w", Shape: []int{7}}}},
	}, rows: []map[int]map[uint64][]float32{{0: {}, 1: {}}}, blocks: map[int]map[[2]int]Block{}, aux: map[int]map[string][]byte{0: {"notes": []byte("{}")}}}
	s.blocks[tidemill.BlockShard("w", 0, 2)] = map[[2]int]Block{{0, 0}: {Weight: values(rng, 7)}}
	width := s.layout.Tables[0].Width()
	for id := range uint64(300) {
		row := values(rng, width)
		s.layout.Tables[0].PutAt(row, 5)
		s.rows[0][tidemill.ShardOf(id, 2)][id] = row
	}
	chain, err := ManifestChain(b, "job")
	must(t, err)
	must(t, CommitManifest(ctx, chain, s.manifest(1, s.write(t, b, 1, 1, nil))))
	graph := func(content string) string {
		sum, err := WriteGraph(ctx, b, []byte(content))
		must(t, err)
		return sum
	}
	ofSnapshots := graph("of snapshots")
	first := s.manifest(2, s.write(t, b, 2, 1, nil))
	first.Spec.Architecture.Graph = ofSnapshots
	must(t, CommitManifest(ctx, chain, first))
	s.write(t, b, 3, 1, nil)
	must(t, CommitManifest(ctx, chain, &Manifest{Format: Format, Job: "job", Number: 3, Generation: 3, Fence: &FenceRecord{Generation: 4, Holder: "t"}}))

	var images []FrozenShard
	for _, img := range s.images(all, nil) {
		rows := s.rows[0][img.Shard]
		clean, _ := ShardDigest(first.Parts, img.Shard)
		for _, k := range img.Blocks {
			clean.SubBlock(tidemill.Hash("w"), k)
		}
		gone, changed := uint64(0), uint64(0)
		for id := range rows {
			gone, changed = max(gone, id), id
		}
		if changed == gone {
			changed = gone - 2
		}
		for rows[changed] == nil {
			changed--
		}
		clean.SubRow(tidemill.Hash("t"), gone, rows[gone])
		clean.SubRow(tidemill.Hash("t"), changed, rows[changed])
		delete(rows, gone)
		rows[changed] = slices.Clone(rows[changed])
		rows[changed][0] = 42
		img.Tables[0] = FrozenShardTable{Rows: newTestRows(width, rows, map[uint64]bool{changed: true}, nil),
			Base: first.Parts[0].Base(img.Shard, "t"), Clean: clean, Removed: []uint64{gone}}
		images = append(images, img)
	}
	prefix, err := PartBlobNaming{Job: "job", Number: 4, Generation: 4, Epoch: 3, Attempt: 1, Member: "ps0"}.Prefix()
	must(t, err)
	part, err := WritePart(ctx, b, prefix, s.layout, images)
	must(t, err)
	second := s.manifest(4, []Part{part})
	second.Spec.Architecture.Graph = ofSnapshots
	must(t, CommitManifest(ctx, chain, second))
	must(t, VerifyDigest(ctx, b, second))
	if n := len(part.Base(0, "t")); n != 3 {
		t.Fatalf("the second snapshot has %d layers: it should be on top of the first, with rows taken away", n)
	}
	_, err = NewSavepoint(ctx, b, first, "kept", "me", "", time.Unix(1, 0))
	must(t, err)
	taken, err := gcChain(b, "job")
	must(t, err)
	for n := int64(1); n <= 2; n++ { // write two collection records, as if a collector had stopped before it removed the first
		record, err := EncodeChecksummed(&gcRecord{Format: collectionFormat, Job: "job", GarbageCollectedSet: GarbageCollectedSet{Below: 1, Snapshots: []int64{1}}, By: "t"})
		must(t, err)
		must(t, taken.Append(ctx, n, record))
	}
	must(t, WriteVersion(ctx, b, testVersion(6)))
	version := testVersion(7)
	version.Spec.Architecture.Graph = graph("of a version")
	must(t, WriteVersion(ctx, b, version))
	graph("of nobody")
	must(t, b.Close())
}
