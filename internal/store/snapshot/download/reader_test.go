package download

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"testing/synctest"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

const contents = "the contents of an intact blob"

// A download continues for as long as it makes progress. Otherwise its error cannot be taken for the end of the blob.
func TestBrokenDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
		if err := b.WriteAll(t.Context(), "x", []byte(contents), nil); err != nil {
			t.Fatal(err)
		}
		for _, cause := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.EIO, syscall.ECONNRESET} {
			faults.BreakDownloads(1, cause)
			if got, err := All(t.Context(), b, "x"); err != nil || string(got) != contents {
				t.Errorf("%v after each byte: %q, %v", cause, got, err)
			}
			faults.BreakDownloads(0, cause)
			_, err := All(t.Context(), b, "x")
			if !errors.Is(err, tidemill.ErrUnavailable) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%v before any byte: %v", cause, err)
			}
		}
	})
}

// A download does not join the bytes of two blobs that had the same name.
func TestReplacedBlob(t *testing.T) {
	b, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
	if err := b.WriteAll(t.Context(), "x", []byte(contents), nil); err != nil {
		t.Fatal(err)
	}
	faults.BreakDownloads(5, io.ErrUnexpectedEOF)
	r, err := Open(t.Context(), b, "x")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := b.WriteAll(t.Context(), "x", []byte("other "+contents), nil); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("read %q, %v", got, err)
	}
}
