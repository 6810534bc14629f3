package mapped_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/mapped/mappedtest"
)

const (
	words      = 1 << 14
	arrayBytes = 8 * words
)

func allocate(t *testing.T, n int) ([]uint64, *mapped.File) {
	t.Helper()
	array, file, err := mapped.Allocate(n)
	if err != nil || len(array) != n {
		t.Fatalf("%d of %d words: %v", len(array), n, err)
	}
	return array, file
}

// Only a large array gets a file, which has no name. Files that are no longer used do not pile up, although they cause
// no collection by their size in the heap.
func TestFilesAreFreed(t *testing.T) {
	dir := mappedtest.Use(t, mapped.Config{MinBytes: arrayBytes})
	if _, file := allocate(t, words-1); file != nil {
		t.Error("a small array has a file")
	}
	kept, file := allocate(t, words)
	kept[words-1] = 7
	before := mapped.Bytes()
	for range 200 {
		allocate(t, words)
		if more := mapped.Bytes() - before; more > 30*arrayBytes {
			t.Fatalf("unused files take %d bytes", more)
		}
	}
	if names, err := os.ReadDir(dir); file == nil || kept[words-1] != 7 || err != nil || len(names) > 0 {
		t.Errorf("file %v holds %d; the directory has %v, %v", file, kept[words-1], names, err)
	}
	runtime.KeepAlive(file)
}

// On a full disk, arrays first take the space of unused files, then go to the heap with one notice, and are refused if
// the memory is short too. The advice of the error works.
func TestFullDisk(t *testing.T) {
	var log bytes.Buffer
	disk, memory := int64(0), int64(1<<30)
	free := func() (int64, bool) { return memory, true }
	mappedtest.Use(t, mapped.Config{
		MinBytes: arrayBytes, SpareDiskBytes: func() int64 { return disk - mapped.Bytes() }, FreeMemoryBytes: free, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err := mapped.CheckSpace(arrayBytes, 0, free); err != nil { // this also frees the files of earlier tests
		t.Fatal(err)
	}
	disk = mapped.Bytes() + arrayBytes
	allocate(t, words)
	_, only := allocate(t, words)
	_, second := allocate(t, words)
	_, third := allocate(t, words)
	if only == nil || second != nil || third != nil || strings.Count(log.String(), "kept in memory") != 1 {
		t.Errorf("files %v, %v, %v; log: %s", only, second, third, &log)
	}
	memory = arrayBytes - 1
	_, _, refused := mapped.Allocate(words)
	_, refusedInHeap := mapped.AllocateInHeap(words)
	for _, err := range []error{refused, refusedInHeap, mapped.CheckSpace(arrayBytes, 0, free)} {
		if !errors.Is(err, tidemill.ErrFull) {
			t.Errorf("without disk and memory: %v", err)
		}
	}
	if !strings.Contains(refused.Error(), "--max-disk") {
		t.Errorf("the error does not name the disk: %v", refused)
	}
	disk += arrayBytes
	if err := mapped.CheckSpace(arrayBytes, 0, free); err != nil {
		t.Errorf("with more disk: %v", err)
	}
	if _, file := allocate(t, words); file == nil {
		t.Error("the disk is not used again")
	}
	runtime.KeepAlive(only)
}

// Files on tmpfs would take memory unchecked, and a directory that is gone takes none.
func TestUnusableDirectories(t *testing.T) {
	gone := mappedtest.Use(t, mapped.Config{})
	if err := os.Remove(gone); err != nil {
		t.Fatal(err)
	}
	dirs := map[string]string{gone: "takes no file"}
	if mapped.FileSystemOf("/dev/shm") == mapped.InMemory {
		dirs["/dev/shm"] = "lies in memory"
	}
	for dir, why := range dirs {
		var log bytes.Buffer
		stop := mapped.Use(mapped.Config{Dir: dir, MinBytes: arrayBytes, SpareDiskBytes: func() int64 { return 1 << 40 }, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if _, file := allocate(t, words); file != nil || !strings.Contains(log.String(), why) {
			t.Errorf("%s: file %v; log: %s", dir, file, &log)
		}
		stop()
	}
}

// Guard turns a failure of the disk into an error, and leaves other panics alone.
func TestGuard(t *testing.T) {
	dir := mappedtest.Use(t, mapped.Config{MinBytes: arrayBytes})
	array, file := allocate(t, words)
	mappedtest.FailDisk(t, dir)
	_, later := allocate(t, words)
	err := mapped.Guard(func() error {
		array[5]++
		return nil
	})
	if !errors.Is(err, mapped.ErrDisk) || !file.Failed() || later.Failed() {
		t.Errorf("%v; the file has failed: %v; a later one: %v", err, file.Failed(), later.Failed())
	}
	defer func() {
		if p := recover(); p != "other" {
			t.Errorf("recovered %v", p)
		}
	}()
	_ = mapped.Guard(func() error { panic("other") })
}
