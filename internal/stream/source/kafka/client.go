package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// client is a connection to the brokers.
type client struct {
	*kgo.Client
	cfg  *Config
	opts []kgo.Opt

	expected expectedTopics

	mu     sync.Mutex
	legacy *kgo.Client // guarded by mu; client for topics without ids, created on demand by clientForTopicID
}

// protocolsWithoutTopicIDs limits a client to the protocol versions of Kafka 2.7, which has no topic ids.
func protocolsWithoutTopicIDs() kgo.Opt { return kgo.MaxVersions(kversion.V2_7_0()) }

// clientForTopicID returns the client to use for a topic with this id. A topic without an id needs a client that sends old
// request versions, which identify topics by name. A newer broker with an old inter.broker.protocol.version advertises
// requests that need ids, but cannot serve them.
func (c *client) clientForTopicID(id topicID) (*kgo.Client, error) {
	if id != (topicID{}) {
		return c.Client, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.legacy == nil {
		legacy, err := kgo.NewClient(append(slices.Clone(c.opts), protocolsWithoutTopicIDs())...)
		if err != nil {
			return nil, fmt.Errorf("stream.kafka: %w: %w", tidemill.ErrInvalid, err)
		}
		c.legacy = legacy
	}
	return c.legacy, nil
}

// Close closes the client's connections.
func (c *client) Close() {
	c.Client.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.legacy != nil {
		c.legacy.Close()
	}
}

// newClient returns a client that has not connected yet. Each client has its own connections. A broker serves the
// requests on one connection in order, so a waiting fetch would block the others. A Stream therefore has two clients
// for all its readers: one for ordinary requests and one for long polls. Each producer also has its own client, because
// a transactional id belongs to a client.
func newClient(cfg *Config, secure []kgo.Opt, more ...kgo.Opt) (*client, error) {
	opts := append([]kgo.Opt{
		kgo.SeedBrokers(cfg.Spec.Brokers...),
		kgo.ClientID("tidemill"),
		kgo.RetryTimeout(cfg.AttemptTimeout),
		kgo.RequestTimeoutOverhead(cfg.AttemptTimeout),
		kgo.DialTimeout(cfg.AttemptTimeout),
		kgo.RetryBackoffFn(func(n int) time.Duration { return min(10*time.Millisecond<<min(n, 7), time.Second) }),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.DisableClientMetrics(),
		kgo.MaxDecompressBatchBytes(maxBatchBytes),
		// The requests built in this package are valid up to Kafka 4.0. Some brokers close the connection on a request
		// of a later version.
		kgo.MaxVersions(kversion.V4_0_0()),
	}, secure...)
	opts = append(opts, more...)
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("stream.kafka: %w: %w", tidemill.ErrInvalid, err)
	}
	return &client{Client: cl, cfg: cfg, opts: opts}, nil
}

// sendBrokerRequest sends req to the appropriate broker and returns the response.
func sendBrokerRequest[R kmsg.Response](ctx context.Context, c *client, req kmsg.Request) (R, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	var none R
	resp, err := c.Request(ctx, req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}

// retryTransient calls try until it succeeds or fails permanently, for at most AttemptTimeout. Any broker may not know a topic for
// a while, so the metadata decides whether the topic that try asks about was deleted.
func (c *client) retryTransient(ctx context.Context, topic string, try func() error) error {
	deadline := time.Now().Add(c.cfg.AttemptTimeout)
	for wait := (retry.Backoff{First: 5 * time.Millisecond, Most: 500 * time.Millisecond}); ; {
		err := try()
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			if _, err := c.fetchTopicMetadata(ctx, topic); errors.Is(err, tidemill.ErrNotFound) {
				return topicDeletedError(topic)
			}
		}
		if !isTransient(err) || time.Now().After(deadline) || !wait.Wait(ctx) {
			return err
		}
	}
}

// Special timestamps of a ListOffsets request (client.listOffsets), which select the end and the start of the log.
const (
	latest   = -1
	earliest = -2
)

// listOffsets returns one offset for each of the partitions. The argument at selects the log's start (earliest), its end
// (latest), or the first record at or after a time in Unix milliseconds. The offset is -1 if there is no such record.
// If committed is true, only committed records count.
func (c *client) listOffsets(ctx context.Context, topic string, partitions []int, at int64, committed bool) ([]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	if committed {
		req.IsolationLevel = 1
	}
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = topic
	for _, p := range partitions {
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition = int32(p)
		rp.Timestamp = at
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	out := make([]int64, len(partitions))
	if err := c.retryTransient(ctx, topic, func() error { return c.tryListOffsets(ctx, req, partitions, out) }); err != nil {
		return nil, wrapError(err, "read the offsets of topic %q", topic)
	}
	return out, nil
}

func (c *client) tryListOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest, partitions []int, out []int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	seen := 0
	for _, shard := range c.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return shard.Err
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return err
				}
				if i := slices.Index(partitions, int(p.Partition)); i >= 0 {
					out[i] = p.Offset
					seen++
				}
			}
		}
	}
	if seen != len(partitions) {
		return fmt.Errorf("%d of %d partitions answered: %w", seen, len(partitions), tidemill.ErrUnavailable)
	}
	return nil
}

// committedOffsetRange returns the range [start, end) of a partition's committed records, in Kafka offsets.
func (c *client) committedOffsetRange(ctx context.Context, topic string, p int) (start, end int64, err error) {
	s, err := c.listOffsets(ctx, topic, []int{p}, earliest, true)
	if err != nil {
		return 0, 0, err
	}
	e, err := c.listOffsets(ctx, topic, []int{p}, latest, true)
	if err != nil {
		return 0, 0, err
	}
	return s[0], e[0], nil
}

// awaitCommittedRange returns the range [start, end) of a partition's committed records, after waiting for the transactions that
// are open at the time of the call to end. The wait is needed because an append is acknowledged shortly before its rows
// become readable.
func (c *client) awaitCommittedRange(ctx context.Context, topic string, p int) (start, end int64, err error) {
	written, err := c.listOffsets(ctx, topic, []int{p}, latest, false)
	if err != nil {
		return 0, 0, err
	}
	deadline := time.Now().Add(c.cfg.AttemptTimeout + c.cfg.TransactionTimeout)
	for wait := (retry.Backoff{First: time.Millisecond, Most: 200 * time.Millisecond}); ; {
		if start, end, err = c.committedOffsetRange(ctx, topic, p); err != nil || end >= written[0] {
			return start, end, err
		}
		if time.Now().After(deadline) || !wait.Wait(ctx) {
			return 0, 0, fmt.Errorf("topic %q partition %d: a transaction is open at offset %d: %w", topic, p, end, tidemill.ErrUnavailable)
		}
	}
}

// readTopicConfigs reads the named settings of a topic. Settings that the brokers do not return are omitted.
func (c *client) readTopicConfigs(ctx context.Context, topic string, names ...string) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType = kmsg.ConfigResourceTypeTopic
	r.ResourceName = topic
	r.ConfigNames = names
	req.Resources = append(req.Resources, r)
	var resp *kmsg.DescribeConfigsResponse
	err := c.retryTransient(ctx, topic, func() (err error) {
		if resp, err = sendBrokerRequest[*kmsg.DescribeConfigsResponse](ctx, c, req); err == nil && len(resp.Resources) == 1 {
			err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
		}
		return err
	})
	if err != nil {
		return nil, wrapError(err, "read the settings of topic %q", topic)
	}
	out := map[string]string{}
	for _, r := range resp.Resources {
		for _, e := range r.Configs {
			if e.Value != nil && slices.Contains(names, e.Name) {
				out[e.Name] = *e.Value
			}
		}
	}
	return out, nil
}

// isTopicCompacted reports whether a topic's cleanup.policy includes compaction. If access to the setting is denied, it
// returns false, and readers detect compaction by the gaps.
func (c *client) isTopicCompacted(ctx context.Context, topic string) (bool, error) {
	got, err := c.readTopicConfigs(ctx, topic, "cleanup.policy")
	if errors.Is(err, tidemill.ErrDenied) {
		return false, nil
	}
	return strings.Contains(got["cleanup.policy"], "compact"), err
}

// createTopic creates a topic, and succeeds if it already exists. Managed Kafka services restrict some settings. If the
// brokers refuse the configuration, createTopic retries without the settings named in optional.
func (c *client) createTopic(ctx context.Context, topic string, partitions int, configs map[string]string, optional ...string) error {
	err := c.tryCreateTopic(ctx, topic, partitions, configs)
	if errors.Is(err, kerr.InvalidConfig) || errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.InvalidRequest) {
		c.cfg.Logger.Info("the brokers refused the topic's settings; retrying without the optional ones", "topic", topic, "without", optional, "err", err)
		fewer := maps.Clone(configs)
		maps.DeleteFunc(fewer, func(k, _ string) bool { return slices.Contains(optional, k) })
		err = c.tryCreateTopic(ctx, topic, partitions, fewer)
	}
	return err
}

func (c *client) tryCreateTopic(ctx context.Context, topic string, partitions int, configs map[string]string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = topic, int32(partitions), -1
	if c.cfg.Replicas > 0 {
		t.ReplicationFactor = int16(c.cfg.Replicas)
	}
	for k, v := range configs {
		e := kmsg.NewCreateTopicsRequestTopicConfig()
		e.Name, e.Value = k, kmsg.StringPtr(v)
		t.Configs = append(t.Configs, e)
	}
	req.Topics = append(req.Topics, t)
	req.TimeoutMillis = int32(c.cfg.AttemptTimeout.Milliseconds())
	err := c.retryTransient(ctx, topic, func() error {
		resp, err := sendBrokerRequest[*kmsg.CreateTopicsResponse](ctx, c, req)
		if err == nil && len(resp.Topics) == 1 {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
			if err != nil && resp.Topics[0].ErrorMessage != nil {
				err = fmt.Errorf("%w (%s)", err, *resp.Topics[0].ErrorMessage)
			}
		}
		return err
	})
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return wrapError(err, "create topic %q", topic)
}

// growPartitions gives a topic n partitions, if it has fewer, and waits until they can be used.
func (c *client) growPartitions(ctx context.Context, topic string, n int) error {
	m, err := c.fetchTopicMetadata(ctx, topic)
	if err != nil {
		return err
	}
	if len(m.leaders) < n {
		req := kmsg.NewPtrCreatePartitionsRequest()
		t := kmsg.NewCreatePartitionsRequestTopic()
		t.Topic, t.Count = topic, int32(n)
		req.Topics = append(req.Topics, t)
		req.TimeoutMillis = int32(c.cfg.AttemptTimeout.Milliseconds())
		resp, err := sendBrokerRequest[*kmsg.CreatePartitionsResponse](ctx, c, req)
		if err == nil && len(resp.Topics) == 1 {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if err != nil {
			return wrapError(err, "add partitions to topic %q", topic)
		}
	}
	_, err = c.pollMetadataUntil(ctx, topic, func(m topicMetadata) bool { return len(m.leaders) >= n && m.hasAllLeaders() })
	return err
}

// deleteTopic deletes a topic, and succeeds if it does not exist.
func (c *client) deleteTopic(ctx context.Context, topic string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames = []string{topic}
	t := kmsg.NewDeleteTopicsRequestTopic()
	t.Topic = kmsg.StringPtr(topic)
	req.Topics = append(req.Topics, t)
	req.TimeoutMillis = int32(c.cfg.AttemptTimeout.Milliseconds())
	resp, err := sendBrokerRequest[*kmsg.DeleteTopicsResponse](ctx, c, req)
	if err == nil && len(resp.Topics) == 1 {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil
	}
	return wrapError(err, "delete topic %q", topic)
}

// commitGroupOffsets commits a consumer group's offsets. They are only for dashboards; Tidemill never reads them.
func (c *client) commitGroupOffsets(ctx context.Context, group, topic string, id topicID, offsets []int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic, t.TopicID = topic, id
	for p, o := range offsets {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset = int32(p), o
		t.Partitions = append(t.Partitions, rp)
	}
	req.Topics = append(req.Topics, t)
	cl, err := c.clientForTopicID(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return wrapError(err, "commit the offsets of group %q", group)
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return wrapError(err, "commit the offsets of group %q", group)
			}
		}
	}
	return nil
}
