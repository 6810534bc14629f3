package proctest

import (
	"testing"

	"github.com/tidemill/tidemill/internal/dev/faultnet"
)

// Network is a faultnet.Network that is closed when its test ends.
type Network struct{ *faultnet.Network }

// NewNetwork returns a network without faults. It skips the test on systems that do not support faultnet.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	if !faultnet.Available() {
		t.Skip("this system cannot identify the process that opened a connection")
	}
	n, err := faultnet.New(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return &Network{n}
}

// Listen calls faultnet.Network.Listen, and fails the test on an error.
func (n *Network) Listen(t testing.TB, host string, udp bool) faultnet.ForwardedPort {
	t.Helper()
	p, err := n.Network.Listen(host, udp)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
