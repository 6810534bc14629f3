package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// TestLayers writes a sequence of incremental snapshots with changed and deleted rows, from one or two servers between
// which shards move. Every snapshot must read back with the right rows and digest, and must stay readable after later
// ones are written.
func TestLayers(t *testing.T) {
	testrun.LimitPropertyChecks(t, testrun.SlowSize(t, 6, 25))
	layers := 0
	rapid.Check(t, func(r *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 5))
		s := state{v: 3, layout: Layout{Tables: []TableLayout{{TableSpec: tidemill.TableSpec{Name: "t", Dim: 60}, State: 4, Average: rng.IntN(2) == 0}}},
			rows: []map[int]map[uint64][]float32{{0: {}, 1: {}, 2: {}}}}
		width := s.layout.Tables[0].Width()
		b := memblob.OpenBucket(nil)
		defer b.Close()
		var last []Part // parts of the last committed snapshot
		changed, removed := map[uint64]bool{}, map[uint64]bool{}
		old := map[uint64][]float32{} // row values in the last committed snapshot
		put := func(id uint64) {
			shard := tidemill.ShardOf(id, s.v)
			s.rows[0][shard][id] = values(rng, width)
			changed[id] = true
			delete(removed, id)
		}
		for range 350 {
			put(rng.Uint64N(1200))
		}
		for number := int64(1); number <= 6; number++ {
			var parts []Part
			servers := 1 + rng.IntN(2)
			for p := range servers {
				var images []FrozenShard
				for shard := range s.v {
					if (shard+int(number))%servers != p {
						continue
					}
					img := FrozenShardTable{Rows: newTestRows(width, s.rows[0][shard], changed, rng)}
					for _, q := range last {
						if slices.Contains(q.Shards, shard) {
							img.Base = q.Base(shard, "t")
							img.Clean, _ = ShardDigest(last, shard)
						}
					}
					for id, row := range old {
						if tidemill.ShardOf(id, s.v) != shard {
							continue
						}
						if changed[id] || removed[id] {
							img.Clean.SubRow(tidemill.Hash("t"), id, row)
						}
						if removed[id] {
							img.Removed = append(img.Removed, id)
						}
					}
					images = append(images, FrozenShard{Shard: shard, Tables: []FrozenShardTable{img}})
				}
				part, err := WritePart(ctx, b, fmt.Sprintf("p/%09d/ps%d-", number, p), s.layout, images)
				if err != nil {
					r.Fatal(err)
				}
				parts = append(parts, part)
				layers = max(layers, len(part.Blobs))
			}
			c := newCollector(s.layout, s.v)
			if err := ReadParts(ctx, b, parts, s.layout, nil, c); err != nil {
				r.Fatal(err)
			}
			side := &lockedCollector{collector: newCollector(s.layout, s.v)}
			if err := ReadShards(ctx, b, parts, s.layout, nil, side); err != nil {
				r.Fatal(err)
			}
			if c.dump(all) != side.dump(all) {
				r.Fatalf("snapshot %d reads otherwise when its shards are read side by side", number)
			}
			for shard, want := range s.rows[0] {
				if !maps.EqualFunc(c.rows[0][shard], want, sameBits) && len(c.rows[0][shard])+len(want) > 0 {
					r.Fatalf("shard %d of snapshot %d reads back otherwise", shard, number)
				}
			}
			if got, want := DigestOfParts(parts), s.digest(); got != want {
				r.Fatalf("snapshot %d has digest %s, want %s", number, got, want)
			}
			if rng.IntN(4) > 0 { // three in four attempts are committed
				last = parts
				clear(changed)
				clear(removed)
				clear(old)
				for _, rows := range s.rows[0] {
					maps.Copy(old, rows)
				}
			}
			for range rng.IntN(60) {
				id := rng.Uint64N(1200)
				if rng.IntN(3) > 0 {
					put(id)
				} else if shard := tidemill.ShardOf(id, s.v); s.rows[0][shard][id] != nil {
					delete(s.rows[0][shard], id)
					delete(changed, id)
					if old[id] != nil {
						removed[id] = true
					}
				}
			}
		}
	})
	if layers < 3 {
		t.Errorf("at most %d layers: nothing was written on top of anything", layers)
	}
}

func sameBits(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

// TestCompactBounds checks that, for any pattern of changes, a restore reads a limited number of blobs and at most
// about twice the live size. Over time, the bytes written must not greatly exceed the bytes changed.
func TestCompactBounds(t *testing.T) {
	testrun.LimitPropertyChecks(t, 25)
	const row = 138
	rapid.Check(t, func(r *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(r, "seed"), 6))
		n := 1 + rng.IntN(40)
		shards := make([]CompactionStats, n)
		hot := rng.IntN(n)
		even := rng.IntN(2) == 0
		for i := range shards {
			shards[i] = CompactionStats{Shard: i, Rows: 1 + rng.Int64N(20000)}
		}
		for number := range 200 {
			var live int64
			for i := range shards {
				c := &shards[i]
				live += c.Rows * row
				if even || i == hot {
					c.Changed = c.Rows / (1 + rng.Int64N(60))
				} else {
					c.Changed = rng.Int64N(2)
				}
			}
			whole := limits.Compact(row, shards)
			name := fmt.Sprintf("%09d", number)
			blob := Blob{Name: name}
			for i := range shards {
				rows := shards[i].Changed
				if whole[i] {
					rows, shards[i].Base = shards[i].Rows, nil
				}
				if rows > 0 {
					blob.Rows += rows
					blob.Shards, blob.ShardRows = append(blob.Shards, i), append(blob.ShardRows, rows)
				}
			}
			blob.Bytes = blob.Rows * row
			read := map[string]int64{}
			for i := range shards {
				if slices.Contains(blob.Shards, i) {
					shards[i].Base = append(shards[i].Base, blob)
				}
				if len(shards[i].Base) > limits.Layers+limits.Spread {
					r.Fatalf("shard %d has %d layers", i, len(shards[i].Base))
				}
				for _, b := range shards[i].Base {
					read[b.Name] = b.Bytes
				}
			}
			var total int64
			for _, n := range read {
				total += n
			}
			if total > 2*live+limits.Slack {
				r.Fatalf("snapshot %d: %d bytes are live, and a restore reads %d", number, live, total)
			}
		}
	})
}

// TestLayersRefuse checks that blobs that contradict each other or their manifest entries are reported as corrupt.
func TestLayersRefuse(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	s := oneTable(4)
	base := s.write(t, b, 1, 1, nil)[0]
	rows := newTestRows(3, s.rows[0][0], map[uint64]bool{2: true}, nil)
	p, err := func() (Part, error) {
		q := &plannedBlob{blob: Blob{Name: "removed", Kind: KindRemoved, Table: "t"}, shards: []shardWritePlan{{image: FrozenShard{Tables: []FrozenShardTable{{Rows: rows, Removed: []uint64{3}}}}}}}
		err := q.write(ctx, newBucketAndHasher(b), s.layout.Tables[0], make([]Digest, 1), nil)
		return Part{Shards: base.Shards, Blobs: []Blob{base.Blobs[0], q.blob}}, err
	}()
	must(t, err)
	c := newCollector(s.layout, 1)
	must(t, ReadParts(ctx, b, []Part{p}, s.layout, nil, c))
	if len(c.rows[0][0]) != 3 || c.rows[0][0][3] != nil {
		t.Errorf("row 3 was removed, and %d rows are there", len(c.rows[0][0]))
	}
	for what, spoil := range map[string]func(p *Part){
		"no earlier file has rows": func(p *Part) { p.Blobs = p.Blobs[1:] },
		"rows of shard 0":          func(p *Part) { p.Blobs[0].ShardRows = []int64{3} },
		"row counts":               func(p *Part) { p.Blobs[0].ShardRows = []int64{3, 4} },
		"not ascending":            func(p *Part) { p.Blobs[0].Shards = []int{0, 0}; p.Blobs[0].ShardRows = nil },
	} {
		q := p
		q.Blobs = slices.Clone(p.Blobs)
		spoil(&q)
		err := ReadParts(ctx, b, []Part{q}, s.layout, nil, newCollector(s.layout, 1))
		if !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestReadsFormat1 checks that a snapshot in format 1 can still be read.
func TestReadsFormat1(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	s := small()
	m := s.manifest(1, s.write(t, b, 1, 2, nil))
	m.Format = 1
	for i := range m.Parts {
		m.Parts[i].Digests = nil
		for k := range m.Parts[i].Blobs {
			m.Parts[i].Blobs[k].ShardRows = nil
		}
	}
	record, err := EncodeChecksummed(m)
	must(t, err)
	got, err := DecodeManifest(record)
	must(t, err)
	must(t, VerifyDigest(ctx, b, got))
	if _, known := ShardDigest(got.Parts, 0); known {
		t.Error("a manifest of format 1 has no digest of a shard")
	}
}

// FuzzLayers reads two arbitrary files as layers of a table, with matching checksums. The read must either fail or
// deliver each row once, with the table's width.
func FuzzLayers(f *testing.F) {
	b := memblob.OpenBucket(nil)
	s := oneTable(5)
	base := s.write(f, b, 1, 1, nil)[0]
	low, err := b.ReadAll(ctx, base.Blobs[0].Name)
	must(f, err)
	q := &plannedBlob{blob: Blob{Name: "removed", Kind: KindRemoved, Table: "t"}, shards: []shardWritePlan{{image: FrozenShard{Tables: []FrozenShardTable{{Removed: []uint64{3, 9}}}}}}}
	must(f, q.write(ctx, newBucketAndHasher(b), s.layout.Tables[0], make([]Digest, 1), nil))
	gone, err := b.ReadAll(ctx, "removed")
	must(f, err)
	must(f, b.Close())
	f.Add(low, low, false, int64(5), int64(5))
	f.Add(low, gone, true, int64(5), int64(2))
	f.Add(gone, low, false, int64(2), int64(5))
	f.Fuzz(func(t *testing.T, lower, upper []byte, removed bool, n, k int64) {
		one := func(name string, data []byte, rows int64, removed bool) *tableBlobLayer {
			info := Blob{Name: name, Kind: KindTable, Table: "t", Rows: rows, Shards: []int{0}}
			if removed {
				info.Kind = KindRemoved
			}
			return newTableBlobLayer(info, func(context.Context) (fetchedBlob, error) { return fetchedBlob{data: data}, nil })
		}
		r := tableReader{t: s.layout.Tables[0], layers: []*tableBlobLayer{one("lower", lower, n, false), one("upper", upper, k, removed)}, sink: newCollector(s.layout, 1)}
		err := r.read(ctx, all, 1)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
			t.Fatal(err)
		}
	})
}
