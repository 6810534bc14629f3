package rpc

import (
	"errors"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/encoding"
)

// countingCompressor records how many messages it decompresses concurrently.
type countingCompressor struct {
	encoding.Compressor
	now, most atomic.Int64
}

type counted struct {
	io.Reader
	c *countingCompressor
}

func (r counted) Close() error { r.c.now.Add(-1); return nil }

func (c *countingCompressor) Decompress(r io.Reader) (io.Reader, error) {
	if r == nil {
		return nil, errors.New("no message")
	}
	for n, most := c.now.Add(1), c.most.Load(); n > most && !c.most.CompareAndSwap(most, n); most = c.most.Load() {
	}
	return counted{r, c}, nil
}

// At most one message per CPU is decompressed at a time, however many arrive. A failed decompression frees its slot.
func TestUnpackInTurn(t *testing.T) {
	c := &countingCompressor{}
	z := concurrencyLimitedCompressor{c}
	var all sync.WaitGroup
	for i := range 200 {
		all.Go(func() {
			if i%2 == 0 {
				if _, err := z.Decompress(nil); err == nil {
					t.Error("nothing was decompressed")
				}
				return
			}
			r, err := z.Decompress(strings.NewReader("message"))
			if err != nil {
				t.Error(err)
				return
			}
			runtime.Gosched()
			if got, err := io.ReadAll(r); err != nil || string(got) != "message" {
				t.Errorf("%q, %v", got, err)
			}
			for range 2 {
				if err := r.(io.Closer).Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if most := c.most.Load(); most < 1 || most > int64(runtime.GOMAXPROCS(0)) || len(decompressSlots) != 0 {
		t.Errorf("%d messages at a time on %d processors, %d turns are left", most, runtime.GOMAXPROCS(0), len(decompressSlots))
	}
}
