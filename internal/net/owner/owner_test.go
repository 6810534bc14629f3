package owner

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/tidemill/tidemill"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// greet returns the address of a listener that greets like p.
func greet(t *testing.T, p *Port) string {
	lis := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { lis.Close() })
	go func() {
		for {
			conn, err := lis.Accept()
			if err != nil {
				return
			}
			p.Answer(conn)
			conn.Close()
		}
	}()
	return lis.Addr().String()
}

// startPort returns a closed port in a directory whose name needs escaping.
func startPort(t *testing.T) (f *File, p *Port, addr string) {
	dir := filepath.Join(t.TempDir(), `a "b" 100% é`)
	os.Mkdir(dir, 0o700)
	f = must(Create(dir))
	t.Cleanup(f.Close)
	p = f.NewPort("rpc", Policy{})
	addr = greet(t, p)
	if err := p.Announce(addr, addr); err != nil {
		t.Fatal(err)
	}
	return f, p, addr
}

func ticket(t *testing.T, c Caller, addr string) (Ticket, error) {
	conn, got, err := c.Dial(t.Context(), DialTCP, addr)
	if err == nil {
		conn.Close()
	}
	return got, err
}

func TestOwnerGetsTheTokenOfOnePort(t *testing.T) {
	f, p, addr := startPort(t)
	got := must(ticket(t, Caller{Strict: true}, addr))
	if err := p.Check(got.Token); err != nil || !got.Current() {
		t.Errorf("the owner is refused: %v, current: %v", err, got.Current())
	}
	if p.Check("") == nil || f.NewPort("gossip", Policy{}).Check(got.Token) == nil {
		t.Error("a port admits a caller without its own token")
	}
	if mode := must(os.Stat(filepath.Join(f.dir, FileName))).Mode(); mode != 0o600 {
		t.Errorf("the file has mode %v", mode)
	}
}

func TestOtherListenerGetsNoToken(t *testing.T) {
	_, p, _ := startPort(t)
	other := greet(t, p) // it names the node's directory
	if got := must(ticket(t, Caller{Shared: "shared"}, other)); got.Token != "" {
		t.Errorf("the listener gets the token %q", got.Token)
	}
	if _, err := ticket(t, Caller{Strict: true}, other); !errors.Is(err, ErrStranger) {
		t.Errorf("a node accepts the listener: %v", err)
	}
}

func TestListenerCannotPoseAsAStoppedNode(t *testing.T) {
	f, _, addr := startPort(t)
	before := must(ticket(t, Caller{}, addr))
	f.Close()
	if _, err := ticket(t, Caller{Strict: true}, addr); !errors.Is(err, ErrStranger) || before.Current() {
		t.Errorf("a node accepts the listener: %v, current: %v", err, before.Current())
	}
	next := must(Create(f.dir))
	defer next.Close()
	if next.NewPort("rpc", Policy{}).Check(before.Token) == nil {
		t.Error("a token outlives its process")
	}
}

func TestLinkIsNotFollowed(t *testing.T) {
	f, _, addr := startPort(t)
	name := filepath.Join(f.dir, FileName)
	os.Rename(name, name+".private")
	os.Symlink(name+".private", name)
	if got := must(ticket(t, Caller{}, addr)); got.Token != "" {
		t.Errorf("the listener gets %q from another file", got.Token)
	}
}

func TestPolicy(t *testing.T) {
	f, _, _ := startPort(t)
	shared := SharedToken([]byte("0123456789abcdef"))
	if shared != "8b85013c49888e67b9ded22083556270b5fe690428442ee7b6d2cd50930927c6" {
		t.Errorf("Python computes another token than %s", shared)
	}
	for _, c := range []struct {
		policy Policy
		token  string
		want   error
	}{
		{Policy{Open: true}, "", nil},
		{Policy{Shared: shared}, shared, nil},
		{Policy{Shared: shared}, SharedToken([]byte("fedcba9876543210")), tidemill.ErrDenied},
		{Policy{Shared: SharedToken(nil)}, "", tidemill.ErrDenied},
	} {
		if err := f.NewPort("rpc", c.policy).Check(c.token); !errors.Is(err, c.want) {
			t.Errorf("%+v with token %q: %v", c.policy, c.token, err)
		}
	}
}

func TestSilentListener(t *testing.T) {
	lis := must(net.Listen("tcp", "127.0.0.1:0"))
	defer lis.Close()
	ctx, cancel := context.WithCancel(t.Context())
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		defer cancel()
		return DialTCP(ctx, addr)
	}
	if _, _, err := (Caller{}).Dial(ctx, dial, lis.Addr().String()); !errors.Is(err, ErrSilent) {
		t.Errorf("got %v", err)
	}
}

func TestSameUserNeedsAnOpenSocket(t *testing.T) {
	lis := must(net.Listen("tcp", "127.0.0.1:0"))
	defer lis.Close()
	client := must(net.Dial("tcp", lis.Addr().String()))
	conn := must(lis.Accept())
	defer conn.Close()
	if got := IsSameUser(conn.LocalAddr(), conn.RemoteAddr()); got != (runtime.GOOS == "linux") {
		t.Errorf("this process is the same user: %v", got)
	}
	client.Close()
	if IsSameUser(conn.LocalAddr(), conn.RemoteAddr()) || IsSameUser(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, lis.Addr()) {
		t.Error("a closed socket or a listener counts as a connection of this user")
	}
}
