package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
)

// # Shared fetch requests
//
// Hosted clusters count connections and requests, so readers share both.
//
// Rejected:
//   - One connection for queries and polls. A broker answers a connection's requests in order, so a query could wait half a second.
//   - Fetch sessions. They save few bytes, and add state that a broker may drop.
//   - Fewer producer connections. Each partition has a transactional id, and a client holds only one.

// sharedFetcher combines the fetches of all of a stream's readers. It sends one request at a time to each broker, over one
// connection, for all partitions that the broker leads. A partition whose buffer is full is left out until its reader
// catches up, so it does not delay the others.
//
// polls only forwards the responses. Each reader checks that a response continues at its position. After an error or an
// unexpected response, the reader repeats the request with its own fetcher, which handles those cases.
type sharedFetcher struct {
	c   *client
	cfg *Config

	mu      sync.Mutex
	pollers map[brokerPollerKey]*brokerPoller // guarded by mu; running pollers, by broker and protocol version
	readers int                               // guarded by mu; number of readers that share the prefetch budget
	closed  bool                              // guarded by mu; whether the stream has been closed
	done    sync.WaitGroup                    // counts the goroutines of the pollers
}

// brokerPollerKey identifies the partitions that can share a request: those with the same broker and protocol version.
type brokerPollerKey struct {
	node   int32
	legacy bool // whether the topics have no ids; see client.clientForTopicID
}

// brokerPoller fetches the subscribed partitions of one broker. Its goroutine runs as long as it has subscriptions.
type brokerPoller struct {
	polls *sharedFetcher
	key   brokerPollerKey
	wake  chan struct{}        // signaled when a subscription is added or removed, or has buffer space again; capacity 1
	subs  []*fetchSubscription // guarded by sharedFetcher.mu; the poller's subscriptions, ordered by when they last got records, most recent last
}

// fetchSubscription is the state of one reader in the shared fetch requests.
type fetchSubscription struct {
	topic string
	id    topicID
	p     int32
	wake  chan struct{} // signaled when a response arrives or the subscription is dropped; capacity 1

	hidesOffsets bool                // whether the brokers are Redpanda, which hides the offset of a transaction's start from clients; see the type gaps
	poller       *brokerPoller       // poller that fetches this partition, or nil; this and the following fields are guarded by sharedFetcher.mu
	epoch        int32               // leader epoch of the partition
	at           int64               // next offset to request
	requested    bool                // whether a request has included this subscription since it joined the poller
	unread       []partitionResponse // responses that the reader has not taken yet, oldest first
	size         int                 // total size of the unread responses, in bytes
}

// partitionResponse is a broker's response for one partition, with the offset that was requested.
type partitionResponse struct {
	from int64
	part *kmsg.FetchResponseTopicPartition
}

// Timeouts and size limits of the shared fetch requests.
const (
	// longPoll is how long a broker may hold a request while it has no records. shortPoll is used instead if a
	// subscription had to be left out of the request.
	longPoll  = 500 * time.Millisecond
	shortPoll = 20 * time.Millisecond
	// maxResponseBytes limits the size of the records in one response, over all partitions.
	maxResponseBytes = 16 << 20
	// All readers of a stream share a prefetch budget of totalPrefetchBytes, but each gets at least minPrefetchBytes.
	totalPrefetchBytes, minPrefetchBytes = 256 << 20, 1 << 20
)

func newSharedFetcher(cfg *Config, c *client) *sharedFetcher {
	return &sharedFetcher{c: c, cfg: cfg, pollers: map[brokerPollerKey]*brokerPoller{}}
}

// addReaderCount adds n to the number of open readers; n is negative when a reader closes.
func (s *sharedFetcher) addReaderCount(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers += n
}

// prefetchLimits returns how many bytes a reader may prefetch, and how many one response may contain for it.
func (s *sharedFetcher) prefetchLimits() (ahead, answer int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prefetchLimitsLocked()
}

func (s *sharedFetcher) prefetchLimitsLocked() (ahead, answer int) {
	ahead = min(s.cfg.PrefetchBytes, max(minPrefetchBytes, totalPrefetchBytes/max(1, s.readers)))
	// Request at least the brokers' default maximum batch size. A batch larger than the requested size is only returned
	// on its own.
	return ahead, max(ahead/4, min(1<<20, s.cfg.PrefetchBytes/2))
}

// subscribe subscribes a partition to the shared requests to its leader, starting at offset at.
func (s *sharedFetcher) subscribe(pl *fetchSubscription, to partitionLeader, at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	key := brokerPollerKey{to.node, pl.id == (topicID{})}
	l := s.pollers[key]
	if l == nil {
		l = &brokerPoller{polls: s, key: key, wake: make(chan struct{}, 1)}
		s.pollers[key] = l
		s.done.Add(1)
		go l.run()
	}
	pl.poller, pl.epoch, pl.at, pl.requested, pl.unread, pl.size = l, to.epoch, at, false, nil, 0
	l.subs = append(l.subs, pl)
	notifyNonBlocking(l.wake)
}

// unsubscribe removes a partition from the shared requests, and discards its unread and in-flight responses.
func (s *sharedFetcher) unsubscribe(pl *fetchSubscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsubscribeLocked(pl)
	pl.unread, pl.size = nil, 0
}

func (s *sharedFetcher) unsubscribeLocked(pl *fetchSubscription) {
	if l := pl.poller; l != nil {
		l.subs = slices.DeleteFunc(l.subs, func(other *fetchSubscription) bool { return other == pl })
		notifyNonBlocking(l.wake)
	}
	pl.poller = nil
}

// takeResponse removes and returns the subscription's next unread fetch response. If there is none, ok is false. The third
// result reports whether the subscription is still active.
func (s *sharedFetcher) takeResponse(pl *fetchSubscription) (a partitionResponse, ok, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(pl.unread) == 0 {
		return partitionResponse{}, false, pl.poller != nil
	}
	a = pl.unread[0]
	pl.unread[0] = partitionResponse{}
	pl.unread = pl.unread[1:]
	pl.size -= len(a.part.RecordBatches)
	if pl.poller != nil {
		notifyNonBlocking(pl.poller.wake)
	}
	return a, true, true
}

// unsubscribeIfUnrequested removes a subscription that no request has included yet, and reports whether it did so. This
// happens if the request in flight was sent before the subscription joined.
func (s *sharedFetcher) unsubscribeIfUnrequested(pl *fetchSubscription) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pl.poller == nil || pl.requested {
		return false
	}
	s.unsubscribeLocked(pl)
	return true
}

// close stops the pollers and closes their connections.
func (s *sharedFetcher) close() {
	s.c.Close()
	s.mu.Lock()
	s.closed = true
	for _, l := range s.pollers {
		notifyNonBlocking(l.wake)
	}
	s.mu.Unlock()
	s.done.Wait()
}

func (l *brokerPoller) run() {
	defer l.polls.done.Done()
	for {
		parts, req, over := l.buildRequest()
		if over {
			return
		}
		if len(parts) == 0 {
			<-l.wake
			continue
		}
		resp, err := l.fetch(req)
		l.deliver(parts, resp, err)
	}
}

// requestedPartition is one partition in a fetch request, with the subscriptions that wait at that offset.
type requestedPartition struct {
	topic string
	id    topicID
	p     int32
	from  int64
	subs  []*fetchSubscription
}

// buildRequest builds a request for all partitions that have buffer space. The result over is true if the poller should stop,
// because it has no subscriptions or the stream is closed.
func (l *brokerPoller) buildRequest() (out []requestedPartition, req *kmsg.FetchRequest, over bool) {
	s := l.polls
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(l.subs) == 0 || s.closed {
		delete(s.pollers, l.key)
		for _, pl := range l.subs {
			pl.poller = nil
			notifyNonBlocking(pl.wake)
		}
		return nil, nil, true
	}
	req = kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MinBytes, req.IsolationLevel, req.SessionEpoch = -1, 1, 1, -1
	req.MaxBytes = maxResponseBytes
	wait := longPoll
	_, most := s.prefetchLimitsLocked()
	deferred := map[*fetchSubscription]bool{}
	for _, pl := range l.subs {
		i := slices.IndexFunc(out, func(a requestedPartition) bool { return a.topic == pl.topic && a.id == pl.id && a.p == pl.p })
		switch {
		case pl.size >= most: // the buffer is full
			wait = shortPoll
			continue
		case i >= 0 && out[i].from != pl.at: // the request already has this partition at another offset
			wait, deferred[pl] = shortPoll, true
			continue
		case i >= 0:
			out[i].subs = append(out[i].subs, pl)
			pl.requested = true
			continue
		}
		out = append(out, requestedPartition{pl.topic, pl.id, pl.p, pl.at, []*fetchSubscription{pl}})
		pl.requested = true
		t := slices.IndexFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.Topic == pl.topic && t.TopicID == pl.id })
		if t < 0 {
			t = len(req.Topics)
			rt := kmsg.NewFetchRequestTopic()
			rt.Topic, rt.TopicID = pl.topic, pl.id
			req.Topics = append(req.Topics, rt)
		}
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.CurrentLeaderEpoch, rp.PartitionMaxBytes = pl.p, pl.at, pl.epoch, int32(most)
		req.Topics[t].Partitions = append(req.Topics[t].Partitions, rp)
	}
	// The deferred subscriptions go first next time. One at the end of the log gets no records, and would keep its place.
	first := slices.DeleteFunc(slices.Clone(l.subs), func(pl *fetchSubscription) bool { return !deferred[pl] })
	l.subs = append(first, slices.DeleteFunc(l.subs, func(pl *fetchSubscription) bool { return deferred[pl] })...)
	req.MaxWaitMillis = int32(wait.Milliseconds())
	return out, req, false
}

func (l *brokerPoller) fetch(req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	// The request ends when it times out or the client is closed.
	ctx, cancel := context.WithTimeout(context.Background(), longPoll+l.polls.cfg.AttemptTimeout)
	defer cancel()
	id := topicID{1}
	if l.key.legacy {
		id = topicID{}
	}
	cl, err := l.polls.c.clientForTopicID(id)
	if err != nil {
		return nil, err
	}
	resp, err := cl.Broker(int(l.key.node)).Request(ctx, req)
	if err != nil {
		return nil, err
	}
	got := resp.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
		return nil, fmt.Errorf("fetch: %w: %w", tidemill.ErrUnavailable, err)
	}
	return got, nil
}

// deliver passes each partition's response to its readers. A partition with an error is unsubscribed, and its reader
// then fetches directly.
func (l *brokerPoller) deliver(all []requestedPartition, resp *kmsg.FetchResponse, err error) {
	s := l.polls
	s.mu.Lock()
	defer s.mu.Unlock()
	full := 0
	if resp != nil {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if len(p.RecordBatches) > 0 {
					full++
				}
			}
		}
	}
	for _, a := range all {
		part := a.findInResponse(resp)
		next, known := a.from, false
		if part != nil && part.ErrorCode == 0 {
			next, known = offsetAfterLastBatch(part.RecordBatches, a.from)
			if full > 1 {
				// copy, so that this slice does not keep the other partitions' data in memory
				part.RecordBatches = bytes.Clone(part.RecordBatches)
			}
		}
		for _, pl := range a.subs {
			if pl.poller != l || pl.at != a.from {
				continue // the subscription left or rejoined while the request was in flight
			}
			if part == nil || err != nil || part.ErrorCode != 0 {
				s.unsubscribeLocked(pl)
				notifyNonBlocking(pl.wake)
				continue
			}
			if len(part.RecordBatches) == 0 && (part.LastStableOffset <= a.from || !pl.hidesOffsets) {
				continue // the log has no new records, or other partitions filled the response
			}
			pl.unread = append(pl.unread, partitionResponse{a.from, part})
			pl.size += len(part.RecordBatches)
			notifyNonBlocking(pl.wake)
			if !known || next == a.from {
				s.unsubscribeLocked(pl)
				continue
			}
			pl.at = next
			l.subs = append(slices.DeleteFunc(l.subs, func(other *fetchSubscription) bool { return other == pl }), pl)
		}
	}
}

// findInResponse returns the part of a fetch response that belongs to the requested partition, or nil if there is none.
func (a *requestedPartition) findInResponse(resp *kmsg.FetchResponse) *kmsg.FetchResponseTopicPartition {
	if resp == nil {
		return nil
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.TopicID != (topicID{}) && t.TopicID != a.id || t.TopicID == (topicID{}) && t.Topic != a.topic {
			continue // brokers before 3.1 identify topics by name here, even if the topics have ids
		}
		for k := range t.Partitions {
			if t.Partitions[k].Partition == a.p {
				return &t.Partitions[k]
			}
		}
	}
	return nil
}

// offsetAfterLastBatch returns the offset after the last complete record batch in a response to a fetch from offset. known is
// false for message formats before Kafka 0.11, which do not state it.
func offsetAfterLastBatch(in []byte, offset int64) (next int64, known bool) {
	for next = offset; len(in) > batchMagic; {
		size := int(int32(binary.BigEndian.Uint32(in[8:]))) + 12
		if in[batchMagic] != 2 || size < batchHeader {
			return next, false
		}
		if size > len(in) {
			break
		}
		next = max(next, int64(binary.BigEndian.Uint64(in))+int64(int32(binary.BigEndian.Uint32(in[batchDelta:])))+1)
		in = in[size:]
	}
	return next, true
}
