package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/jobs"
)

// # Members that docs/format/snapshot.md leaves out
//
// Ancestor: {job, lineage, snapshot, savepoint, spec_hash, digest, examples, retired: [{name, means}]}. It names the snapshot of another
// lineage from which this one began, or the snapshot of the same lineage that was last converted for new classes. All later manifests
// repeat it.
//
//   - retired lists features of earlier specs whose rows may still be in the tables.
//   - If the lineage began from the trained weights in a graph file, graph is the SHA-256 of that file. snapshot is then the lineage's own
//     first snapshot, and the other members are empty.
//
// Causes in bad_counts. Bad rows have the causes decode, value, label, weight, time and gradient. Eight further causes do not count as bad
// rows:
//
//   - unlabelled: rows without a label that the job skips;
//   - excluded: rows that fail the job's condition;
//   - deleted, updated, other_type and unavailable: skipped Kafka records;
//   - repeat: repeated ids;
//   - earlier: rows before stream.from_event_time, or before the until_ms of stream.history.
//
// Schedule: [{round, rounds, steps: [{partition, first, next, rows}]}]. A run consists of rounds consecutive rounds, starting at round. In
// each round, every listed partition contributed one batch of rows rows. Over the whole run, its batches cover the offsets from first up to
// but excluding next, without gaps. With L lanes, a partition below L is a lane, and L + k is the k-th of the job's partitions that belongs
// to another topic. The lanes of a round take consecutive ranks, in ascending order.
//
// Order: a span, compressed with DEFLATE (RFC 1951); xxh3 is the XXH3-64 of the span. A span is a sequence of unsigned varints: the first
// rank, the number of the topic's partitions, the offset of each at that rank, and then entries up to the end. The entry 2p takes the next
// offset of partition p. The entry 2p + 1, followed by a count, takes that many. A restore does not read the file. It is deleted with its
// manifest.
//
// Since format 4, the last tables of the layout may have lasts and hold the pages of package windowed. In format 4 the words of their sums
// are whole numbers: each value is rounded to whole units, and a sum stays below 2⁴⁸ units.

// Manifest is the record that commits a snapshot. Together with the blobs that it lists, it holds everything that a
// restore needs. It is a create-only record in the job's chain, so writing it is the commit.
//
// A manifest with Fence set commits nothing. It only occupies the number, so that a stalled former leader cannot commit
// it later. Its only other fields are Format, Release, Job, Number, Generation and Created.
type Manifest struct {
	Format     int          `json:"format"`
	Release    string       `json:"release,omitempty"` // the release that can train the rounds since the parent snapshot again, to the same bits
	Fence      *FenceRecord `json:"fence,omitempty"`
	Job        string       `json:"job"`
	Model      string       `json:"model,omitempty"`
	Lineage    string       `json:"lineage,omitempty"`
	Number     int64        `json:"number"` // position in the job's chain, starting at 1
	Generation uint64       `json:"generation"`
	// Parent is the number of the snapshot that this one continues; 0 for the first.
	Parent int64 `json:"parent,omitempty"`

	// Ancestor is the snapshot from which this lineage (one continuous history of training) was warm-started. Every
	// manifest of the lineage repeats it. It is nil if the lineage started from scratch.
	Ancestor *jobs.Ancestor `json:"ancestor,omitempty"`

	StreamTopic    string `json:"stream_topic,omitempty"`
	StreamIdentity string `json:"stream_identity,omitempty"`
	// Origins identifies the log that each of the job's partitions reads, like Assignment.Origins.
	Origins  []tidemill.Origin `json:"origins,omitempty"`
	Cut      tidemill.Cut      `json:"cut,omitempty"`
	Round    int64             `json:"round,omitempty"`    // last round that the snapshot includes
	Examples int64             `json:"examples,omitempty"` // number of examples that the job has trained on so far
	// WatermarkMS is the event time up to which the snapshot includes every event, in Unix milliseconds. It is 0 if
	// unknown.
	WatermarkMS int64 `json:"watermark_ms,omitempty"`
	// Schedule lists the rounds trained since the parent snapshot.
	Schedule Schedule `json:"schedule,omitempty"`
	// Lanes is set if the job merges its partitions into one log and divides that among parallel readers, called lanes.
	// It holds each lane's offset at Cut, like Assignment.Lanes. The partition numbers in Schedule then denote lanes
	// and partitions of other topics (see order.PartitionLaneMap). Order refers to the file with the row order of the rounds in
	// Schedule, if there were any.
	Lanes tidemill.Cut  `json:"lanes,omitempty"`
	Order *RowOrderFile `json:"order,omitempty"`
	// BadRows lists, by partition and offset, the skipped rows that were not confirmed in the dead-letter topic when
	// this snapshot began. Each such row is in at least one manifest.
	BadRows []BadRow `json:"bad_rows,omitempty"`
	// BadCounts counts the rows skipped so far, by cause.
	BadCounts map[string]int64 `json:"bad_counts,omitempty"`
	// WaitingLabels counts the skipped rows for each label value that needs more rows to become a class.
	WaitingLabels map[string]int64 `json:"waiting_labels,omitempty"`

	SpecHash string        `json:"spec_hash,omitempty"`
	Spec     tidemill.Spec `json:"spec,omitzero"`
	Profile  string        `json:"profile,omitempty"`
	// Schema is the topic's Arrow schema, an IPC stream without batches.
	Schema []byte `json:"schema,omitempty"`
	// Metrics holds training metrics for display. NaN and infinite values are omitted from the record.
	Metrics map[string]float64 `json:"metrics,omitempty"`

	Layout  Layout    `json:"layout,omitzero"`
	Parts   []Part    `json:"parts,omitempty"`
	Digest  Digest    `json:"digest,omitzero"` // sum of the digests of Parts
	Created time.Time `json:"created"`
}

// FenceRecord identifies the leader that occupied a chain number without committing a snapshot.
type FenceRecord struct {
	Generation uint64 `json:"generation"` // generation that starts with this fence
	Holder     string `json:"holder"`
	// Since is the number of the first fence in the consecutive run that ends with this one, so that readers can skip
	// the run. It is 0 in older records.
	Since int64 `json:"since,omitempty"`
}

// FirstFenceAfter returns the value of FenceRecord.Since for the next fence. m is the manifest that LatestRecordNumber returned, and may be
// nil.
func FirstFenceAfter(m *Manifest) int64 {
	if m == nil {
		return 1
	}
	return m.Number + 1
}

// LastRecordBeforeFences returns the number of the newest record before fence n that is not known to be a fence, or 0 if there is
// none. since is the fence's Since field, which may be 0.
func LastRecordBeforeFences(n, since int64) int64 {
	if since < 1 || since > n {
		since = n
	}
	return since - 1
}

// GraphSnapshot returns the number of the snapshot that holds the trained weights of the graph file from which m's lineage
// started. It returns 0 if the lineage did not start from such weights.
func (m *Manifest) GraphSnapshot() int64 {
	if m.Ancestor == nil || m.Ancestor.Graph == "" {
		return 0
	}
	return m.Ancestor.Snapshot
}

// BadRow is a row that training skipped.
type BadRow struct {
	Partition int    `json:"partition"` // the job's partition number
	Offset    int64  `json:"offset"`
	Cause     string `json:"cause,omitempty"` // a cause such as tidemill.BadValue; absent in older records
	Reason    string `json:"reason"`
	// More is the number of further rows that the entry stands for. It is set only for a cause that is just counted
	// (tidemill.PassedOver), so it is never stored.
	More int64 `json:"more,omitempty"`
}

// Read returns the number of rows so far of which the bad rows are a share.
func (m *Manifest) Read() int64 { return m.Examples + m.BadCounts[tidemill.Unsampled] + m.Bad() }

// Bad returns the number of rows skipped as bad so far. It excludes unlabelled rows that the job ignores.
func (m *Manifest) Bad() int64 {
	if m.BadCounts == nil { // older manifests have only a total, not counts by cause
		return int64(m.Metrics["bad_rows"])
	}
	var n int64
	for cause, k := range m.BadCounts {
		if !tidemill.PassedOver(cause) {
			n += k
		}
	}
	return n
}

// BaselinePrediction returns the constant baseline's prediction for each output, based on the labels so far, and the total weight of
// their examples.
func (m *Manifest) BaselinePrediction(outputs int) (values []float32, weight float64) {
	values = make([]float32, outputs)
	for k := range values {
		values[k] = float32(m.Metrics[baselineMetricName(k)])
	}
	if weight = m.Metrics[weightMetric]; weight == 0 { // manifests from older programs have no weight
		weight = float64(m.Examples)
	}
	return values, weight
}

// SetBaselinePrediction stores the values that BaselinePrediction returns in m.Metrics.
func (m *Manifest) SetBaselinePrediction(values []float32, weight float64) {
	for k, v := range values {
		m.Metrics[baselineMetricName(k)] = float64(v)
	}
	m.Metrics[weightMetric] = weight
}

func baselineMetricName(k int) string { return fmt.Sprintf("prior_%d", k) }

const weightMetric = "weight"

// maxListed is the maximum number of bad rows in a manifest.
const maxListed = 1 << 20

// Validate returns an error that wraps tidemill.ErrInvalid for the first inconsistency in m.
func (m *Manifest) Validate() error {
	if m.Format < 1 || m.Format > Format {
		return tidemill.Invalid("manifest has format %d, but this program reads formats up to %d", "use the program that wrote it, or a newer one", m.Format, Format)
	}
	if err := CheckName("job", m.Job); err != nil {
		return err
	}
	if m.Number < 1 || m.Number > maxNumber {
		return tidemill.Invalid("manifest number %d is out of range", "use a number from 1 to 999999999", m.Number)
	}
	if m.Fence != nil {
		if len(m.Parts) > 0 {
			return tidemill.Invalid("manifest %d is a fence with parts", "a fence must have no parts", m.Number)
		}
		return nil
	}
	if m.Parent < 0 || m.Parent >= m.Number {
		return tidemill.Invalid("manifest %d has parent %d", "the parent must have a lower number", m.Number, m.Parent)
	}
	if m.Examples < 0 || m.Round < 0 {
		return tidemill.Invalid("manifest %d has %d examples and round %d", "neither may be negative", m.Number, m.Examples, m.Round)
	}
	for p, offset := range m.Cut {
		if offset < 0 {
			return tidemill.Invalid("manifest %d cuts partition %d at %d", "offsets must not be negative", m.Number, p, offset)
		}
	}
	if len(m.Lanes) > 0 && (len(m.Lanes) != m.Spec.Train.Lanes || slices.Min(m.Lanes) < 0) {
		return tidemill.Invalid("manifest %d has the offsets %v for %d lanes", "give each lane an offset that is not negative", m.Number, m.Lanes, m.Spec.Train.Lanes)
	}
	if err := m.Layout.Validate(); err != nil {
		return err
	}
	if err := m.Schedule.Validate(); err != nil {
		return err
	}
	if len(m.BadRows) > maxListed {
		return tidemill.Invalid("manifest %d lists %d bad rows", "snapshot more often", m.Number, len(m.BadRows))
	}
	if _, err := blobsForWantedShards(m.Parts, func(int) bool { return false }); err != nil {
		return tidemill.Invalid("manifest %d: %v", "give each shard in one part", m.Number, err)
	}
	if n, v := countShardsInParts(m.Parts, shardCountOfSpec(m.Spec)), shardCountOfSpec(m.Spec); n != v {
		return tidemill.Invalid("manifest %d holds %d shards of %d", "wait for the parts of all shards", m.Number, n, v)
	}
	for i, p := range m.Parts {
		var sum Digest
		for _, d := range p.Digests {
			sum.Add(d)
		}
		if m.Format > 1 && (len(p.Digests) != len(p.Shards) || sum != p.Digest) {
			return tidemill.Invalid("part %d of manifest %d has %d digests for %d shards, or their sum differs from the part's digest", "give each shard's digest", i, m.Number, len(p.Digests), len(p.Shards))
		}
	}
	if sum := DigestOfParts(m.Parts); sum != m.Digest {
		return tidemill.Invalid("manifest %d has digest %s, but its parts sum to %s", "use SumParts", m.Number, m.Digest, sum)
	}
	return nil
}

// shardCountOfSpec returns the number of shards of a spec.
func shardCountOfSpec(s tidemill.Spec) int {
	if s.Shards == 0 {
		return tidemill.DefaultShards
	}
	return s.Shards
}

// countShardsInParts returns the number of shards in parts, assuming that none occurs twice. The result exceeds v if any shard
// is outside [0, v).
func countShardsInParts(parts []Part, v int) int {
	n := 0
	for _, p := range parts {
		for _, s := range p.Shards {
			n++
			if s < 0 || s >= v {
				n += v
			}
		}
	}
	return n
}

// ShardDigest returns the digest of one shard's state, and whether parts contain it. Manifests of format 1 have no
// per-shard digests.
func ShardDigest(parts []Part, shard int) (Digest, bool) {
	for _, p := range parts {
		if i, ok := slices.BinarySearch(p.Shards, shard); ok && len(p.Digests) == len(p.Shards) {
			return p.Digests[i], true
		}
	}
	return Digest{}, false
}

// DigestOfParts returns the digest of the state that parts hold together.
func DigestOfParts(parts []Part) Digest {
	var d Digest
	for _, p := range parts {
		d.Add(p.Digest)
	}
	return d
}

// Encode returns m as a record with a checksum, and with Format and Release set. Equal manifests give equal bytes. It fails if
// Validate fails, and does not modify m.
func (m *Manifest) Encode() ([]byte, error) {
	out := *m
	out.Format, out.Release = Format, cmp.Or(m.Release, tidemill.Release)
	out.Created = m.Created.Round(0).UTC()
	if err := out.Validate(); err != nil {
		return nil, err
	}
	out.Metrics = WithoutNonFiniteValues(m.Metrics)
	return EncodeChecksummed(&out)
}

// WithoutNonFiniteValues returns a copy of m without NaN and infinite values, which JSON cannot represent.
func WithoutNonFiniteValues(m map[string]float64) map[string]float64 {
	if m == nil {
		return nil
	}
	out := make(map[string]float64, len(m))
	for name, v := range m {
		if !math.IsNaN(v) && !math.IsInf(v, 0) {
			out[name] = v
		}
	}
	return out
}

// DecodeManifest decodes the output of Encode. The error wraps tidemill.ErrCorrupt for damaged data, and
// tidemill.ErrInvalid for an unsupported format.
func DecodeManifest(data []byte) (*Manifest, error) {
	m := new(Manifest)
	err := DecodeChecksummed(data, m)
	head := struct {
		Format int `json:"format"`
	}{m.Format}
	if err != nil { // a newer format can also fail to decode, and must not be reported as damage
		if err := DecodeChecksummed(data, &head); err != nil {
			return nil, fmt.Errorf("manifest: %w", err)
		}
	}
	if head.Format < 1 || head.Format > Format {
		return nil, (&Manifest{Format: head.Format}).Validate()
	}
	if err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	if err = m.Validate(); err == nil && m.Fence == nil {
		err = upgrade.Snapshot(data, m.Format, &m.Spec, &m.Release)
	}
	if err != nil {
		return nil, fmt.Errorf("manifest is %w: %v", tidemill.ErrCorrupt, err)
	}
	return m, nil
}

// CommitManifest appends m to a job's chain as record m.Number. See Chain.Append for its errors.
func CommitManifest(ctx context.Context, c *Chain, m *Manifest) error {
	data, err := m.Encode()
	if err != nil {
		return err
	}
	return c.Append(ctx, m.Number, data)
}

// ReadManifest returns manifest n of a job's chain, verified. If the record has left the chain, it returns the archived
// manifest, if there is one.
func ReadManifest(ctx context.Context, c *Chain, n int64) (*Manifest, error) {
	m, err := readManifestRecord(ctx, c, n)
	if errors.Is(err, tidemill.ErrNotFound) {
		if archived, err := readArchivedManifest(ctx, c, n); !errors.Is(err, tidemill.ErrNotFound) {
			return archived, err
		}
	}
	return m, err
}

func readManifestRecord(ctx context.Context, c *Chain, n int64) (*Manifest, error) {
	data, err := c.Read(ctx, n)
	if err != nil {
		return nil, err
	}
	return decodeManifestRecord(c, n, data)
}

func decodeManifestRecord(c *Chain, n int64, data []byte) (*Manifest, error) {
	m, err := DecodeManifest(data)
	if err != nil {
		return nil, fmt.Errorf("blob %s: %w", c.Name(n), err)
	}
	if m.Number != n {
		return nil, CorruptError(c.Name(n), "it contains record number %d", m.Number)
	}
	return m, nil
}

// LatestRecordNumber returns the number of a job's last record, or 0 if there is none. It also returns the last manifest that is
// not a fence, which is the state to restore, or nil if there is none yet.
func LatestRecordNumber(ctx context.Context, c *Chain) (last int64, m *Manifest, err error) {
	last, data, err := c.Last(ctx)
	if err != nil || last == 0 {
		return 0, nil, err
	}
	m, err = decodeManifestRecord(c, last, data)
	for err == nil && m.Fence != nil {
		n := LastRecordBeforeFences(m.Number, m.Fence.Since)
		if n == 0 {
			return last, nil, nil
		}
		m, err = readManifestRecord(ctx, c, n)
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		// Only fences are left, because a collector removed the records before them. If the missing record is a gap
		// instead, List reports it.
		if _, err = c.List(ctx, 0); err == nil {
			return last, nil, nil
		}
	}
	if err != nil {
		return 0, nil, err
	}
	return last, m, nil
}
