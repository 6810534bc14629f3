package nats_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// The server gets one request per partition, even if many goroutines open the topic at once, as a job's readers do.
func TestOpenedOnce(t *testing.T) {
	b := start(t, broker.Config{})
	const partitions, readers = 20, 30
	rows := ids(1)
	defer rows.Release()
	if _, err := stream(t, connect(t, b), nats.Config{}).Create(t.Context(), "many", partitions, rows.Schema()); err != nil {
		t.Fatal(err)
	}
	nc := connect(t, b)
	requests, err := nc.SubscribeSync("$JS.API.STREAM.INFO.*")
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	s := stream(t, connect(t, b), nats.Config{})
	var all sync.WaitGroup
	for range readers {
		all.Go(func() {
			topic, err := s.Open(t.Context(), "many")
			if err != nil {
				t.Error(err)
				return
			}
			defer topic.Close()
		})
	}
	all.Wait()
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	n := 0
	for left, _, _ := requests.Pending(); left > 0; left-- {
		m, err := requests.NextMsg(0)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(m.Subject, "many") {
			n++
		}
	}
	if n != partitions {
		t.Errorf("%d readers asked %d times about %d partitions", readers, n, partitions)
	}
}

// The partitions of a topic share its reservation, so the first ones leave space for the last.
func TestManyPartitionsFit(t *testing.T) {
	const partitions = 80
	s := stream(t, connect(t, start(t, broker.Config{MaxStore: 1100 << 20})), nats.Config{})
	rows := ids(1)
	defer rows.Release()
	topic, err := s.Create(t.Context(), "many", partitions, rows.Schema())
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	if _, err := topic.Append(t.Context(), partitions-1, rows, ""); err != nil {
		t.Error(err)
	}
}

// A topic's first and next offsets are found without reading a message, which could cost a megabyte per partition.
func TestBoundsWithoutMessages(t *testing.T) {
	b := start(t, broker.Config{})
	const partitions, messages = 5, 3
	rows := ids(1, 2)
	defer rows.Release()
	first := stream(t, connect(t, b), nats.Config{})
	top, err := first.Create(t.Context(), "large", partitions, rows.Schema())
	if err != nil {
		t.Fatal(err)
	}
	for p := range partitions {
		for range messages {
			if _, err := top.Append(t.Context(), p, rows, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := first.Close(); err != nil { // Close waits until the ends are stored in the bucket
		t.Fatal(err)
	}
	nc := connect(t, b)
	asked, err := nc.SubscribeSync("$JS.API.>")
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	again, err := stream(t, connect(t, b), nats.Config{}).Open(t.Context(), "large")
	if err != nil {
		t.Fatal(err)
	}
	in, err := again.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for p := range partitions {
		if in.First[p] != 0 || in.Next[p] != messages*rows.NumRows() {
			t.Errorf("partition %d holds offsets [%d,%d)", p, in.First[p], in.Next[p])
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	for n, _, _ := asked.Pending(); n > 0; n-- {
		m, err := asked.NextMsg(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(m.Subject, ".GET") && strings.Contains(m.Subject, "large") {
			t.Errorf("a message was read: %s", m.Subject)
		}
	}
}

// If a message is larger than a reader's prefetch share, the reader holds one message at a time and still returns all
// rows.
func TestManyReadersHoldOneMessageEach(t *testing.T) {
	const readers, messages, perMessage, step = 300, 3, 100_000, 10_000 // a message takes 800 kB, and a reader's share is 450 kB
	ctx := t.Context()
	top := make1(t, stream(t, connect(t, start(t, broker.Config{})), nats.Config{}))
	values := make([]int64, messages*perMessage)
	for i := range values {
		values[i] = int64(i)
	}
	for part := range slices.Chunk(values, perMessage) {
		rows := ids(part...)
		if _, err := top.Append(ctx, 0, rows, ""); err != nil {
			t.Fatal(err)
		}
		rows.Release()
	}
	var r source.Reader
	for i := range readers {
		from := int64(len(values)) // all readers but the last wait at the end of the log
		if i == readers-1 {
			from = 0
		}
		var err error
		if r, err = top.Reader(ctx, 0, from); err != nil {
			t.Fatal(err)
		}
		defer r.Close()
	}
	for at := 0; at < len(values); at += step {
		b, err := r.Next(ctx, step)
		if err != nil {
			t.Fatal(err)
		}
		column := b.Rows.Column(0).(*array.Int64)
		if !slices.Equal(column.Int64Values(), values[at:at+step]) {
			t.Fatalf("other rows at offset %d", at)
		}
		left := perMessage - at%perMessage - step
		if held, _ := r.Buffered(); left > perMessage/2 && held != left {
			t.Errorf("at offset %d the reader holds %d rows, of which %d are of the current message", at, held, left)
		}
		if bytes := column.Data().Buffers()[1].Len(); left == 0 && bytes > 2*8*step {
			t.Errorf("the last rows of a message keep %d bytes in memory", bytes)
		}
		b.Rows.Release()
	}
}
