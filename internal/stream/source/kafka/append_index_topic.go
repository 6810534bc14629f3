package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Stored form
//
//	data                                location
//	a partition's rows                  the topic's partition of that number: a record's value is a message as above; it has no key, and
//	                                    no header except Tidemill-Write
//	the last append under a key prefix  the partition with the same number in the index topic TOPIC.tidemill-index, under the record key
//	                                    k:PREFIX, or k for appends without a key: {"number": 7, "rows": {"first": 0, "next": 512}} (the
//	                                    number is -1 for appends without a key)
//	the topic's record                  record key t in partition 0 of the index
//
//	{"topic": "<Kafka's topic id, 32 hexadecimal digits>", "partitions": 4, "former": [2],
//	 "schemas": [{"fingerprint": "9c1185a5c5e9fc54", "schema": "<base64 of an Arrow IPC schema message>"}]}
//
// The topic is created with cleanup.policy=delete, no retention limit, and broker timestamps (LogAppendTime). The index is created with
// cleanup.policy=compact. An index whose record names another topic id belongs to a deleted topic, and the client that creates the topic
// again deletes it. Brokers before 2.8 have no topic ids. With these, topic is a random number, and an index belongs to a deleted topic if
// it lists rows for a log that has never had any. Partitions beyond the count in the record are still being created. schemas is as on NATS.
//
// A message and its index record are written in one transaction, with the transactional id tidemill.TOPIC.TOPICID.PARTITION. The record t
// is written with the id of partition 0. The offset of the next row is the highest next in the partition's index. The reasons are in
// design: Kafka.

// indexSuffix is appended to a topic's name to form the name of its index topic.
const indexSuffix = ".tidemill-index"

// Keys of the records in an index topic.
const (
	keyAppend = "k:" // start of the index key for an append; the prefix of the append's key follows it
	keyTopic  = "t"  // key of the topic's record, which is only in partition 0
)

// noKey is the index key for appends without a key. It differs from keyAppend, because a key's prefix may be empty.
const noKey = "k"

// lastKeyedAppend describes the last append under a key prefix. It is stored as the value of an index record.
type lastKeyedAppend struct {
	Number int64          `json:"number"` // number of the key; -1 for an append without a key
	Rows   tidemill.Range `json:"rows"`
}

// topicMetadataRecord describes a topic: its partitions and all versions of its schema. It is stored in the index under keyTopic.
type topicMetadataRecord struct {
	Topic      string              `json:"topic"` // the topic's id, which detects an index that has outlived its topic
	Partitions int                 `json:"partitions"`
	Former     []int               `json:"former,omitempty"` // earlier partition counts of the topic, oldest first
	Schemas    frame.SchemaHistory `json:"schemas"`
}

// appendIndexCache caches the contents of one partition of a topic's index: the next row offset and the last append under each key
// prefix.
type appendIndexCache struct {
	c     *client
	topic string // name of the index topic
	id    topicID
	p     int
	busy  chan struct{} // lock for the fields below; holds one token while unlocked

	fetch    *fetcher
	pos      int64
	next     int64 // the offset that the next row gets
	keys     map[string]lastKeyedAppend
	topicRec *topicMetadataRecord // the topic's record; nil if none has been written yet
}

func newAppendIndexCache(c *client, topic string, id topicID, p int) *appendIndexCache {
	x := &appendIndexCache{c: c, topic: topic, id: id, p: p, busy: make(chan struct{}, 1), keys: map[string]lastKeyedAppend{}}
	x.fetch = newFetcher(c, topic, id, p, true)
	x.fetch.wait = 100 * time.Millisecond
	x.busy <- struct{}{}
	return x
}

// read brings the index up to date and calls f while holding its lock. The index then includes everything that was
// committed before the call. read waits for open transactions, because they may still commit.
func (x *appendIndexCache) read(ctx context.Context, f func()) error {
	select {
	case <-x.busy:
		defer func() { x.busy <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := x.refresh(ctx); err != nil {
		return err
	}
	f()
	return nil
}

// refresh reads the index topic up to its current end. The caller holds the index's lock, x.busy.
func (x *appendIndexCache) refresh(ctx context.Context) error {
	end, err := x.c.listOffsets(ctx, x.topic, []int{x.p}, latest, false)
	if err != nil {
		return err
	}
	if x.id == (topicID{}) && x.pos > end[0] {
		return topicDeletedError(strings.TrimSuffix(x.topic, indexSuffix))
	}
	if x.pos == 0 && end[0] > 0 {
		start, err := x.c.listOffsets(ctx, x.topic, []int{x.p}, earliest, false)
		if err != nil {
			return err
		}
		x.pos = start[0]
	}
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: 500 * time.Millisecond}); x.pos < end[0]; {
		got, err := x.fetch.fetch(ctx, x.pos)
		if err != nil {
			if !isTransient(err) {
				return err
			}
			if !wait.Wait(ctx) {
				return fmt.Errorf("%w: %w", ctx.Err(), err)
			}
			continue
		}
		wait.Reset()
		for _, r := range got.records {
			if err := x.applyRecord(r); err != nil {
				return fmt.Errorf("index of topic %q partition %d offset %d: %w: %w", strings.TrimSuffix(x.topic, indexSuffix), x.p, r.Offset, tidemill.ErrCorrupt, err)
			}
		}
		x.pos = got.next
	}
	return nil
}

// applyRecord updates the index with one record. It is idempotent. The caller holds the index's lock, x.busy.
func (x *appendIndexCache) applyRecord(r *kgo.Record) error {
	switch key := string(r.Key); {
	case key == keyTopic:
		var s topicMetadataRecord
		if err := json.Unmarshal(r.Value, &s); err != nil {
			return err
		}
		if s.Partitions < 1 || len(s.Schemas) == 0 {
			return fmt.Errorf("a topic of %d partitions and %d schemas", s.Partitions, len(s.Schemas))
		}
		x.topicRec = &s
	case key == noKey, strings.HasPrefix(key, keyAppend):
		var k lastKeyedAppend
		if err := json.Unmarshal(r.Value, &k); err != nil {
			return err
		}
		if k.Rows.First < 0 || k.Rows.Empty() {
			return fmt.Errorf("rows %v", k.Rows)
		}
		x.next = max(x.next, k.Rows.Next)
		if prefix, keyed := strings.CutPrefix(key, keyAppend); keyed {
			if old, ok := x.keys[prefix]; !ok || old.Number < k.Number {
				x.keys[prefix] = k
			}
		}
	}
	return nil
}

// recordForAppend returns the index record for an append of rows with the given key prefix and number. number is -1 for an append
// without a key.
func (x *appendIndexCache) recordForAppend(prefix string, number int64, rows tidemill.Range) (*kgo.Record, error) {
	key := noKey
	if number >= 0 {
		key = keyAppend + prefix
	}
	v, err := json.Marshal(lastKeyedAppend{number, rows})
	if err != nil {
		return nil, fmt.Errorf("encode an index record: %w", err)
	}
	return &kgo.Record{Topic: x.topic, Partition: int32(x.p), Key: []byte(key), Value: v}, nil
}
