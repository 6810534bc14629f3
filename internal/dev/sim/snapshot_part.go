package sim

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	pscore "github.com/tidemill/tidemill/ps/core"
)

// changeTracker is a change tracker: it records which rows of a shard have changed since the last snapshots, and which blobs
// store the unchanged rows. It models the type of the same name in package ps.
type changeTracker struct {
	rows  map[uint64]bool // ids of the rows changed since the last capture
	base  []snapshot.Blob // blobs of the last committed snapshot, oldest first
	known bool            // true if the list of base blobs is valid; otherwise the whole shard must be written
	tried *unconfirmedShardCapture
}

// unconfirmedShardCapture is the record of a shard that was captured for a snapshot whose commit is not confirmed yet.
type unconfirmedShardCapture struct {
	rows  map[uint64]bool // ids of the rows that differ from the last committed snapshot
	wrote []snapshot.Blob
	done  bool // true once the capture has been written
}

func newChangeTracker() *changeTracker { return &changeTracker{rows: map[uint64]bool{}} }

// trackerForLoadedShard returns the tracking state of a shard that was just loaded from a committed snapshot.
func trackerForLoadedShard(base []snapshot.Blob) *changeTracker {
	return &changeTracker{rows: map[uint64]bool{}, base: base, known: true}
}

// clone returns a copy for the parameter server that takes over the shard. The captured rows are shared, because they
// no longer change.
func (s *changeTracker) clone() *changeTracker {
	out := *s
	out.rows = maps.Clone(s.rows)
	if s.tried != nil {
		t := *s.tried
		out.tried = &t
	}
	return &out
}

// applySnapshotOutcome updates a shard's change tracking once it is known whether its previous capture was committed in a snapshot.
func (s *changeTracker) applySnapshotOutcome(base pscore.Base) {
	t := s.tried
	s.tried = nil
	switch {
	case base == pscore.NoBase, base == pscore.LastBase && t != nil && !t.done:
		*s = *newChangeTracker()
	case t == nil:
	case base == pscore.LastBase:
		s.base, s.known = t.wrote, true
	case s.known:
		maps.Copy(s.rows, t.rows)
	}
}

// A capturedShard is the state of one shard, captured for a snapshot.
type capturedShard struct {
	shard shard
	tried *unconfirmedShardCapture
	base  []snapshot.Blob
	known bool
}

// captureForSnapshot captures the shard for a snapshot. The method settle must have been called for the previous capture.
func (s *changeTracker) captureForSnapshot(state shard) capturedShard {
	s.tried = &unconfirmedShardCapture{rows: s.rows}
	s.rows = map[uint64]bool{}
	return capturedShard{state.clone(), s.tried, s.base, s.known}
}

// limits holds the simulation's compaction thresholds. They make the small simulated shards be rewritten in full about
// as often, relative to their size, as real shards.
var limits = snapshot.CompactionLimits{Layers: 5, Spread: 3, Slack: 100}

// rowCost is the approximate size of a row in a part's blob, in bytes.
const rowCost = 10

// encodeSnapshotPart serializes rows of shards as a part's blob. The blob starts with the number of shards. Each shard has its
// number, its row count, and the id, count and value of each row in ascending order.
func encodeSnapshotPart(shards map[int]capturedShard, rows map[int][]uint64) []byte {
	b := binary.AppendUvarint(nil, uint64(len(rows)))
	for _, i := range sortedKeys(rows) {
		s := shards[i].shard
		b = binary.AppendUvarint(b, uint64(i))
		b = binary.AppendUvarint(b, uint64(len(rows[i])))
		for _, id := range rows[i] {
			b = binary.AppendUvarint(b, id)
			b = binary.AppendUvarint(b, uint64(s.count[id]))
			b = binary.LittleEndian.AppendUint64(b, s.value[id])
		}
	}
	return b
}

// decodeSnapshotPart parses the output of encode into out. It skips the shards for which want returns false.
func decodeSnapshotPart(b []byte, out []shard, want func(int) bool) error {
	bad := fmt.Errorf("a part's blob ends early: %w", tidemill.ErrCorrupt)
	num := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			b = nil
			return 0
		}
		b = b[n:]
		return v
	}
	for n := num(); n > 0; n-- {
		i, rows := num(), num()
		for ; rows > 0; rows-- {
			id, count := num(), num()
			if len(b) < 8 {
				return bad
			}
			if int(i) < len(out) && want(int(i)) {
				out[i].count[id], out[i].value[id] = int64(count), binary.LittleEndian.Uint64(b)
			}
			b = b[8:]
		}
	}
	return nil
}

// writeSnapshotPart models snapshot.WritePart. It stores the changed rows of shards under prefix, as a layer on top of the
// earlier blobs. The production code decides which shards are written in full. An existing blob with the same name and
// bytes counts as written.
func writeSnapshotPart(ctx context.Context, b *blob.Bucket, prefix string, shards map[int]capturedShard) (snapshot.Part, error) {
	p := snapshot.Part{Shards: sortedKeys(shards)}
	var in []snapshot.CompactionStats
	for _, i := range p.Shards {
		m := shards[i]
		c := snapshot.CompactionStats{Shard: i, Rows: int64(len(m.shard.count)), Changed: int64(len(m.tried.rows))}
		if m.known {
			c.Base = m.base
		}
		in = append(in, c)
		d := shardDigest(m.shard)
		p.Digests = append(p.Digests, d)
		p.Digest.Add(d)
	}
	rows := map[int][]uint64{}
	// collectors recognize data blobs by this file extension
	own := snapshot.Blob{Name: prefix + "counts.arrow", Kind: snapshot.KindTable, Table: tableName}
	for k, whole := range limits.Compact(rowCost, in) {
		c := in[k]
		ids := sortedKeys(shards[c.Shard].tried.rows)
		if whole {
			ids = sortedKeys(shards[c.Shard].shard.count)
		} else {
			p.Blobs = snapshot.AppendReusedBlobs(p.Blobs, c.Base, c.Shard)
		}
		if len(ids) > 0 {
			rows[c.Shard] = ids
			own.Rows += int64(len(ids))
			own.Shards, own.ShardRows = append(own.Shards, c.Shard), append(own.ShardRows, int64(len(ids)))
		}
	}
	if own.Rows > 0 {
		data := encodeSnapshotPart(shards, rows)
		sum := sha256.Sum256(data)
		own.Bytes, own.SHA256 = int64(len(data)), hex.EncodeToString(sum[:])
		if err := createBlobOnce(ctx, b, own.Name, data); err != nil {
			return snapshot.Part{}, err
		}
		p.Blobs = append(p.Blobs, own)
	}
	slices.SortFunc(p.Blobs, func(a, b snapshot.Blob) int { return strings.Compare(a.Name, b.Name) })
	return p, nil
}

// tableName is the name of the counting job's only table.
const tableName = "counts"

// createBlobOnce creates a blob. It also succeeds if the blob already exists with the same contents.
func createBlobOnce(ctx context.Context, b *blob.Bucket, name string, data []byte) error {
	err := b.WriteAll(ctx, name, data, &blob.WriterOptions{ContentType: "application/octet-stream", IfNotExist: true})
	if err == nil {
		return nil
	}
	was, rerr := b.ReadAll(ctx, name)
	switch {
	case rerr == nil && string(was) == string(data):
		return nil
	case rerr == nil:
		return fmt.Errorf("blob %s: %w", name, tidemill.ErrExists)
	case errors.Is(err, tidemill.ErrFull):
		return err
	}
	return fmt.Errorf("write %s: %w: %w", name, tidemill.ErrUnavailable, err)
}

func shardDigest(s shard) (d snapshot.Digest) {
	for id, v := range s.value {
		d.AddAux("", binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, id), v))
	}
	return d
}

// readSnapshotParts reads the wanted shards of a snapshot, like snapshot.ReadParts and the parameter servers. It verifies the
// hash of every blob first. Later layers override earlier ones, and each shard must match its digest in the manifest.
func readSnapshotParts(ctx context.Context, b *blob.Bucket, parts []snapshot.Part, n int, want func(int) bool) ([]shard, error) {
	out := emptyShards(n)
	for _, p := range parts {
		for _, info := range p.Blobs {
			if !slices.ContainsFunc(info.Shards, want) {
				continue
			}
			data, err := b.ReadAll(ctx, info.Name)
			if gcerrors.Code(err) == gcerrors.NotFound {
				return nil, fmt.Errorf("blob %s is %w: it is missing", info.Name, tidemill.ErrCorrupt)
			}
			if err != nil {
				return nil, fmt.Errorf("read %s: %w: %w", info.Name, tidemill.ErrUnavailable, err)
			}
			if sum := sha256.Sum256(data); hex.EncodeToString(sum[:]) != info.SHA256 {
				return nil, fmt.Errorf("blob %s is %w", info.Name, tidemill.ErrCorrupt)
			}
			err = decodeSnapshotPart(data, out, func(i int) bool { return want(i) && slices.Contains(info.Shards, i) })
			if err != nil {
				return nil, err
			}
		}
		for k, i := range p.Shards {
			if d := shardDigest(out[i]); want(i) && d != p.Digests[k] {
				return nil, fmt.Errorf("shard %d is %w: its layers have digest %s, but the manifest has %s", i, tidemill.ErrCorrupt, d, p.Digests[k])
			}
		}
	}
	return out, nil
}
