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
	"github.com/tidemill/tidemill/internal/hugepage"
)

// Beside is how a version is read beside other work: into memory that an earlier one has left, and with rests. It is of one version,
// and one goroutine at a time uses it; whoever uses the version keeps it reachable. nil means as fast as possible, into new memory of Go's.
type Beside struct {
	// Memory is where the version goes; nil means Go's heap.
	Memory *Memory
	// Pause is called after about every tenth of a millisecond of work, and may sleep. nil: as fast as possible.
	Pause func()

	held   []*slab
	shares atomic.Int32 // how many others are to call Free too
}

// Share says that somebody else uses the memory too, and will call Free.
func (b *Beside) Share() {
	if b != nil {
		b.shares.Add(1)
	}
}

// Rest lets others go on, for as long as Pause wants.
func (b *Beside) Rest() {
	if b != nil && b.Pause != nil {
		b.Pause()
	}
}

// Words returns memory for n words, with any content, until Free.
func (b *Beside) Words(n int) []uint64 {
	if b == nil || b.Memory == nil || n < fewWords {
		return make([]uint64, n)
	}
	s := b.Memory.take(n)
	b.held = append(b.held, s)
	return s.words[:n]
}

// Free gives back the memory of the version, once all who share it have said so.
func (b *Beside) Free() {
	if b != nil && b.shares.Add(-1) < 0 && len(b.held) > 0 {
		b.Memory.give(b.held)
		b.held = nil
	}
}

// fewWords is how much memory is not worth being kept.
const fewWords = 4 << 10

// slab is memory for words, outside Go's heap where the system allows that. It goes back to the system once nobody refers to the slab.
type slab struct{ words []uint64 }

func newSlab(n int) *slab {
	s := new(slab)
	if mapped := reserve(8 * n); mapped != nil {
		s.words = arrow.Uint64Traits.CastFromBytes(mapped)
		runtime.AddCleanup(s, release, mapped)
	} else {
		s.words = make([]uint64, n)
	}
	hugepage.Advise(s.words)
	return s
}

// Memory keeps the memory of versions that went for the next ones that come, as much as the largest of them had: versions that take over
// every second then leave nothing for the garbage collector, and the system has no pages to clear for them. Nor does a collector that lets Go's heap double
// before it runs count their size. It is safe for concurrent use.
type Memory struct {
	mu   sync.Mutex
	free []*slab
	most int    // words of the largest version
	file []byte // what files are read into
}

func (m *Memory) take(n int) *slab {
	m.mu.Lock()
	defer m.mu.Unlock()
	best := -1
	for i, s := range m.free {
		if have := len(s.words); have >= n && have <= 2*n && (best < 0 || have < len(m.free[best].words)) {
			best = i
		}
	}
	if best < 0 {
		return newSlab(n + n/16) // the next version may be a little larger
	}
	s := m.free[best]
	m.free = slices.Delete(m.free, best, best+1)
	return s
}

// give keeps held, and of what was there before as much as there is room for: it did not fit the versions that came since.
func (m *Memory) give(held []*slab) {
	m.mu.Lock()
	defer m.mu.Unlock()
	size := 0
	for _, s := range held {
		size += len(s.words)
	}
	m.most = max(m.most, size)
	for _, s := range m.free {
		if size += len(s.words); size > m.most {
			break
		}
		held = append(held, s)
	}
	m.free = held
}

// Kept is how many bytes wait for the next version.
func (m *Memory) Kept() (n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.free {
		n += 8 * int64(len(s.words))
	}
	return n
}

// Drop keeps nothing any more.
func (m *Memory) Drop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free, m.most, m.file = nil, 0, nil
}

// room lends out the one buffer for files, which goes back by setting it.
func (m *Memory) room(n int64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	buf := m.file
	m.file = nil
	if int64(cap(buf)) < n {
		buf = make([]byte, n, n+n/16)
	}
	return buf[:n]
}

func (m *Memory) back(buf []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.file = buf
}

// pieceBytes is how much of a file is read between two rests.
const pieceBytes = 256 << 10

// with calls use with the bytes of a blob once they are verified; it is fetch for those who rest. use keeps the bytes only where
// the blob is of a kind that is kept as it is.
func (b *Beside) with(ctx context.Context, bucket *blob.Bucket, info Blob, use func(data []byte) error) error {
	into := func(n int64) []byte { return make([]byte, n) }
	reused := b.Memory != nil && (info.Kind == KindTable || info.Kind == KindDense || info.Kind == KindExpected) // these are copied out of the file
	if reused {
		into = b.Memory.room
	}
	h, want := quickHash(info)
	data, err := readPieces(ctx, bucket, info.Name, info.Bytes, into, func(piece []byte) {
		h.Write(piece)
		b.Rest()
	})
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		return fmt.Errorf("%w: %w: blob %s is missing", err, tidemill.ErrCorrupt, info.Name)
	case err != nil:
		return err
	case int64(len(data)) != info.Bytes:
		return Corrupt(info.Name, "it has %d bytes, and %d were written", len(data), info.Bytes)
	case hex.EncodeToString(h.Sum(nil)) != want:
		return Corrupt(info.Name, "its checksum is another one")
	}
	err = use(data)
	if reused {
		b.Memory.back(data)
	}
	return err
}

// floatsOf is memory for twice as many floats as there are words.
func floatsOf(words []uint64) []float32 {
	return arrow.Float32Traits.CastFromBytes(arrow.Uint64Traits.CastToBytes(words))
}
