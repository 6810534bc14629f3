package kafka_test

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// startingBroker makes the only broker of c give every topic the error code. Each call of the result begins such a period.
func startingBroker(c *kfake.Cluster, listsItself bool, code *kerr.Error) (begin func()) {
	var readyAt atomic.Int64
	addr := netip.MustParseAddrPort(c.ListenAddrs()[0])
	c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := r.ResponseKind().(*kmsg.MetadataResponse)
		resp.ControllerID = -1
		if listsItself {
			resp.Brokers = []kmsg.MetadataResponseBroker{{Host: addr.Addr().String(), Port: int32(addr.Port())}}
		}
		for _, asked := range r.(*kmsg.MetadataRequest).Topics {
			resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID, ErrorCode: code.Code})
		}
		return resp, nil, time.Now().UnixNano() < readyAt.Load()
	})
	return func() { readyAt.Store(time.Now().Add(150 * time.Millisecond).UnixNano()) }
}

// Each operation waits for a starting broker, in a process that knows the topic and in a new one.
func TestStartingBroker(t *testing.T) {
	for name, answer := range map[string]struct {
		listsItself bool
		code        *kerr.Error
	}{
		"no brokers": {false, kerr.UnknownTopicOrPartition},
		"no topics":  {true, kerr.UnknownTopicOrPartition},
		"no leader":  {true, kerr.LeaderNotAvailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, ctx := cluster(t, kfake.NumBrokers(1)), within(t)
			_, plain := plainTopic(t, c, "plain", nil, 3)
			written := frames(t, c.ListenAddrs())
			begin := startingBroker(c, answer.listsItself, answer.code)

			begin()
			appendIDs(t, written, 0, 2, "p/1")
			for _, topic := range []source.Topic{plain, written} {
				begin()
				if got := readAll(t, topic); len(got) < 2 {
					t.Errorf("read %v", got)
				}
			}
			begin()
			appendIDs(t, frames(t, c.ListenAddrs()), 2, 1, "p/2")
			if got := readAll(t, written); !slices.Equal(got, []int64{0, 1, 2}) {
				t.Errorf("read %v", got)
			}

			router := kafka.NewExternalTopicRouter(nil, kafka.Config{})
			defer router.Close()
			jsonSpec := &tidemill.KafkaSpec{Brokers: c.ListenAddrs(), Format: tidemill.KafkaJSON}
			begin()
			completed, _, err := router.Complete(ctx, &tidemill.Spec{Stream: tidemill.StreamSpec{Topic: "plain", Kafka: jsonSpec}})
			if err != nil {
				t.Fatal(err)
			}
			for topic, spec := range map[string]*tidemill.KafkaSpec{"plain": completed, "t": arrowSpec(c.ListenAddrs())} {
				begin()
				if _, err := router.OpenSpec(ctx, &tidemill.StreamSpec{Topic: topic, Kafka: spec}); err != nil {
					t.Error(err)
				}
			}
			begin()
			if format, err := kafka.DetectFormat(ctx, kafka.Config{Spec: arrowSpec(c.ListenAddrs())}, "t"); format != tidemill.KafkaArrow || err != nil {
				t.Errorf("detected %q: %v", format, err)
			}
		})
	}
}

// A broker may not know a topic that the metadata lists.
func TestUnknownTopicInOtherAnswers(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.ListOffsets, kmsg.Fetch, kmsg.Produce, kmsg.DescribeConfigs} {
		t.Run(key.Name(), func(t *testing.T) {
			t.Parallel()
			c := cluster(t, kfake.NumBrokers(1))
			written := frames(t, c.ListenAddrs())
			c.Fault(kfake.Fault{Keys: []kmsg.Key{key}, Err: kerr.UnknownTopicOrPartition, Count: 6})
			appendIDs(t, written, 0, 2, "p/1")
			if got := readAll(t, written); !slices.Equal(got, []int64{0, 1}) {
				t.Errorf("read %v", got)
			}
			if _, known, err := written.(source.ExpiringTopic).Retention(within(t)); !known || err != nil {
				t.Errorf("the retention is not known: %v", err)
			}
		})
	}
}

// A mistyped name is refused at once. A deleted index is reported after AttemptTimeout.
func TestMissingTopics(t *testing.T) {
	c, ctx := cluster(t), within(t)
	written, err := stream(t, kafka.Config{Spec: arrowSpec(c.ListenAddrs()), AttemptTimeout: time.Second}).Create(ctx, "t", 1, idSchema)
	if err != nil {
		t.Fatal(err)
	}
	_, err = stream(t, kafka.Config{Spec: plainSpec(c.ListenAddrs(), tidemill.KafkaJSON), AttemptTimeout: 10 * time.Minute}).Open(ctx, "tt")
	says(t, err, tidemill.ErrNotFound)
	if err := c.DeleteTopic("t.tidemill-index"); err != nil {
		t.Fatal(err)
	}
	_, err = written.Info(ctx)
	says(t, err, tidemill.ErrNotFound, "was deleted")
}
