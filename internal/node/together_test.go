package node

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

// Nodes that start at the same time without configured ports all find free ones.
func TestNodesThatStartTogether(t *testing.T) {
	t.Parallel()
	// Use an address of our own, so that the default ports are free.
	host := fmt.Sprintf("127.%d.%d.7", 100+os.Getpid()/250%100, 1+os.Getpid()%250)
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Skipf("this system's loopback has one address: %v", err)
	}
	l.Close()
	for range 3 {
		var stops []func()
		var all sync.WaitGroup
		for range 3 {
			cfg := localConfig(t)
			cfg.Host, cfg.GRPC, cfg.HTTP, cfg.RPC, cfg.Gossip, cfg.Stream = host, "", "", "", "", ""
			n, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			stop, ready := launch(t, n)
			stops = append(stops, stop)
			all.Go(func() { ready() })
		}
		all.Wait()
		for _, stop := range stops {
			stop()
		}
	}
}
