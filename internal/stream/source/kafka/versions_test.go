package kafka_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// versions returns the protocol versions of the brokers to test, starting with the oldest that Tidemill can write to.
func versions() map[string]*kversion.Versions {
	// Simulate 3.5 brokers whose inter.broker.protocol.version predates topic ids.
	upgraded := kversion.V3_5_0()
	upgraded.SetMaxKeyVersion(int16(kmsg.Metadata), 9)
	return map[string]*kversion.Versions{"2.5": kversion.V2_5_0(), "upgraded": upgraded}
}

func TestVersions(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it repeats the conformance suite for older brokers")
	for name, v := range versions() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			brokers := map[source.Stream][]string{}
			open := func(t *testing.T, mem memory.Allocator) source.Stream {
				c := cluster(t, kfake.MaxVersions(v))
				s := stream(t, kafka.Config{Spec: arrowSpec(c.ListenAddrs()), Mem: mem})
				brokers[s] = c.ListenAddrs()
				return s
			}
			reopen := func(t *testing.T, s source.Stream, mem memory.Allocator) source.Stream {
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				return stream(t, kafka.Config{Spec: arrowSpec(brokers[s]), Mem: mem})
			}
			sourcetest.Run(t, open, sourcetest.Options{Reopen: reopen})
		})
	}
}

// TestRented checks topic creation on a managed service that refuses some topic settings, and with names of Kafka's
// maximum length.
func TestRented(t *testing.T) {
	c := cluster(t)
	var made []string
	c.ControlKey(int16(kmsg.CreateTopics), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := r.(*kmsg.CreateTopicsRequest)
		for _, e := range req.Topics[0].Configs {
			n, _ := strconv.Atoi(*e.Value)
			if e.Name == "min.cleanable.dirty.ratio" || e.Name == "segment.bytes" && n < 50<<20 {
				resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
				rt := kmsg.NewCreateTopicsResponseTopic()
				rt.Topic, rt.ErrorCode = req.Topics[0].Topic, kerr.PolicyViolation.Code
				resp.Topics = append(resp.Topics, rt)
				return resp, nil, true
			}
		}
		made = append(made, req.Topics[0].Topic)
		return nil, nil, false
	})
	long := strings.Repeat("x", source.MaxKafkaNameLength-len(".tidemill-index"))
	s := stream(t, kafka.Config{Spec: arrowSpec(c.ListenAddrs())})
	top, err := s.Create(within(t), long, 1, idSchema)
	if err != nil {
		t.Fatal(err)
	}
	if r := appendIDs(t, top, 0, 3, ""); r != (tidemill.Range{Next: 3}) || !slices.Equal(made, []string{long, long + ".tidemill-index"}) {
		t.Errorf("rows are at %v of %q", r, made)
	}
	if _, err := s.Create(within(t), long+"x", 1, idSchema); err == nil {
		t.Error("a name that leaves no room for the index's is taken")
	}
}

// TestOldestPlain checks that plain records can be read from brokers that are too old for Tidemill to write to.
func TestOldestPlain(t *testing.T) {
	c := cluster(t, kfake.MaxVersions(kversion.V2_1_0()))
	_, top := plainTopic(t, c, "old", nil, 20)
	r, err := top.Reader(within(t), 0, 5)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got := readTo(t, r, 20, 7); len(got.ids) != 15 || got.ids[0] != 5 || len(got.bad) > 0 {
		t.Errorf("read %+v", got)
	}
}

// A broker may report a partition as unknown although the metadata already lists it. Creating the topic still succeeds.
func TestNewPartitionNotYetHosted(t *testing.T) {
	c := cluster(t)
	denials := 8
	c.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if denials--; denials < 0 {
			return nil, nil, false
		}
		req := r.(*kmsg.ListOffsetsRequest)
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		for _, topic := range req.Topics {
			rt := kmsg.NewListOffsetsResponseTopic()
			rt.Topic = topic.Topic
			for _, p := range topic.Partitions {
				rp := kmsg.NewListOffsetsResponseTopicPartition()
				rp.Partition, rp.ErrorCode = p.Partition, kerr.UnknownTopicOrPartition.Code
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		return resp, nil, true
	})
	s := stream(t, kafka.Config{Spec: arrowSpec(c.ListenAddrs())})
	if _, err := s.Create(within(t), "t", 1, idSchema); err != nil {
		t.Fatal(err)
	}
}
