package kafka_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// counted is a connection that calls end when it is closed.
type counted struct {
	net.Conn
	end func()
}

func (c counted) Close() error {
	c.end()
	return c.Conn.Close()
}

// TestManyPartitions checks that readers of 64 partitions share connections, and that an idle reader does not block the
// others. Each reader gets all its records in order, even while leaders move.
func TestManyPartitions(t *testing.T) {
	const partitions, records = 64, 300
	c := cluster(t, kfake.SeedTopics(partitions, "p"))
	prod := producer(t, c.ListenAddrs())
	write := func(from, to int) {
		t.Helper()
		var all []*kgo.Record
		for i := from; i < to; i++ {
			for p := range partitions {
				all = append(all, &kgo.Record{Topic: "p", Partition: int32(p), Value: fmt.Appendf(nil, `{"id": %d}`, i)})
			}
		}
		if err := prod.ProduceSync(within(t), all...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write(0, records/2)
	var open, most atomic.Int64
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		for n := open.Add(1); ; {
			if old := most.Load(); old >= n || most.CompareAndSwap(old, n) {
				break
			}
		}
		return counted{conn, sync.OnceFunc(func() { open.Add(-1) })}, nil
	}
	s := stream(t, kafka.Config{
		Spec: &tidemill.KafkaSpec{Brokers: c.ListenAddrs(), Format: tidemill.KafkaJSON, Schema: []tidemill.ColumnSpec{{Name: "id", Type: "int64"}}},
		Dial: dial, PrefetchBytes: 4 << 10,
	})
	top, err := s.Open(within(t), "p")
	if err != nil {
		t.Fatal(err)
	}
	readers := make([]source.Reader, partitions)
	for p := range readers {
		if readers[p], err = top.Reader(within(t), p, 0); err != nil {
			t.Fatal(err)
		}
		defer readers[p].Close()
	}
	read := func(p, to int) {
		from := int(readers[p].Position())
		got := readTo(t, readers[p], int64(to), 40)
		if !slices.Equal(got.ids, got.offsets) || len(got.ids) != to-from {
			t.Errorf("partition %d: read %v at %v", p, got.ids, got.offsets)
		}
	}
	// Partition 0 is not read until the other partitions are done.
	for p := 1; p < partitions; p++ {
		read(p, records/2)
	}
	var wg sync.WaitGroup
	for p := 1; p < partitions; p++ {
		wg.Go(func() { read(p, records) })
	}
	c.ShufflePartitionLeaders()
	write(records/2, records)
	wg.Wait()
	if t.Failed() {
		return
	}
	read(0, records)
	// Each of the three brokers gets one connection for long polls and a few for other requests.
	if n := most.Load(); n > 5*3 {
		t.Errorf("%d connections for %d partitions on 3 brokers", n, partitions)
	}
	t.Logf("at most %d connections, %d at the end", most.Load(), open.Load())

	// A new record is delivered at once, even while other readers are waiting.
	began := time.Now()
	write(records, records+1)
	for p := range readers {
		read(p, records+1)
	}
	if d := time.Since(began); d > 5*time.Second {
		t.Errorf("a record for each took %v", d)
	}
}

// A reader that waits at the end of a partition does not hold up another reader of that partition.
func TestReadersAtDifferentOffsets(t *testing.T) {
	const records = 40
	c := cluster(t, kfake.SeedTopics(1, "p"))
	prod := producer(t, c.ListenAddrs(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for i := range records {
		value := fmt.Appendf(nil, `{"id": %d, "pad": "%02000d"}`, i, 0)
		if err := prod.ProduceSync(within(t), &kgo.Record{Topic: "p", Value: value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	s := stream(t, kafka.Config{
		Spec:          &tidemill.KafkaSpec{Brokers: c.ListenAddrs(), Format: tidemill.KafkaJSON, Schema: []tidemill.ColumnSpec{{Name: "id", Type: "int64"}}},
		PrefetchBytes: 4 << 10,
	})
	top, err := s.Open(within(t), "p")
	if err != nil {
		t.Fatal(err)
	}
	var readers [2]source.Reader
	for i := range readers {
		if readers[i], err = top.Reader(within(t), 0, 0); err != nil {
			t.Fatal(err)
		}
		defer readers[i].Close()
	}
	readTo(t, readers[0], 10, 1)
	readTo(t, readers[1], records, 1)
	readTo(t, readers[0], records, 1)
}
