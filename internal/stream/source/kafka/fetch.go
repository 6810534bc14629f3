package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
)

// fetcher reads one partition by offset. It sends fetch requests itself instead of using a consumer. It therefore knows
// its exact position, even across markers and aborted transactions, and can detect skipped offsets. It is not safe for
// concurrent use.
type fetcher struct {
	c            *client
	topic        string
	id           topicID
	p            int
	holes        bool // whether rows may be missing from the middle of the log, as after compaction
	leader       partitionLeader
	leaderKnown  bool // whether the partition's leader is known
	hidesOffsets bool // whether the brokers are Redpanda, which hides the offset of a transaction's start from clients; see the type gaps
	gaps         endOfLogGapDetector
	maxBytes     int32
	wait         time.Duration
	unpack       kgo.Decompressor
}

// Limits on decompressed records. A larger batch is an error. Once a fetch has enough, it leaves its other batches to
// the next one.
const (
	maxBatchBytes   = 256 << 20
	enoughForAFetch = 32 << 20
)

// limitedDecompressor refuses further batches once it has produced enoughForAFetch bytes.
type limitedDecompressor struct {
	kgo.Decompressor
	bytes int
}

// Decompress implements kgo.Decompressor.
func (d *limitedDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.bytes >= enoughForAFetch {
		return nil, errors.New("the fetch has enough records")
	}
	out, err := d.Decompressor.Decompress(src, codec)
	d.bytes += len(out)
	return out, err
}

func newFetcher(c *client, topic string, id topicID, p int, holes bool) *fetcher {
	unpack, _ := c.OptValue(kgo.WithDecompressor).(kgo.Decompressor)
	return &fetcher{c: c, topic: topic, id: id, p: p, holes: holes, maxBytes: 1 << 20, wait: shortWait, unpack: unpack}
}

// shortWait is the maximum wait of a fetch for records that should already exist. Some brokers return nothing if the
// wait is zero.
const shortWait = 10 * time.Millisecond

// fetchResult is the result of one fetch request: the committed records from the requested offset up to next.
type fetchResult struct {
	records []*kgo.Record
	next    int64
}

// fetch reads records from offset on, waiting up to f.wait for the first one. At the end of the log it returns no
// records, with next == offset. tidemill.ErrUnavailable is transient; other errors are permanent.
func (f *fetcher) fetch(ctx context.Context, offset int64) (fetchResult, error) {
	if !f.leaderKnown {
		m, err := f.c.fetchTopicMetadata(ctx, f.topic)
		switch {
		case errors.Is(err, tidemill.ErrNotFound), err == nil && m.id != f.id:
			return fetchResult{}, topicDeletedError(f.topic)
		case err != nil:
			return fetchResult{}, err
		case f.p >= len(m.leaders) || m.leaders[f.p].node < 0:
			return fetchResult{}, fmt.Errorf("topic %q partition %d has no leader: %w", f.topic, f.p, tidemill.ErrUnavailable)
		}
		f.leader, f.leaderKnown, f.hidesOffsets = m.leaders[f.p], true, strings.HasPrefix(m.cluster, redpanda)
	}
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.IsolationLevel = -1, int32(f.wait.Milliseconds()), 1, 1
	req.SessionEpoch = -1
	req.MaxBytes = math.MaxInt32 // the request has one partition, which has its own byte limit
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = f.topic, f.id
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.CurrentLeaderEpoch, rp.PartitionMaxBytes = int32(f.p), offset, f.leader.epoch, f.maxBytes
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)

	rctx, cancel := context.WithTimeout(ctx, f.wait+f.c.cfg.AttemptTimeout)
	defer cancel()
	cl, err := f.c.clientForTopicID(f.id)
	if err != nil {
		return fetchResult{}, err
	}
	kresp, err := cl.Broker(int(f.leader.node)).Request(rctx, req)
	if err != nil {
		f.leaderKnown = false
		if ctx.Err() != nil {
			return fetchResult{}, ctx.Err()
		}
		return fetchResult{}, fmt.Errorf("read topic %q partition %d: %w: %w", f.topic, f.p, tidemill.ErrUnavailable, err)
	}
	resp := kresp.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		f.leaderKnown = false
		return fetchResult{}, wrapError(err, "read topic %q partition %d", f.topic, f.p)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		f.leaderKnown = false
		return fetchResult{}, fmt.Errorf("read topic %q partition %d: the broker answered about %d topics: %w", f.topic, f.p, len(resp.Topics), tidemill.ErrUnavailable)
	}
	part := &resp.Topics[0].Partitions[0]
	switch err := kerr.ErrorForCode(part.ErrorCode); {
	case err == nil:
	case errors.Is(err, kerr.OffsetOutOfRange):
		return fetchResult{}, f.offsetOutOfRangeError(ctx, offset)
	default:
		f.leaderKnown = false // the next fetch finds out whether the topic was deleted
		return fetchResult{}, wrapError(err, "read topic %q partition %d", f.topic, f.p)
	}
	got, err := f.read(part, offset)
	if err == nil && f.hidesOffsets {
		got.next = f.gaps.resumeOffset(offset, got.next, part.LastStableOffset)
	}
	return got, err
}

// read decodes the committed records from offset on in a successful fetch response.
func (f *fetcher) read(part *kmsg.FetchResponseTopicPartition, offset int64) (fetchResult, error) {
	if !f.holes {
		if from, to, ok := firstOffsetGap(part.RecordBatches, offset, f.hidesOffsets); ok {
			return fetchResult{}, f.compactedError(from, to)
		}
	}
	opts := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted(), Topic: f.topic, Partition: int32(f.p)}
	fp, next := kgo.ProcessFetchPartition(opts, part, &limitedDecompressor{Decompressor: f.unpack}, nil)
	if fp.Err != nil && next == offset {
		return fetchResult{}, fmt.Errorf("topic %q partition %d offset %d: %w: %w", f.topic, f.p, offset, tidemill.ErrCorrupt, fp.Err)
	}
	return fetchResult{records: fp.Records, next: next}, nil
}

// redpanda is the prefix of Redpanda's cluster ids.
const redpanda = "redpanda."

// endOfLogGapDetector detects offsets at the end of a log that no fetch will ever return. Redpanda assigns an offset to the start of a
// transaction but hides it from clients, so a reader would wait for it forever.
type endOfLogGapDetector struct {
	at, end int64 // at is the offset at which fetches return nothing. end is the log's end at the first such fetch.
	seen    int
}

// Limits on gap detection: the number of empty fetches to wait for, and the largest gap to skip. They are needed
// because a broker may also return existing records late.
const (
	gapFetches = 3
	maxGap     = 64
)

// resumeOffset returns the offset at which to continue after a fetch from offset that returned records up to next. end is the
// end of the log's committed records.
func (g *endOfLogGapDetector) resumeOffset(offset, next, end int64) int64 {
	if next > offset || end <= offset {
		g.seen = 0
		return next
	}
	if g.seen == 0 || g.at != offset {
		*g = endOfLogGapDetector{at: offset, end: end}
	}
	// Skip only up to the end of the log as the first empty fetch saw it. All later fetches were able to return the
	// offsets below that end, and none did.
	if g.seen++; g.seen <= gapFetches || g.end-offset > maxGap {
		return next
	}
	g.seen = 0
	return g.end
}

func topicDeletedError(topic string) error {
	return fmt.Errorf("topic %q was deleted: %w", topic, tidemill.ErrNotFound)
}

// offsetOutOfRangeError returns an error that explains why the log does not hold offset.
func (f *fetcher) offsetOutOfRangeError(ctx context.Context, offset int64) error {
	start, err := f.c.listOffsets(ctx, f.topic, []int{f.p}, earliest, true)
	if err != nil {
		return err
	}
	if offset < start[0] {
		return expiredOffsetError(f.topic, f.p, offset, start[0])
	}
	end, err := f.c.listOffsets(ctx, f.topic, []int{f.p}, latest, false)
	if err != nil {
		return err
	}
	if offset > end[0] {
		return truncatedLogError(f.topic, f.p, offset, end[0])
	}
	f.leaderKnown = false
	return fmt.Errorf("topic %q partition %d: offset %d is not available yet: %w", f.topic, f.p, offset, tidemill.ErrUnavailable)
}

func (f *fetcher) compactedError(from, to int64) error {
	return tidemill.Invalid("topic %q partition %d: rows of offsets [%d,%d) were compacted away",
		"set the topic's cleanup.policy to delete and produce them again; or write compacted: true under stream.kafka to train on the remaining rows (a replay may then find fewer)",
		f.topic, f.p, from, to)
}

// Byte positions of fields in a version 2 record batch, and the size of its header.
const (
	batchMagic   = 16
	batchDelta   = 23
	batchRecords = 57
	batchHeader  = 61
)

// firstOffsetGap finds the first range of offsets, at or after offset, that is missing from the record batches. Brokers assign
// every offset to a record or a marker, so a missing offset was removed later. If hidesOffsets is true (Redpanda), gaps
// between batches are normal and are ignored.
func firstOffsetGap(in []byte, offset int64, hidesOffsets bool) (from, to int64, found bool) {
	at := offset
	for len(in) >= batchHeader {
		base := int64(binary.BigEndian.Uint64(in))
		size := int(int32(binary.BigEndian.Uint32(in[8:]))) + 12
		if size < batchHeader || size > len(in) || in[batchMagic] != 2 {
			return 0, 0, false // a truncated batch, which the next fetch returns whole, or an old format without record counts
		}
		delta := int64(int32(binary.BigEndian.Uint32(in[batchDelta:])))
		records := int64(int32(binary.BigEndian.Uint32(in[batchRecords:])))
		if base > at && !hidesOffsets {
			return at, base, true
		}
		if base+delta >= at && records != delta+1 {
			return max(at, base), base + delta + 1, true
		}
		at = max(at, base+delta+1)
		in = in[size:]
	}
	return 0, 0, false
}
