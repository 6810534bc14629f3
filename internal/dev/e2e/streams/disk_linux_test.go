package streams

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// smallDisk returns a directory on a new tmpfs of the given size.
func smallDisk(t *testing.T, bytes int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", bytes)); err != nil {
		t.Skipf("no disk of its own can be made here (%v)", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// An endless topic is stored on a disk that is smaller than the stream's limit. Old rows are deleted and training
// continues. The node can restart even after another program has filled the disk completely.
func TestDiskSmallerThanTheStream(t *testing.T) {
	testrun.SkipUnlessLong(t, "it trains four million rows")
	disk := smallDisk(t, 48<<20)
	dir := filepath.Join(disk, "node")
	s := e2e.Start(t, dir, node.Config{})
	var csv bytes.Buffer
	csv.WriteString("user,clicked\n")
	for i := range 150_000 {
		fmt.Fprintf(&csv, "u%d,%d\n", i*7919%1000, i%2)
	}
	day, rows := 0, int64(0)
	produceDay := func() {
		t.Helper()
		day++
		s.Until("there is room for new rows", func() bool {
			_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
				Topic: "small", Stdin: bytes.NewReader(csv.Bytes()), ID: fmt.Sprintf("day%d", day), Read: file.Options{Format: file.CSV},
			})
			if err != nil && !errors.Is(err, tidemill.ErrFull) {
				t.Fatalf("day %d: %v", day, err)
			}
			return err == nil
		})
		rows += 150_000
		if free, _, _ := diskspace.Disk(disk); free < 1<<20 {
			t.Fatalf("day %d: %d bytes are free", day, free)
		}
	}
	produceDay()
	s.Submit(e2e.Parse(t, []byte(`
model: m
stream: {topic: small, from: earliest}
label: {column: clicked, positive: 1}
features: [{name: user, column: user, hash: {}}]
architecture: {kind: logistic}
train: {batch: 4096, snapshot: {every: 500ms, keep: 2}}
gate: {mode: off}
`), func(sp *tidemill.Spec) { sp.Train.UntilEnd = false }))
	for range 25 { // produce about 60 MB in total
		produceDay()
	}
	s.Until("all rows are trained", func() bool { return s.Status("m").Examples == rows })
	s.Stop()

	junk, err := os.Create(filepath.Join(disk, "junk"))
	if err != nil {
		t.Fatal(err)
	}
	for block := make([]byte, 4096); err == nil; {
		_, err = junk.Write(block)
	}
	junk.Close()
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	s = e2e.Start(t, dir, node.Config{MaxStore: 10 << 20})
	produceDay()
	s.Until("new rows are trained", func() bool { return s.Status("m").Examples == rows })
}
