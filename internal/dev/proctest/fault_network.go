package proctest

import (
	"testing"

	"github.com/tidemill/tidemill/internal/dev/faultnet"
)

// FaultNetwork is a faultnet.Network that is closed when its test ends.
type FaultNetwork struct{ *faultnet.Network }

// NewFaultNetwork returns a network without faults. It skips the test on systems that do not support faultnet.
func NewFaultNetwork(t testing.TB) *FaultNetwork {
	t.Helper()
	if !faultnet.IsSupported() {
		t.Skip("this system cannot identify the process that opened a connection")
	}
	n, err := faultnet.New(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return &FaultNetwork{n}
}

// Listen calls faultnet.Network.Listen, and fails the test on an error.
func (n *FaultNetwork) Listen(t testing.TB, host string, udp bool) faultnet.ForwardedPort {
	t.Helper()
	p, err := n.Network.Listen(host, udp)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
