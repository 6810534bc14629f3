package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestHardLinksCountOnce(t *testing.T) {
	dir := t.TempDir()
	file, links := filepath.Join(dir, "1.blk"), filepath.Join(dir, "links")
	if err := errors.Join(os.WriteFile(file, make([]byte, 8192), 0o600), os.Mkdir(links, 0o700), os.Link(file, filepath.Join(links, "1.blk"))); err != nil {
		t.Fatal(err)
	}
	if used := UsedBytes(dir); used != 8192 {
		t.Errorf("%d bytes are in use, want 8192", used)
	}
}
