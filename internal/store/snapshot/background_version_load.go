package snapshot

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/hugepage"
)

// Beside configures loading a version in the background: the load reuses the memory of earlier versions and pauses
// regularly. A Beside belongs to one version and is used by one goroutine at a time. Users of the version must keep the
// Beside reachable. With a nil Beside, the version is loaded at full speed into the Go heap.
type Beside struct {
	// Memory is the pool from which the version is allocated; nil means the Go heap.
	Memory *Memory
	// Pause is called after about every 0.1 ms of work, and may sleep. If it is nil, the load runs at full speed.
	Pause func()

	held   []*memorySlab
	shares atomic.Int32 // number of additional users of the memory, each of which must also call Free
}

// Share registers an additional user of the memory, which must also call Free.
func (b *Beside) Share() {
	if b != nil {
		b.shares.Add(1)
	}
}

// Rest calls Pause, if it is set, so that other goroutines can run.
func (b *Beside) Rest() {
	if b != nil && b.Pause != nil {
		b.Pause()
	}
}

// Words returns an uninitialized slice of n uint64 values that is valid until Free is called.
func (b *Beside) Words(n int) []uint64 {
	if b == nil || b.Memory == nil || n < minPooledWords {
		return make([]uint64, n)
	}
	s := b.Memory.takeSlab(n)
	b.held = append(b.held, s)
	return s.words[:n]
}

// Free returns the version's memory to the pool once all of its users have called Free.
func (b *Beside) Free() {
	if b != nil && b.shares.Add(-1) < 0 && len(b.held) > 0 {
		b.Memory.returnSlabs(b.held)
		b.held = nil
	}
}

// minPooledWords is the smallest allocation that is worth pooling.
const minPooledWords = 4 << 10

// memorySlab is a block of words, allocated outside the Go heap if the operating system allows it. It is unmapped once the
// slab is unreachable.
type memorySlab struct{ words []uint64 }

func newMemorySlab(n int) *memorySlab {
	s := new(memorySlab)
	if mapped := reserve(8 * n); mapped != nil {
		s.words = arrow.Uint64Traits.CastFromBytes(mapped)
		runtime.AddCleanup(s, release, mapped)
	} else {
		s.words = make([]uint64, n)
	}
	hugepage.Advise(s.words)
	return s
}

// Memory is a pool that keeps the memory of unloaded versions for reuse, up to the size of the largest of them.
// Replacing a version every second then creates no garbage, and the operating system has no pages to clear. The memory
// also does not count toward the heap size, which the garbage collector lets double between runs. Memory is safe for
// concurrent use.
type Memory struct {
	mu       sync.Mutex
	free     []*memorySlab
	maxWords int    // size of the largest version so far, in words
	file     []byte // cached buffer for reading files
}

func (m *Memory) takeSlab(n int) *memorySlab {
	m.mu.Lock()
	defer m.mu.Unlock()
	best := -1
	for i, s := range m.free {
		if have := len(s.words); have >= n && have <= 2*n && (best < 0 || have < len(m.free[best].words)) {
			best = i
		}
	}
	if best < 0 {
		return newMemorySlab(n + n/16) // the next version may be a little larger
	}
	s := m.free[best]
	m.free = slices.Delete(m.free, best, best+1)
	return s
}

// returnSlabs returns a version's slabs to the pool. Slabs that were already in the pool did not fit the recent versions, so
// they are kept only while the total stays within maxWords.
func (m *Memory) returnSlabs(held []*memorySlab) {
	m.mu.Lock()
	defer m.mu.Unlock()
	size := 0
	for _, s := range held {
		size += len(s.words)
	}
	m.maxWords = max(m.maxWords, size)
	for _, s := range m.free {
		if size += len(s.words); size > m.maxWords {
			break
		}
		held = append(held, s)
	}
	m.free = held
}

// Kept returns the number of bytes in the pool that are free for the next version.
func (m *Memory) Kept() (n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.free {
		n += 8 * int64(len(s.words))
	}
	return n
}

// Drop empties the pool.
func (m *Memory) Drop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free, m.maxWords, m.file = nil, 0, nil
}

// takeBuffer returns a buffer of n bytes, reusing the cached one if it is large enough. Return it with putBuffer.
func (m *Memory) takeBuffer(n int64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	buf := m.file
	m.file = nil
	if int64(cap(buf)) < n {
		buf = make([]byte, n, n+n/16)
	}
	return buf[:n]
}

func (m *Memory) putBuffer(buf []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.file = buf
}

// pieceBytes is the number of bytes that are read from a file between two pauses.
const pieceBytes = 256 << 10

// withVerifiedBlob reads a blob with pauses, verifies it as fetch does, and calls use with its bytes. For tables, tensors and
// expected predictions the buffer is reused, so use must not keep it.
func (b *Beside) withVerifiedBlob(ctx context.Context, bucket *blob.Bucket, info Blob, use func(data []byte) error) error {
	into := func(n int64) []byte { return make([]byte, n) }
	// blobs of these kinds are copied out of the file buffer
	reused := b.Memory != nil && (info.Kind == KindTable || info.Kind == KindDense || info.Kind == KindExpected)
	if reused {
		into = b.Memory.takeBuffer
	}
	h, want := fastestChecksum(info)
	data, err := readBlobInto(ctx, bucket, info.Name, info.Bytes, into, func(piece []byte) {
		h.Write(piece)
		b.Rest()
	})
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		return fmt.Errorf("%w: %w: blob %s is missing", err, tidemill.ErrCorrupt, info.Name)
	case err != nil:
		return err
	case int64(len(data)) != info.Bytes:
		return CorruptError(info.Name, "it has %d bytes, but %d were written", len(data), info.Bytes)
	case hex.EncodeToString(h.Sum(nil)) != want:
		return CorruptError(info.Name, "its checksum does not match the manifest")
	}
	err = use(data)
	if reused {
		b.Memory.putBuffer(data)
	}
	return err
}

// wordsAsFloats reinterprets words as a float32 slice of twice the length.
func wordsAsFloats(words []uint64) []float32 {
	return arrow.Float32Traits.CastFromBytes(arrow.Uint64Traits.CastToBytes(words))
}
