package remoteblob

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/rpc"
)

const (
	// chunkBytes is how much of a blob goes into one message.
	chunkBytes = 256 << 10
	// smallChunkBytes is the memory that a small blob takes instead. Most blobs are small, and a process
	// with many jobs has hundreds of them in flight.
	smallChunkBytes = 16 << 10
)

// The memory of messages that were sent, by size.
var (
	chunks      = sync.Pool{New: func() any { return new(make([]byte, chunkBytes)) }}
	smallChunks = sync.Pool{New: func() any { return new(make([]byte, smallChunkBytes)) }}
)

func poolOf(size int64) *sync.Pool {
	if size <= smallChunkBytes {
		return &smallChunks
	}
	return &chunks
}

// newChunk returns memory for one message: a small chunk if size bytes fit into it, else a full one.
func newChunk(size int64) *[]byte { return poolOf(size).Get().(*[]byte) }

// lent returns a message whose chunk is part of memory, which goes back to its pool once it is sent.
func lent(m proto.Message, memory *[]byte) *rpc.Lent {
	return &rpc.Lent{Message: m, Done: func() { poolOf(int64(len(*memory))).Put(memory) }}
}
