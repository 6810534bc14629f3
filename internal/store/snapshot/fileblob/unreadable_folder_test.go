package fileblob

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"gocloud.dev/blob"
)

// A folder that cannot be read is not listed as empty, because its blobs would then count as lost.
func TestUnreadableFolder(t *testing.T) {
	dir := t.TempDir()
	b, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := os.Symlink("loop", filepath.Join(dir, "loop")); err != nil { // unlike a missing permission, a loop also stops root
		t.Skip(err)
	}
	if _, err := b.List(&blob.ListOptions{Prefix: "loop/"}).Next(t.Context()); err == nil || err == io.EOF {
		t.Errorf("the listing gives %v", err)
	}
}
