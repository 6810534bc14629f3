package broker

import (
	"os"
	"path/filepath"
	"testing"
)

// A stream that a client creates while the broker starts has a folder before the server lists it, and must not be moved aside for that.
func TestStreamInTheMakingIsNotDamaged(t *testing.T) {
	dir := t.TempDir()
	b, err := Start(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	before, err := listStreamDirs(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, storeDir, "$G", streamsDir, "new"), 0o700); err != nil {
		t.Fatal(err)
	}
	if missing, _, err := findMissingAndDamagedStreams(b.srv, dir, before); err != nil || len(missing) > 0 {
		t.Errorf("streams %v count as damaged: %v", missing, err)
	}
	if before, err = listStreamDirs(dir); err != nil {
		t.Fatal(err)
	}
	if missing, _, err := findMissingAndDamagedStreams(b.srv, dir, before); err != nil || len(missing) != 1 {
		t.Errorf("of a folder that was there before the start, %v count as damaged: %v", missing, err)
	}
}
