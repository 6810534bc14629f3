package nats_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// distantDialer makes connections on which each write takes a millisecond.
type distantDialer struct{}

type distantConn struct{ net.Conn }

func (distantDialer) Dial(network, address string) (net.Conn, error) {
	c, err := net.Dial(network, address)
	return distantConn{c}, err
}

func (c distantConn) Write(p []byte) (int, error) {
	retry.Sleep(context.Background(), time.Millisecond)
	return c.Conn.Write(p)
}

// Two distant processes get their share beside one in the server's process, which can append many times in one of their round trips.
func TestProcessesTakeTurns(t *testing.T) {
	for name, c := range map[string]struct {
		stream     nats.Config
		partitions int
		keyed      bool
		file       bool // whether the near process appends an input
	}{
		"keys":         {compact, 1, true, false},
		"no keys":      {compact, 1, false, false},
		"partitions":   {compact, 3, true, false},
		"arrow":        {nats.Config{}, 1, true, false},
		"beside input": {compact, 1, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := start(t, broker.Config{Listen: ":0", Unsynced: true})
			streams := []source.Stream{stream(t, connect(t, b), c.stream)}
			for range 2 {
				nc, err := natsgo.Connect(b.URL(), natsgo.SetCustomDialer(distantDialer{}))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(nc.Close)
				streams = append(streams, stream(t, nc, c.stream))
			}
			cfg := produce.Config{Partitions: c.partitions}
			sendEvents(t, cfg, 0, 2, streams...)
			var next atomic.Int64
			next.Store(2)
			var stored [3]atomic.Int64
			send := func(ctx context.Context, node int) error {
				id, key := next.Add(1)-1, ""
				if c.keyed {
					key = fmt.Sprint(id)
				}
				if c.file && node == 0 {
					top, err := streams[0].Open(ctx, "t")
					if err == nil {
						_, err = top.Append(ctx, 0, ids(id), fmt.Sprint("file/", id))
					}
					return err
				}
				_, err := request(ctx, streams[node], cfg, key, fmt.Sprintf(`{"id":%d}`, id))
				return err
			}
			// The near process may append freely while the others are on their way, so its count has only a wide bound.
			const share, factor = 40, 250
			g, ctx := errgroup.WithContext(within(t, time.Minute))
			for node := range streams {
				for caller := 0; caller < 4 && (caller == 0 || node > 0 || !c.file); caller++ {
					g.Go(func() error {
						for min(stored[1].Load(), stored[2].Load()) < share && stored[0].Load() < factor*share {
							if err := send(ctx, node); err != nil {
								return err
							}
							stored[node].Add(1)
						}
						return nil
					})
				}
			}
			if err := g.Wait(); err != nil {
				t.Fatal(err)
			}
			counts := []int64{stored[0].Load(), stored[1].Load(), stored[2].Load()}
			t.Log(counts)
			if slices.Max(counts) >= factor*share || counts[0] < share/4 {
				t.Errorf("the processes stored %v events", counts)
			}
			checkEachIDOnce(t, streams[0], int(next.Load()))
		})
	}
}

// A process that appends alone sends one message to the partition for each append.
func TestLoneProcessSendsNoSignals(t *testing.T) {
	b := start(t, broker.Config{Unsynced: true})
	top, watcher := make1(t, stream(t, connect(t, b), compact)), connect(t, b)
	published, err := watcher.SubscribeSync("tm.*.*.*.*")
	if err != nil || watcher.Flush() != nil {
		t.Fatal(err)
	}
	const n = 20
	for i := range int64(n) {
		if _, err := top.Append(t.Context(), 0, ids(i), fmt.Sprint(source.RequestPrefix, i, "/1")); err != nil {
			t.Fatal(err)
		}
	}
	if err := watcher.Flush(); err != nil {
		t.Fatal(err)
	}
	if got, _, err := published.Pending(); got != n || err != nil {
		t.Errorf("%d messages for %d appends, %v", got, n, err)
	}
}

// The leader of a replicated partition also refuses signals, and its refusals reach the clients of all servers.
func TestTurnsInACluster(t *testing.T) {
	testrun.SkipUnlessSlow(t, "three NATS servers elect their leaders")
	c := brokertest.Start(t, 3, "")
	var streams []source.Stream
	for range 3 {
		streams = append(streams, stream(t, dial(t, c.URL("")), compact))
	}
	for ctx := within(t, time.Minute); ; { // retry until the cluster has elected a leader
		if _, err := streams[0].Create(ctx, "t", 1, idSchema); err == nil {
			break
		} else if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	const n = 600
	sendEvents(t, produce.Config{}, 0, n, streams...)
	checkEachIDOnce(t, streams[0], n)
	_, st := log(t, dial(t, c.URL("")))
	if _, err := st.GetLastMsgForSubject(t.Context(), "tm.t.*.0.-"); !errors.Is(err, jetstream.ErrMsgNotFound) {
		t.Errorf("a signal is stored: %v", err)
	}
}
