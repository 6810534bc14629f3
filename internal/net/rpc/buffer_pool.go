package rpc

import (
	"math/bits"
	"sync"

	"google.golang.org/grpc/experimental"

	"github.com/tidemill/tidemill"
)

// EnableBufferReuse makes gRPC reuse message buffers without clearing them, in the whole process. gRPC's own pool clears the
// full capacity of a buffer on each use: a MiB for a message of 600 kB. That cost workers and parameter servers 6 % of
// their CPU time. Clearing is unnecessary, because users of a buffer read only the part that they have written.
//
// Call it from main, before any connection or server exists.
func EnableBufferReuse() { experimental.SetDefaultBufferPool(bufferPool) }

// bufferPool is the process's only buffer pool. Servers and the codec use it even without EnableBufferReuse.
var bufferPool = new(unclearedBufferPool)

// ioBufferSize returns the size of a connection's read and write buffers: 256 KiB between the cluster's own processes,
// whose messages are hundreds of kB long, and gRPC's default of 32 KiB otherwise. With the larger buffers, a job's
// processes spend a third less time in system calls.
func ioBufferSize(p tidemill.Protocols) int {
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

// Buffers are pooled by power-of-two size, from 1<<minBufferLog to 1<<maxBufferLog bytes.
const (
	minBufferLog = 10
	maxBufferLog = 25
)

// unclearedBufferPool is a mem.BufferPool that does not clear its buffers.
type unclearedBufferPool [maxBufferLog + 1]sync.Pool

// Get returns a buffer of n bytes.
func (p *unclearedBufferPool) Get(n int) *[]byte {
	exp := max(minBufferLog, bits.Len(uint(max(n, 1)-1)))
	if exp > maxBufferLog {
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

// Put takes back a buffer that Get returned, or a prefix of one.
func (p *unclearedBufferPool) Put(b *[]byte) {
	if exp := bits.Len(uint(cap(*b))) - 1; exp >= minBufferLog && exp <= maxBufferLog && cap(*b) == 1<<exp {
		p[exp].Put(b)
	}
}
