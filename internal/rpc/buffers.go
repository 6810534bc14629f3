package rpc

import (
	"math/bits"
	"sync"

	"google.golang.org/grpc/experimental"

	"github.com/tidemill/tidemill"
)

// KeepBuffers has gRPC, in this whole process, use buffers for messages again as they are. Its own pool
// clears a buffer whenever it is taken, to the buffer's full size: a MiB for a message of 600 kB. A job's workers
// and parameter servers spent 6 % of their processor time on that. Whatever takes a buffer writes as much
// of it as it then reads, so nothing has to be cleared.
//
// It is for main, before there is any connection or server.
func KeepBuffers() { experimental.SetDefaultBufferPool(kept) }

// kept is the one pool of this process; servers and codec take it in any case.
var kept = new(buffers)

// ioBuffer is how many bytes a connection reads or writes at once, if it has them. Between the cluster's own
// processes messages are of hundreds of kB, and a job's processes spend a third less time in calls of the system
// than with gRPC's own choice of 32 KiB.
func ioBuffer(p tidemill.Protocols) int {
	if p == (tidemill.Protocols{}) {
		return 32 << 10
	}
	return 256 << 10
}

// Flow-control windows between the cluster's own processes, in bytes. gRPC's estimated windows start at 64 KiB, so that the first
// pulls and pushes of a connection would each wait for several round trips.
const (
	streamWindow = 16 << 20
	connWindow   = 64 << 20
)

// Buffers are kept by size, from 1<<leastBuffer to 1<<mostBuffer bytes.
const (
	leastBuffer = 10
	mostBuffer  = 25
)

// buffers is a mem.BufferPool whose buffers hold what they last held.
type buffers [mostBuffer + 1]sync.Pool

// Get returns a buffer of n bytes.
func (p *buffers) Get(n int) *[]byte {
	exp := max(leastBuffer, bits.Len(uint(max(n, 1)-1)))
	if exp > mostBuffer {
		b := make([]byte, n)
		return &b
	}
	if b, ok := p[exp].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, 1<<exp)
	return &b
}

// Put takes back a buffer that Get returned, or a part from its beginning on.
func (p *buffers) Put(b *[]byte) {
	if exp := bits.Len(uint(cap(*b))) - 1; exp >= leastBuffer && exp <= mostBuffer && cap(*b) == 1<<exp {
		p[exp].Put(b)
	}
}
