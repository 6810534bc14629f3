package kafka_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// A row decoded from a plain record is stamped with the record's Kafka timestamp. A record that cannot be decoded has
// no stamp.
func TestPlainStamps(t *testing.T) {
	c, ctx := cluster(t), within(t)
	for _, format := range []string{tidemill.KafkaJSON, tidemill.KafkaCSV, tidemill.KafkaAvro} {
		if err := c.CreateTopic(format, 1, nil); err != nil {
			t.Fatal(err)
		}
		var recs []*kgo.Record
		var want []source.WriteStamp
		for i, ms := range []int64{5000, 3000, 4000, -1, 9000, 7000} { // -1 means that the record has no timestamp
			rec := &kgo.Record{Topic: format, Value: notRecord, Timestamp: time.UnixMilli(ms)}
			if i != 2 {
				rec.Value = record(format, int64(i), "a")
				want = append(want, source.WriteStamp{Time: max(0, ms) * 1e6, Of: source.OwnTime})
			}
			recs = append(recs, rec)
		}
		if err := producer(t, c.ListenAddrs()).ProduceSync(ctx, recs...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		top, err := stream(t, kafka.Config{Spec: plainSpec(c.ListenAddrs(), format)}).Open(ctx, format)
		if err != nil {
			t.Fatal(err)
		}
		for _, limit := range []int{1, 2, 100} {
			if got := sourcetest.ReadWriteStamps(ctx, t, top, 0, 1, limit); !slices.Equal(got, want[1:]) {
				t.Errorf("%s in batches of %d: got %v, want %v", format, limit, got, want[1:])
			}
		}
	}
}

// If the source.Write header makes a record too large for the broker, the rows are stored once, without that header.
func TestWriteTooLargeForTheBroker(t *testing.T) {
	c, ctx := cluster(t), within(t)
	top := frames(t, c.ListenAddrs())
	info, err := top.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var refused atomic.Bool
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		req := r.(*kmsg.ProduceRequest)
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		for _, topic := range req.Topics {
			resp.Topics = append(resp.Topics, kmsg.ProduceResponseTopic{
				Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.MessageTooLarge.Code}},
			})
		}
		refused.Store(true)
		return resp, nil, true
	})
	rec := ids(info.Schema, 0, 2)
	defer rec.Release()
	if _, err := source.AppendWithWriteHeader(ctx, top, 0, rec, "", source.Write{Time: 1, Of: 2, Index: []int32{0, 1}}); err != nil || !refused.Load() {
		t.Fatalf("refused: %v, error: %v", refused.Load(), err)
	}
	if got := sourcetest.ReadWriteStamps(ctx, t, top, 0, 0, 10); len(got) != 2 || got[0].Of != source.AppendTime {
		t.Errorf("got %v", got)
	}
}
