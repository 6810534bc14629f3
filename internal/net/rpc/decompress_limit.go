package rpc

import (
	"io"
	"sync"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/tidemill/tidemill/internal/system/cores"
)

// decompressSlots is a semaphore with one slot per CPU for messages that are being decompressed. Their memory is not
// counted until they are complete, and can be a thousand times their compressed size. More parallelism would not be
// faster.
var decompressSlots = make(chan struct{}, cores.Count())

// LimitDecompression limits gRPC, in the whole process, to decompressing one message per CPU at a time. Call it from main,
// before any connection or server exists.
func LimitDecompression() {
	encoding.RegisterCompressor(concurrencyLimitedCompressor{encoding.GetCompressor(gzip.Name)})
}

// concurrencyLimitedCompressor is a compressor that waits for a slot before it decompresses. Its input is already in memory, so a slow client
// cannot hold a slot.
type concurrencyLimitedCompressor struct{ encoding.Compressor }

// Decompress implements encoding.Compressor. gRPC closes the returned reader, which frees the slot.
func (c concurrencyLimitedCompressor) Decompress(r io.Reader) (io.Reader, error) {
	decompressSlots <- struct{}{}
	in, err := c.Compressor.Decompress(r)
	if err != nil {
		<-decompressSlots
		return nil, err
	}
	return &decompressionSlotReader{Reader: in}, nil
}

type decompressionSlotReader struct {
	io.Reader
	once sync.Once
}

// Close implements io.Closer.
func (t *decompressionSlotReader) Close() (err error) {
	t.once.Do(func() {
		if c, ok := t.Reader.(io.Closer); ok {
			err = c.Close()
		}
		<-decompressSlots
	})
	return err
}
