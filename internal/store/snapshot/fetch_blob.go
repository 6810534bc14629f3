package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/system/hugepage"
	"github.com/tidemill/tidemill/internal/system/mapped"
)

// This file reads the blobs that a manifest lists, and verifies them.

// pieceBytes is the number of bytes of a blob that are read at a time. A throttled download may sleep after each piece.
const pieceBytes = 256 << 10

// fetchedBlob holds the verified bytes of a blob.
type fetchedBlob struct {
	data []byte
	// file is the mapped file that backs the slice data, or nil if the slice is on the heap. The file must stay reachable while the
	// slice is in use.
	file *mapped.File
	// reuse, unless it is nil, gives data to the next blob. The reader calls it once it has finished with data.
	reuse func()
}

// holdsRows reports whether the blob holds rows or deleted ids of an embedding table. Such a blob may be read into a reused buffer or a
// mapped file, so its reader must copy any bytes that it keeps.
func (b *Blob) holdsRows() bool { return b.Kind == KindTable || b.Kind == KindRemoved }

// readVerifiedBlob reads a blob into the heap and verifies it with the faster of its checksums. If the blob is missing or
// damaged, the error names it and wraps tidemill.ErrCorrupt.
func readVerifiedBlob(ctx context.Context, b *blob.Bucket, info Blob) ([]byte, error) {
	got, err := fetchBlob(ctx, b, info, inHeap, nil)
	return got.data, err
}

// fetchSnapshotBlob is like readVerifiedBlob, but reads a large blob of an embedding table into memory from buffers.
func fetchSnapshotBlob(ctx context.Context, b *blob.Bucket, info Blob, buffers *blobBuffers) (fetchedBlob, error) {
	if info.holdsRows() {
		return fetchBlob(ctx, b, info, buffers.take, nil)
	}
	return fetchBlob(ctx, b, info, inHeap, nil)
}

func inHeap(bytes int64) (fetchedBlob, error) { return fetchedBlob{data: make([]byte, bytes)}, nil }

func inFileIfLarge(bytes int64) (fetchedBlob, error) {
	words, file, err := mapped.Allocate(int((bytes + 7) / 8))
	if err != nil {
		return fetchedBlob{}, err
	}
	return fetchedBlob{data: arrow.Uint64Traits.CastToBytes(words)[:bytes], file: file}, nil
}

// blobBuffers passes the memory of large blobs on from one to the next, because new pages cost more than reading into them. The
// zero value is ready to use, and safe for concurrent use.
type blobBuffers struct {
	mu    sync.Mutex
	free  [][]byte
	bytes int64 // size of all buffers, free or not
}

// take returns memory for a blob. Once the buffers have twice aheadBytes in all, a blob that fits none gets a mapped file.
func (b *blobBuffers) take(bytes int64) (fetchedBlob, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var buffer []byte
	switch i := slices.IndexFunc(b.free, func(f []byte) bool { return int64(len(f)) >= bytes }); {
	case bytes >= groupBytes/4 && i >= 0:
		buffer = b.free[i]
		b.free = slices.Delete(b.free, i, i+1)
	case bytes >= groupBytes/4 && b.bytes+bytes <= 2*aheadBytes:
		buffer = make([]byte, bytes+bytes/16) // the blobs of a table differ a little in size
		hugepage.Advise(buffer)
		b.bytes += int64(len(buffer))
	default:
		return inFileIfLarge(bytes)
	}
	return fetchedBlob{data: buffer[:bytes], reuse: func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.free = append(b.free, buffer)
	}}, nil
}

// fetchBlob reads a blob into the memory that allocate returns. It returns the same errors as readVerifiedBlob.
func fetchBlob(ctx context.Context, b *blob.Bucket, info Blob, allocate func(bytes int64) (fetchedBlob, error), pause sparse.Pause) (fetchedBlob, error) {
	r, err := openListedBlob(ctx, b, info)
	if err != nil {
		return fetchedBlob{}, err
	}
	defer r.Close()
	got, err := allocate(info.Bytes)
	if err != nil {
		return fetchedBlob{}, err
	}
	sum := fastestChecksum(info)
	err = mapped.Guard(func() error {
		for at := 0; at < len(got.data); at += pieceBytes {
			piece := got.data[at:min(at+pieceBytes, len(got.data))]
			if _, err := io.ReadFull(r, piece); err != nil {
				return WrapStoreError("read", info.Name, err)
			}
			sum.Write(piece)
			pause.Rest()
		}
		return sum.check(info)
	})
	if err != nil {
		return fetchedBlob{}, err
	}
	return got, nil
}

// openListedBlob starts to download a blob, and checks that it has the size that its manifest entry gives.
func openListedBlob(ctx context.Context, b *blob.Bucket, info Blob) (*download.Reader, error) {
	r, err := download.Open(ctx, b, info.Name)
	if err = WrapStoreError("read", info.Name, err); errors.Is(err, tidemill.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w: blob %s is missing", err, tidemill.ErrCorrupt, info.Name)
	} else if err != nil {
		return nil, err
	}
	if r.Size() != info.Bytes {
		_ = r.Close() // closing a reader cannot lose data
		return nil, CorruptError(info.Name, "it has %d bytes, but %d were written", r.Size(), info.Bytes)
	}
	return r, nil
}

// forEachVerifiedBlob reads and verifies each blob of a model version, and calls decode with the blob's index and bytes. If the blob
// belongs to an embedding table, decode must not keep the bytes, because their memory is reused. An error from decode is reported as
// corruption of the blob, unless it is mapped.ErrDisk.
//
// If pause is nil, the blobs are read concurrently. Otherwise they are read one at a time, and pause throttles the download.
func forEachVerifiedBlob(ctx context.Context, b *blob.Bucket, blobs []Blob, pause sparse.Pause, decode func(i int, data []byte) error) error {
	atOnce := readers
	if pause != nil {
		atOnce = 1
	}
	buffers := make(chan []byte, atOnce) // a pool with one reusable buffer for each concurrent read
	for range atOnce {
		buffers <- nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i, info := range blobs {
		g.Go(func() error {
			buffer := <-buffers
			defer func() { buffers <- buffer }()
			got, err := fetchBlob(ctx, b, info, func(bytes int64) (fetchedBlob, error) {
				switch {
				case !info.holdsRows():
					return inHeap(bytes)
				// The blob is too large for a reused buffer. This happens only if an embedding table was not split into several blobs.
				case bytes > 2*layerFileBytes:
					return inFileIfLarge(bytes)
				case int64(len(buffer)) < bytes:
					buffer = make([]byte, bytes)
				}
				return fetchedBlob{data: buffer[:bytes]}, nil
			}, pause)
			if err != nil {
				return err
			}
			defer runtime.KeepAlive(got.file)
			err = mapped.Guard(func() error { return decode(i, got.data) })
			if err != nil && !errors.Is(err, mapped.ErrDisk) {
				return CorruptError(info.Name, "%v", err)
			}
			return err
		})
	}
	return g.Wait()
}
