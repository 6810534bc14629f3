package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// newDesk returns a Desk with an in-memory store and no jobs.
func newDesk(t *testing.T) *Desk {
	b := memblob.OpenBucket(nil)
	t.Cleanup(func() { b.Close() })
	return New(Config{Bucket: b, Logger: slog.New(slog.DiscardHandler), Named: func(context.Context) (map[string]bool, error) { return map[string]bool{}, nil }})
}

// An upload deletes old graph files, unless a job refers to them.
func TestUploadCollects(t *testing.T) {
	ctx := t.Context()
	data, err := os.ReadFile("../graphfile/testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	old := [2]string{}
	tr := newDesk(t)
	for i := range old {
		if old[i], err = snapshot.WriteGraph(ctx, tr.cfg.Bucket, []byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}
	tr.cfg.Named = func(context.Context) (map[string]bool, error) { return map[string]bool{old[1]: true}, nil }
	if _, err := take(ctx, tr, data, "ratings.graph"); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{false, true} {
		if has, err := snapshot.HasGraphFile(ctx, tr.cfg.Bucket, old[i]); has != want || err != nil {
			t.Errorf("graph %d is there: %t, error %v", i, has, err)
		}
	}
}

// take streams a file to d in the largest pieces that it accepts, and returns the file's SHA-256.
func take(ctx context.Context, d *Desk, data []byte, file string) (string, error) {
	graph := fmt.Sprintf("%x", sha256.Sum256(data))
	return graph, d.Take(ctx, graph, file, int64(len(data)), func() ([]byte, error) {
		if len(data) == 0 {
			return nil, io.EOF
		}
		piece := data[:min(jobs.PartBytes, len(data))]
		data = data[len(piece):]
		return piece, nil
	})
}

// A file that is not a graph is received in full and then rejected. The error names the file, and nothing is stored.
func TestUploadRefuses(t *testing.T) {
	d := newDesk(t)
	graph, err := take(t.Context(), d, make([]byte, 2*jobs.PartBytes+5), "long.graph")
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "long.graph") {
		t.Errorf("error %v", err)
	}
	if has, err := d.Has(t.Context(), graph); has || err != nil {
		t.Errorf("the store has the file: %t, error %v", has, err)
	}
}

// A streamed file is stored once it is complete and valid. Its data is not requested if the store already has it.
func TestTake(t *testing.T) {
	ctx := t.Context()
	data, err := os.ReadFile("../graphfile/testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(data)
	graph := hex.EncodeToString(sum[:])
	d := newDesk(t)
	pieces := 0
	from := func(data []byte) func() ([]byte, error) {
		return func() ([]byte, error) {
			if len(data) == 0 {
				return nil, io.EOF
			}
			n := min(100, len(data))
			piece := data[:n]
			data = data[n:]
			pieces++
			return piece, nil
		}
	}
	size := int64(len(data))
	for what, err := range map[string]error{
		"cut off":   d.Take(ctx, graph, "a.graph", size, from(data[:len(data)/2])),
		"too long":  d.Take(ctx, graph, "a.graph", size-1, from(data)),
		"no size":   d.Take(ctx, graph, "a.graph", 0, from(data)),
		"no name":   d.Take(ctx, "../x", "a.graph", size, from(data)),
		"too large": d.Take(ctx, graph, "a.graph", 1<<40, from(data)),
	} {
		if !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for again := range 2 {
		pieces = 0
		if err := d.Take(ctx, graph, "a.graph", size, from(data)); err != nil || (pieces == 0) != (again == 1) {
			t.Errorf("in %d pieces: %v", pieces, err)
		}
	}
	if got, err := snapshot.ReadGraphFile(ctx, d.cfg.Bucket, graph); err != nil || string(got) != string(data) {
		t.Errorf("the store has %d bytes: %v", len(got), err)
	}
}
