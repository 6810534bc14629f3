package snapshot

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
)

// Versions share a graph file while one of them uses it. The cache does not hide a file that is damaged or missing in the store.
func TestAGraphFileIsReadOnce(t *testing.T) {
	ctx, b, c := t.Context(), memblob.OpenBucket(nil), new(Cache)
	defer b.Close()
	file := bytes.Repeat([]byte("graph"), 1000)
	sum, err := WriteGraph(ctx, b, file)
	must(t, err)
	read := func() ([]byte, error) {
		v := &VersionFiles{Spec: tidemill.Spec{Architecture: tidemill.Architecture{Graph: sum}}}
		err := v.readGraph(ctx, b, c)
		return v.Graph, err
	}
	_, err = read()
	must(t, err)
	runtime.GC()
	if c.graphs[sum].first.Value() != nil {
		t.Error("the cache keeps a file that no version uses")
	}

	first, err := read()
	must(t, err)
	second, err := read()
	must(t, err)
	if !bytes.Equal(second, file) || &first[0] != &second[0] {
		t.Error("the second version does not have the bytes of the first")
	}
	name := graphPrefix + sum + graphSuffix
	must(t, b.WriteAll(ctx, name, file[1:], nil))
	if _, err := read(); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("a damaged file: %v", err)
	}
	must(t, b.Delete(ctx, name))
	if _, err := read(); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("a missing file: %v", err)
	}
	runtime.KeepAlive(first)
}
