package brokertest

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill/internal/system/retry"
)

// A Fault is a way in which a FaultyCluster fails.
type Fault int32

// The faults.
const (
	Healthy Fault = iota
	Killed        // the broker closes all connections
	Frozen        // the broker accepts connections, and reads no request
)

// A FaultyCluster is one broker in the test's process. It keeps its records through a fault.
type FaultyCluster struct {
	Addr string

	t        testing.TB
	producer *kgo.Client
	fault    atomic.Int32
}

// StartFaultyCluster starts a broker whose topics have one partition. It ends with the test.
func StartFaultyCluster(t testing.TB, topics ...string) *FaultyCluster {
	c := &FaultyCluster{t: t}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, topics...), kfake.ListenFn(func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return faultyListener{l, c}, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	c.Addr = cluster.ListenAddrs()[0]
	if c.producer, err = kgo.NewClient(kgo.SeedBrokers(c.Addr), kgo.ProducerLinger(0)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.producer.Close)
	t.Cleanup(func() { c.Set(Healthy) })
	return c
}

// Set begins or ends a fault.
func (c *FaultyCluster) Set(f Fault) { c.fault.Store(int32(f)) }

// Put appends records without keys to a topic.
func (c *FaultyCluster) Put(topic string, values ...string) {
	c.t.Helper()
	var records []*kgo.Record
	for _, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
	if err := c.producer.ProduceSync(c.t.Context(), records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

type faultyListener struct {
	net.Listener
	cluster *FaultyCluster
}

func (l faultyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return faultyConn{conn, l.cluster}, err
}

type faultyConn struct {
	net.Conn
	cluster *FaultyCluster
}

func (c faultyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for ctx := c.cluster.t.Context(); Fault(c.cluster.fault.Load()) == Frozen && ctx.Err() == nil; {
		retry.Sleep(ctx, 10*time.Millisecond)
	}
	if Fault(c.cluster.fault.Load()) == Killed {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}
