package kafka

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

// unlimited is the retention of a topic whose records do not expire.
const unlimited = time.Duration(math.MaxInt64)

// parseRetention parses a setting in milliseconds, in which a negative value means no limit.
func parseRetention(setting string) (d time.Duration, ok bool) {
	ms, err := strconv.ParseInt(setting, 10, 64)
	if ms < 0 || ms > unlimited.Milliseconds() {
		return unlimited, err == nil
	}
	return time.Duration(ms) * time.Millisecond, err == nil
}

// readRetention returns the age at which a topic's records expire. known is false if the brokers do not show the setting to this client.
func (c *client) readRetention(ctx context.Context, topic string) (d time.Duration, known bool, err error) {
	got, err := c.readTopicConfigs(ctx, topic, "cleanup.policy", "retention.ms")
	if errors.Is(err, tidemill.ErrDenied) || errors.Is(err, tidemill.ErrInvalid) {
		return 0, false, nil
	}
	if policy, ok := got["cleanup.policy"]; ok && !strings.Contains(policy, "delete") {
		return unlimited, true, nil
	}
	d, known = parseRetention(got["retention.ms"])
	return d, known, err
}

// Retention implements source.ExpiringTopic.
func (t *plainRecordTopic) Retention(ctx context.Context) (time.Duration, bool, error) {
	return t.s.c.readRetention(ctx, t.name)
}

// Retention implements source.ExpiringTopic.
func (t *arrowTopic) Retention(ctx context.Context) (time.Duration, bool, error) {
	return t.s.c.readRetention(ctx, t.name)
}

// TombstoneRetention implements source.CompactedTopic. If the topic's settings may not be read, it assumes Kafka's default.
func (t *plainRecordTopic) TombstoneRetention(ctx context.Context) (time.Duration, bool, error) {
	const kafkaDefault = 24 * time.Hour
	if !t.s.cfg.Spec.Compacted {
		return 0, false, nil
	}
	got, err := t.s.c.readTopicConfigs(ctx, t.name, "cleanup.policy", "delete.retention.ms")
	if errors.Is(err, tidemill.ErrDenied) {
		return kafkaDefault, true, nil
	}
	retention, ok := parseRetention(got["delete.retention.ms"])
	if !ok {
		retention = kafkaDefault
	}
	return retention, strings.Contains(got["cleanup.policy"], "compact"), err
}
