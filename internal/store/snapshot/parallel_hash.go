package snapshot

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/cpuid/v2"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// # Two checksums per file
//
// Manifests give each file's SHA-256, which common tools can check. CPUs without SHA instructions hash only about 160 MB/s per core, which
// would dominate restores and snapshots. Each file therefore also has an XXH3-128.
//
// Rejected:
//   - XXH3 alone. Auditing a store should not require Tidemill's tools.
//   - Computing SHA-256 later, or only for versions. A manifest is immutable.

// pageBytes is the number of bytes of a file that are written and hashed at a time. It is a multiple of the SHA-256
// block size.
const pageBytes = 256 << 10

// pages is a pool of empty buffers, each with capacity for pageBytes plus the SHA-256 padding.
var pages = sync.Pool{New: func() any {
	page := make([]byte, 0, pageBytes+2*sha256.BlockSize)
	return &page
}}

// backlog is the number of bytes that may wait to be hashed. It is large enough to hold data from eight files most of
// the time, and small compared with the tables being written.
const backlog = 48 << 20

// parallelHasher is a hasher that computes the SHA-256 of files that are written concurrently. On a CPU without SHA instructions,
// it queues pages and hashes up to eight files together with SIMD, which takes little longer than hashing one.
type parallelHasher struct {
	together bool

	work sync.Mutex // held by the goroutine that is hashing

	mu      sync.Mutex
	ended   []*fileHashState
	files   []*fileHashState // files that have queued pages
	waiting int              // total queued bytes of all files
}

func newParallelHasher() *parallelHasher { return &parallelHasher{together: hashesTogether()} }

// hashesTogether reports whether this CPU hashes several files at once.
func hashesTogether() bool { return kernel.HasSIMDSHA256() && !cpuid.CPU.Supports(cpuid.SHA) }

// bytesPerFile returns the size of the files into which a table of total bytes is divided, at most limit. If files are hashed
// together, a table of some megabytes gets about eight of them.
func bytesPerFile(total, limit int64) int64 {
	const least = 2 << 20
	if !hashesTogether() {
		return limit
	}
	return min(limit, max(least, total/8+total/256)) // the margin avoids a ninth file of a few rows
}

// fileHashState is the running SHA-256 computation of one file.
type fileHashState struct {
	in    *parallelHasher
	into  *string
	alone hash.Hash // standard hasher; nil if the file is hashed together with others

	state   [8]uint32
	n       uint64    // number of bytes added so far
	pages   []*[]byte // queued pages, each a multiple of the block size
	done    int       // bytes of the first queued page that are already hashed
	waiting int       // queued bytes that are not yet hashed
}

// startFile starts the hash of a new file.
func (s *parallelHasher) startFile() *fileHashState {
	if !s.together {
		return &fileHashState{in: s, alone: sha256.New()}
	}
	// The initial hash value is from FIPS 180-4, section 5.3.3.
	return &fileHashState{in: s, state: [8]uint32{0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19}}
}

// add takes ownership of the file's next page, which must be full, and returns an empty page.
func (f *fileHashState) add(page *[]byte) *[]byte {
	f.n += uint64(len(*page))
	if f.alone != nil {
		f.alone.Write(*page)
		*page = (*page)[:0]
		return page
	}
	f.in.enqueuePage(f, page)
	return pages.Get().(*[]byte)
}

// addLastPage takes ownership of the file's last page, which may be empty. The hexadecimal hash is stored in *into by the time
// finish returns.
func (f *fileHashState) addLastPage(page *[]byte, into *string) {
	f.into = into
	f.n += uint64(len(*page))
	if f.alone != nil {
		f.alone.Write(*page)
		*into = hex.EncodeToString(f.alone.Sum(nil))
		f.in.recyclePage(page)
		return
	}
	// Pad the message as in FIPS 180-4, section 5.1.1.
	var zeros [sha256.BlockSize]byte
	p := append(*page, 0x80)
	p = append(p, zeros[:(2*sha256.BlockSize-8-len(p)%sha256.BlockSize)%sha256.BlockSize]...)
	*page = binary.BigEndian.AppendUint64(p, 8*f.n)
	f.in.enqueuePage(f, page)
	f.in.mu.Lock()
	f.in.ended = append(f.in.ended, f)
	f.in.mu.Unlock()
}

func (s *parallelHasher) recyclePage(page *[]byte) {
	*page = (*page)[:0]
	pages.Put(page)
}

// enqueuePage queues a page of f, and hashes queued pages if they exceed backlog. If another goroutine is already hashing, put
// waits for it only if the queue exceeds twice the backlog.
func (s *parallelHasher) enqueuePage(f *fileHashState, page *[]byte) {
	s.mu.Lock()
	if len(f.pages) == 0 {
		s.files = append(s.files, f)
	}
	f.pages = append(f.pages, page)
	f.waiting += len(*page)
	s.waiting += len(*page)
	waiting := s.waiting
	s.mu.Unlock()
	if waiting > 2*backlog {
		s.work.Lock()
	} else if waiting <= backlog || !s.work.TryLock() {
		return
	}
	s.hashQueuedPages(backlog)
	s.work.Unlock()
}

// finish completes the hashes of all files whose last page was queued before the call, and stores each in its
// destination.
func (s *parallelHasher) finish() {
	s.work.Lock()
	defer s.work.Unlock()
	s.hashQueuedPages(0)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = slices.DeleteFunc(s.ended, func(f *fileHashState) bool {
		if len(f.pages) > 0 { // this file ended after the hashing above, so it still has queued pages
			return false
		}
		var sum []byte
		for _, w := range f.state {
			sum = binary.BigEndian.AppendUint32(sum, w)
		}
		*f.into = hex.EncodeToString(sum)
		return true
	})
}

// hashQueuedPages hashes queued pages until at most limit bytes remain. The caller must hold s.work.
func (s *parallelHasher) hashQueuedPages(limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.waiting > limit {
		s.hashPages()
	}
}

// hashPages hashes the up to eight files with the most queued bytes in parallel, until the shortest of their first
// pages is consumed. The caller must hold s.mu, which is released during the hashing.
func (s *parallelHasher) hashPages() {
	slices.SortFunc(s.files, func(a, b *fileHashState) int { return cmp.Compare(b.waiting, a.waiting) })
	var state [8][8]uint32
	var at [8]*byte
	files := slices.Clone(s.files[:min(len(s.files), len(at))])
	n := math.MaxInt
	for m := range at {
		f := files[min(m, len(files)-1)] // unused SIMD lanes repeat the last file
		rest := (*f.pages[0])[f.done:]
		n, at[m] = min(n, len(rest)), &rest[0]
		for w, v := range f.state {
			state[w][m] = v
		}
	}
	s.mu.Unlock()
	kernel.SHA256EightMessages(&state, &at, n/sha256.BlockSize)
	s.mu.Lock()
	for m, f := range files {
		for w := range f.state {
			f.state[w] = state[w][m]
		}
		s.waiting -= n
		f.waiting -= n
		if f.done += n; f.done == len(*f.pages[0]) {
			s.recyclePage(f.pages[0])
			f.pages, f.done = slices.Delete(f.pages, 0, 1), 0
		}
	}
	s.files = slices.DeleteFunc(s.files, func(f *fileHashState) bool { return len(f.pages) == 0 })
}
