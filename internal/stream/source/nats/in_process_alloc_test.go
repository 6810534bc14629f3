//go:build !race

package nats_test

import (
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// With reused buffers, the server and the reader together allocate a small part of the bytes that are read. The client
// library would allocate all of them. The race detector makes pools drop buffers, so it is excluded.
func TestBytesAllocatedPerRow(t *testing.T) {
	const messages, n, rowBytes = 64, 100_000, 8
	top := make1(t, stream(t, connect(t, start(t, broker.Config{Unsynced: true})), nats.Config{}))
	appendOffsets(t, top, slices.Repeat([]int{n}, messages)...)
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would empty the pools
	var before, after runtime.MemStats
	for range 2 { // the first pass fills the pools
		runtime.ReadMemStats(&before)
		r := openReusing(t, top, 0)
		for range messages {
			nextBatch(t, r, n).Rows.Release()
		}
		r.Close()
		runtime.ReadMemStats(&after)
	}
	perRow := float64(after.TotalAlloc-before.TotalAlloc) / (messages * n)
	t.Logf("%.2f bytes are allocated for a row of %d", perRow, rowBytes)
	if perRow > rowBytes/4 {
		t.Error("that is more than a quarter of the row")
	}
}
