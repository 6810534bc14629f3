package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// storeWithStream returns a stopped store, and the folder of its stream A.
func storeWithStream(t *testing.T) (dir, stream string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("streams are not linked on Windows")
	}
	dir = filepath.Join(t.TempDir(), "store")
	b := open(t, Config{Dir: dir})
	fill(t, b)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	return dir, filepath.Join(dir, storeDir, "$G", streamsDir, "A")
}

func checkStreamIsServed(t *testing.T, dir string) {
	t.Helper()
	if !has(t, open(t, Config{Dir: dir}), "A") {
		t.Error("the stream is gone")
	}
	if _, err := os.Stat(filepath.Join(dir, linksDir)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the links are still there: %v", err)
	}
}

// A stream that the server fails to open keeps its rows, and is served once the cause is gone.
func TestStreamThatFailsToOpenIsNotDeleted(t *testing.T) {
	dir, stream := storeWithStream(t)
	consumers := filepath.Join(stream, "obs") // the server cannot create this folder if a link to nowhere has its name
	if err := errors.Join(os.RemoveAll(consumers), os.Symlink("nowhere/obs", consumers)); err != nil {
		t.Fatal(err)
	}
	b, err := Start(Config{Dir: dir})
	if err == nil {
		b.Close()
	}
	if !errors.Is(err, errStreamNotOpened) {
		t.Fatalf("the start returned %v", err)
	}
	if err := os.Remove(consumers); err != nil {
		t.Fatal(err)
	}
	checkStreamIsServed(t, dir)
}

// If the process ends after the server has deleted a stream, the next start puts it back.
func TestInterruptedStartLosesNoStream(t *testing.T) {
	dir, stream := storeWithStream(t)
	if err := errors.Join(linkStreams(dir), os.RemoveAll(stream)); err != nil {
		t.Fatal(err)
	}
	checkStreamIsServed(t, dir)
}
