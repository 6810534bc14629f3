package uncached

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"
)

// Large and small transfers see each other's bytes, also at the end of the file.
func TestMixedTransfers(t *testing.T) {
	file, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	f := File{file}
	defer f.Close()
	var want []byte
	random := rand.NewChaCha8([32]byte{})
	for _, n := range []int{minBytes, 5, 2*minBytes + 1, 7, minBytes} {
		p := make([]byte, n)
		_, _ = random.Read(p)
		if _, err := f.WriteAt(p, int64(len(want))); err != nil {
			t.Fatal(err)
		}
		want = append(want, p...)
		got := make([]byte, len(want))
		if n, err := f.ReadAt(got, 1); !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], want[1:]) {
			t.Fatalf("%d of %d bytes: %v", n, len(want), err)
		}
	}
}
