package kafka

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file reads the metadata of topics. It alone decides that a topic does not exist, because a starting broker reports every topic
// as unknown: first in answers that list no brokers (KAFKA-7924), and then in answers that list the brokers but no topics.
//
// # Missing topics
//
// A starting broker reports every topic as unknown. With ZooKeeper, its first answers list no brokers, and the next ones may list brokers
// but no topics. So only the metadata decides that a topic is missing. In any other answer, an unknown topic is a reason to retry.
//
//   - An answer without brokers is ignored, as in Kafka's own client.
//   - A topic that the process has seen must be missing for a while from all answers. A failed request restarts that period.
//   - A reader waits as long for any topic if the broker lists no topics at all.
//   - Any other name is refused at once, because it is probably mistyped.

// topicID identifies one incarnation of a topic. It is zero if the brokers assign no ids, which is the case before
// Kafka 2.8 or with an inter.broker.protocol.version below 2.8.
type topicID [16]byte

func (id topicID) String() string { return hex.EncodeToString(id[:]) }

// partitionLeader identifies the broker that leads a partition, and its leader epoch.
type partitionLeader struct{ node, epoch int32 }

// topicMetadata is the brokers' metadata for a topic.
type topicMetadata struct {
	cluster string
	id      topicID
	leaders []partitionLeader // leader of each partition; node is -1 while a partition has none
}

// hasAllLeaders reports whether every partition has a leader.
func (m topicMetadata) hasAllLeaders() bool {
	return len(m.leaders) > 0 && !slices.ContainsFunc(m.leaders, func(l partitionLeader) bool { return l.node < 0 })
}

// errStarting marks an answer that says nothing about a topic's existence.
var errStarting = errors.New("the broker is starting")

// clusterMetadata is one answer to a metadata request.
type clusterMetadata struct {
	topics map[string]topicMetadata // without Kafka's internal topics
	listed int                      // number of topics in the answer, including internal ones
}

// requestMetadata asks one broker about the named topics, or about all topics if no names are given.
func (c *client) requestMetadata(ctx context.Context, names ...string) (clusterMetadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, n := range names {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = kmsg.StringPtr(n)
		req.Topics = append(req.Topics, t)
	}
	resp, err := sendBrokerRequest[*kmsg.MetadataResponse](ctx, c, req)
	if err == nil && len(resp.Brokers) == 0 {
		err = errStarting
	}
	if err != nil {
		return clusterMetadata{}, wrapError(err, "list Kafka's topics")
	}
	cluster := ""
	if resp.ClusterID != nil {
		cluster = *resp.ClusterID
	}
	answer := clusterMetadata{topics: make(map[string]topicMetadata, len(resp.Topics)), listed: len(resp.Topics)}
	for _, t := range resp.Topics {
		if t.Topic == nil || t.IsInternal {
			continue
		}
		err := kerr.ErrorForCode(t.ErrorCode)
		switch {
		case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
			continue
		case err != nil && !isTransient(err):
			return clusterMetadata{}, wrapError(err, "read the metadata of Kafka topic %q", *t.Topic)
		case len(names) > 0 && (err != nil || len(t.Partitions) == 0): // such an entry may lack the topic's id
			return clusterMetadata{}, wrapError(errStarting, "topic %q has no leader", *t.Topic)
		}
		m := topicMetadata{cluster: cluster, id: t.TopicID, leaders: make([]partitionLeader, len(t.Partitions))}
		for i := range m.leaders {
			m.leaders[i].node = -1
		}
		for _, p := range t.Partitions {
			if int(p.Partition) < len(m.leaders) {
				m.leaders[p.Partition] = partitionLeader{p.Leader, p.LeaderEpoch}
			}
		}
		answer.topics[*t.Topic] = m
		if len(names) > 0 {
			c.expected.markListed(*t.Topic)
		}
	}
	return answer, nil
}

// fetchMetadata returns the metadata of the named topics that exist, or of all topics if no names are given. It waits up to
// AttemptTimeout for a starting broker, and as long for an expected topic that is missing.
func (c *client) fetchMetadata(ctx context.Context, names ...string) (map[string]topicMetadata, error) {
	deadline := time.Now().Add(c.cfg.AttemptTimeout)
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: 200 * time.Millisecond}); ; {
		answer, err := c.requestMetadata(ctx, names...)
		missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(answer.topics[name].leaders) > 0 })
		if err == nil && len(missing) > 0 {
			err = c.expectTopicsOfEmptyCluster(ctx, missing)
		}
		if err != nil {
			c.expected.restartTimers()
			if !errors.Is(err, errStarting) || time.Now().After(deadline) {
				return nil, err
			}
		} else if c.expected.areAllGone(missing, time.Now(), c.cfg.AttemptTimeout) {
			return answer.topics, nil
		}
		if !wait.Wait(ctx) {
			return nil, wrapError(fmt.Errorf("%w: %w", errStarting, ctx.Err()), "read the metadata of Kafka topics %q", names)
		}
	}
}

// expectTopicsOfEmptyCluster makes a reader expect the named topics if the broker lists no topic at all. This covers a process that
// starts together with the broker. A writer does not wait, because it creates the first topic of a new cluster.
func (c *client) expectTopicsOfEmptyCluster(ctx context.Context, names []string) error {
	if (!c.cfg.readsOnly && c.cfg.messageFormat() == tidemill.KafkaArrow) || !slices.ContainsFunc(names, c.expected.isUnknown) {
		return nil
	}
	all, err := c.requestMetadata(ctx)
	for _, name := range names {
		if _, listedNow := all.topics[name]; err == nil && (all.listed == 0 || listedNow) && c.expected.isUnknown(name) {
			c.expected.markListed(name)
		}
	}
	return err
}

// fetchTopicMetadata is fetchMetadata for one topic. It returns tidemill.ErrNotFound if the topic does not exist.
func (c *client) fetchTopicMetadata(ctx context.Context, name string) (topicMetadata, error) {
	topics, err := c.fetchMetadata(ctx, name)
	if err != nil {
		return topicMetadata{}, err
	}
	m, ok := topics[name]
	if !ok {
		return topicMetadata{}, fmt.Errorf("topic %q: %w", name, tidemill.ErrNotFound)
	}
	return m, nil
}

// pollMetadataUntil fetches a topic's metadata repeatedly, and returns once the callback ok accepts it. Polling is needed because
// changes reach the brokers at different times. m.leaders is nil while the topic does not exist.
func (c *client) pollMetadataUntil(ctx context.Context, topic string, ok func(m topicMetadata) bool) (topicMetadata, error) {
	for wait := (retry.Backoff{First: 2 * time.Millisecond, Most: 200 * time.Millisecond}); ; {
		answer, err := c.requestMetadata(ctx, topic)
		m := answer.topics[topic]
		if !errors.Is(err, errStarting) && (err != nil || ok(m)) {
			return m, err
		}
		if !wait.Wait(ctx) {
			return m, fmt.Errorf("wait for topic %q: %w: %w", topic, tidemill.ErrUnavailable, ctx.Err())
		}
	}
}

// expectedTopics holds the topics that a client expects to exist, usually because a broker has listed them. Such a topic counts as
// deleted only after it has been missing from all answers for a while. The zero value is empty, and is safe for concurrent use.
type expectedTopics struct {
	mu     sync.Mutex
	byName map[string]topicAbsence // guarded by mu
}

// topicAbsence describes the latest run of answers that lacked a topic. It is zero while the topic is listed.
type topicAbsence struct {
	first, last time.Time
	gone        bool // whether the run has been long enough
}

func (e *expectedTopics) set(name string, a topicAbsence) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byName == nil {
		e.byName = map[string]topicAbsence{}
	}
	e.byName[name] = a
}

func (e *expectedTopics) markListed(name string) { e.set(name, topicAbsence{}) }

// markGone records that the client itself has deleted a topic.
func (e *expectedTopics) markGone(name string) { e.set(name, topicAbsence{gone: true}) }

func (e *expectedTopics) isUnknown(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, known := e.byName[name]
	return !known
}

// restartTimers ends all unfinished runs, because a request has failed.
func (e *expectedTopics) restartTimers() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for name, a := range e.byName {
		e.byName[name] = topicAbsence{gone: a.gone}
	}
}

// areAllGone records that an answer lacked the named topics. It reports whether each is either not expected, or has been missing for
// the period.
func (e *expectedTopics) areAllGone(names []string, now time.Time, period time.Duration) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := true
	for _, name := range names {
		a, expected := e.byName[name]
		if !expected {
			continue
		}
		if now.Sub(a.last) > period {
			a.first = now
		}
		a.last, a.gone = now, a.gone || now.Sub(a.first) >= period
		e.byName[name], all = a, all && a.gone
	}
	return all
}
