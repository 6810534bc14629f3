package fileblob

import (
	"slices"
	"testing"
)

// TestRecent adds files until they exceed recentBytes. The oldest are evicted first, a file larger than the limit is
// evicted at once, and small files are never evicted.
func TestRecent(t *testing.T) {
	var r pageCacheEvictor
	var old []string
	add := func(name string, bytes int64) {
		for _, f := range r.add(name, bytes) {
			old = append(old, f.path)
		}
	}
	add("a", recentBytes/2)
	add("small", 1000)
	add("b", recentBytes/2)
	if len(old) > 0 {
		t.Fatalf("%v went while there was room", old)
	}
	add("c", 1<<20)
	add("huge", 2*recentBytes)
	if want := []string{"a", "b", "c", "huge"}; !slices.Equal(old, want) {
		t.Errorf("%v went, want %v", old, want)
	}
	if r.bytes != 0 || len(r.files) != 0 {
		t.Errorf("%d bytes of %d files are left", r.bytes, len(r.files))
	}
}
