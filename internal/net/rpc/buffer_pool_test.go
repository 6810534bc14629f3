package rpc

import (
	"slices"
	"testing"

	"google.golang.org/grpc/mem"
	"pgregory.net/rapid"
)

// A buffer from the pool has the requested length and one owner at a time. The pool also handles small buffers, and
// buffers that are returned shortened.
func TestBuffers(t *testing.T) {
	var pool mem.BufferPool = new(unclearedBufferPool)
	for _, n := range []int{1 << maxBufferLog, 1<<maxBufferLog + 1} {
		b := pool.Get(n)
		if len(*b) != n {
			t.Fatalf("%d bytes in place of %d", len(*b), n)
		}
		pool.Put(b)
	}
	rapid.Check(t, func(t *rapid.T) {
		var held []*[]byte
		t.Repeat(map[string]func(*rapid.T){
			"get": func(t *rapid.T) {
				n := rapid.IntRange(0, 5000).Draw(t, "bytes")
				b := pool.Get(n)
				if len(*b) != n {
					t.Fatalf("%d bytes in place of %d", len(*b), n)
				}
				if n == 0 {
					return
				}
				if slices.ContainsFunc(held, func(other *[]byte) bool { return &(*other)[:1][0] == &(*b)[0] }) {
					t.Fatal("a buffer has two holders")
				}
				held = append(held, b)
			},
			"put": func(t *rapid.T) {
				if len(held) == 0 {
					t.Skip("nothing is held")
				}
				i := rapid.IntRange(0, len(held)-1).Draw(t, "which")
				b := held[i]
				held = slices.Delete(held, i, i+1)
				*b = (*b)[:rapid.IntRange(0, len(*b)).Draw(t, "left")]
				pool.Put(b)
			},
			"put another's": func(*rapid.T) {
				b := make([]byte, 3000)
				pool.Put(&b)
			},
		})
	})
}
