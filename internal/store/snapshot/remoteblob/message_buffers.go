package remoteblob

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/net/rpc"
)

const (
	// chunkBytes is the maximum number of blob bytes in one message.
	chunkBytes = 256 << 10
	// smallChunkBytes is the buffer size for small blobs. Most blobs are small, and a process with many jobs has
	// hundreds of them in flight.
	smallChunkBytes = 16 << 10
)

// Pools of message buffers, one for each size.
var (
	chunks      = sync.Pool{New: func() any { return new(make([]byte, chunkBytes)) }}
	smallChunks = sync.Pool{New: func() any { return new(make([]byte, smallChunkBytes)) }}
)

func chunkPoolForSize(size int64) *sync.Pool {
	if size <= smallChunkBytes {
		return &smallChunks
	}
	return &chunks
}

// newChunkBuffer returns a buffer for one message: a small one if size bytes fit into it, and a full-size one otherwise.
func newChunkBuffer(size int64) *[]byte { return chunkPoolForSize(size).Get().(*[]byte) }

// zeroCopyMessage wraps a message whose chunk points into a pooled buffer. The buffer returns to its pool once the message is
// sent.
func zeroCopyMessage(m proto.Message, memory *[]byte) *rpc.ZeroCopyOutgoingMessage {
	return &rpc.ZeroCopyOutgoingMessage{Message: m, Done: func() { chunkPoolForSize(int64(len(*memory))).Put(memory) }}
}
