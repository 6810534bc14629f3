package cluster

import (
	"errors"
	"io"
	"log"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidemill/tidemill/internal/net/owner"
)

// plainSockets returns a transport that knows nothing of tokens.
func plainSockets(t *testing.T) *transport {
	tr, _, _, err := listen("127.0.0.1:0", false, log.New(io.Discard, "", 0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Shutdown() })
	return tr
}

func guardedSockets(t *testing.T, policy owner.Policy) *guardedTransport {
	f, err := owner.Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	g := guardTransport(plainSockets(t), f.NewPort("gossip", policy))
	t.Cleanup(func() { g.Shutdown() })
	if err := g.port.Announce(g.bound, g.bound); err != nil {
		t.Fatal(err)
	}
	return g
}

func TestClosedGossipDropsMessagesWithoutAToken(t *testing.T) {
	closed, stranger := guardedSockets(t, owner.Policy{}), plainSockets(t)
	for _, text := range []string{"forged", "!guess\nforged"} {
		stranger.WriteTo([]byte(text), closed.bound)
		conn, err := stranger.DialTimeout(closed.bound, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		conn.Write([]byte(text))
		io.ReadAll(conn) // returns once the connection is refused
		conn.Close()
	}
	for _, policy := range []owner.Policy{{}, {Open: true}} {
		expectDelivery(t, guardedSockets(t, policy), closed)
	}
}

func TestOpenGossipNeedsNoToken(t *testing.T) {
	expectDelivery(t, plainSockets(t), guardedSockets(t, owner.Policy{Open: true}))
}

// expectDelivery checks that the next packet and the next connection that arrive are those of from.
func expectDelivery(t *testing.T, from memberlist.Transport, to *guardedTransport) {
	t.Helper()
	from.WriteTo([]byte("ping"), to.bound)
	if p := <-to.PacketCh(); string(p.Buf) != "ping" {
		t.Errorf("the packet %q has arrived", p.Buf)
	}
	conn, err := from.DialTimeout(to.bound, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	conn.Write([]byte("state"))
	conn.Close()
	accepted := <-to.StreamCh()
	defer accepted.Close()
	if got, _ := io.ReadAll(accepted); string(got) != "state" {
		t.Errorf("a connection with %q has arrived", got)
	}
}

func TestClosedNodeRefusesAnUnknownSeed(t *testing.T) {
	stranger := plainSockets(t)
	go func() {
		for range 2 { // the question, and the connection that follows it
			(<-stranger.StreamCh()).Close()
		}
	}()
	_, err := guardedSockets(t, owner.Policy{}).DialTimeout(stranger.bound, time.Minute)
	if !errors.Is(err, owner.ErrStranger) || !errors.Is(explainJoinError(err), owner.ErrStranger) {
		t.Errorf("got %v", err)
	}
}
