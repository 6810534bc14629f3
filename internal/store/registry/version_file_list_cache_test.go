package registry

import (
	"slices"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// storeThin stores a version whose tables consist of shared layer files of the given size. The argument writers lists
// the versions that wrote those files.
func storeThin(t *testing.T, b *blob.Bucket, number, bytes int64, writers ...int64) {
	t.Helper()
	m := snapshot.VersionManifest{Format: 4, Thin: true, Version: version(number).Version, Tables: []tidemill.TableSpec{{Name: "wide", Dim: 1}}}
	for _, w := range writers {
		l := snapshot.Layer{Table: "wide", Version: w}
		for k := range max(1, bytes>>25) {
			l.Blobs = append(l.Blobs, snapshot.Blob{Name: layerFile(w, k), Kind: snapshot.KindTable, Table: "wide", Bytes: min(bytes, 1<<25), Rows: 1})
			must(t, b.WriteAll(ctx, layerFile(w, k), []byte("rows"), nil))
		}
		m.Layers = append(m.Layers, l)
	}
	dir, _ := snapshot.VersionPrefix("model", number)
	record, err := snapshot.EncodeChecksummed(&m)
	must(t, err)
	must(t, b.WriteAll(ctx, dir+"schema.arrow", []byte("schema"), nil))
	must(t, b.WriteAll(ctx, dir+"manifest.json", record, nil))
}

func layerFile(writer, k int64) string {
	return snapshot.LayerPrefix("model") + snapshot.Number(writer) + "-table-" + snapshot.Number(k)
}

func TestCollectLayers(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	storeThin(t, b, 1, 100, 1)
	storeThin(t, b, 2, 100, 1, 2)
	storeThin(t, b, 3, 100, 1, 3)
	storeThin(t, b, 4, 100, 4)
	must(t, b.WriteAll(ctx, layerFile(5, 0), []byte("a version that is being written"), nil))
	files := NewFileListCache(b, "model")
	retire := func(version int64, want ...int64) {
		t.Helper()
		must(t, RetireVersion(ctx, b, "model", version, "me", time.Now()))
		must(t, files.DeleteUnusedLayers(ctx))
		for writer := int64(1); writer <= 5; writer++ {
			if exists, _ := b.Exists(ctx, layerFile(writer, 0)); exists != slices.Contains(want, writer) {
				t.Errorf("after version %d is retired, the layer of version %d exists: %v", version, writer, exists)
			}
		}
	}
	retire(1, 1, 2, 3, 4, 5)
	must(t, ProtectFromRetirement(ctx, b, "model", 2, "me", time.Now()))
	retire(2, 1, 2, 3, 4, 5)
	retire(3, 1, 2, 4, 5)

	flipBit(t, b, "models/model/version/000000004/manifest.json")
	files = NewFileListCache(b, "model")
	retire(3, 1, 2, 4, 5)
}

func TestRetentionIsBoundedInBytes(t *testing.T) {
	for _, c := range []struct {
		name   string
		bytes  int64
		shared bool
		want   int
	}{
		{"small versions", 1 << 20, false, 8},
		{"a gigabyte in all", 1 << 28, false, 4},
		{"three times a large version", 1 << 30, false, 3},
		{"large versions that share their layer", 1 << 30, true, 8},
	} {
		b := memblob.OpenBucket(nil)
		for n := int64(1); n <= 10; n++ {
			writer := n
			if c.shared {
				writer = 1
			}
			storeThin(t, b, n, c.bytes, writer)
		}
		if got, err := NewFileListCache(b, "model").CountVersionsThatFit(ctx, 8, 1<<30); got != c.want || err != nil {
			t.Errorf("%s: %d fit, want %d: %v", c.name, got, c.want, err)
		}
		must(t, b.Close())
	}
}
