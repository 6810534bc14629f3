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
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// newDesk returns a Desk with an in-memory store and no jobs.
func newDesk(t *testing.T) *Desk {
	b := memblob.OpenBucket(nil)
	t.Cleanup(func() { b.Close() })
	return New(Config{Bucket: b, Logger: slog.New(slog.DiscardHandler), Named: func(context.Context) (map[string]bool, error) { return map[string]bool{}, nil }})
}

// sending returns a Caller that passes parts to d, as a client would. If broken returns an error, that error replaces
// the response.
func sending(d *Desk, broken func(args map[string]string) error) Caller {
	return func(ctx context.Context, verb string, args map[string]string, answer any) error {
		if verb != Verb {
			return fmt.Errorf("verb %q", verb)
		}
		if err := broken(args); err != nil {
			return err
		}
		st, err := d.Part(ctx, args)
		if err == nil {
			*answer.(*Status) = st
		}
		return err
	}
}

func fine(map[string]string) error { return nil }

func TestUploadGraph(t *testing.T) {
	ctx := t.Context()
	data, err := os.ReadFile("../graphfile/testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	tr := newDesk(t)
	calls := 0
	count := func(map[string]string) error { calls++; return nil }
	graph, err := Send(ctx, sending(tr, count), data, "ratings.graph")
	if err != nil || calls != 2 {
		t.Fatalf("uploaded in %d calls: %v", calls, err)
	}
	if got, err := snapshot.ReadGraphFile(ctx, tr.cfg.Bucket, graph); err != nil || string(got) != string(data) {
		t.Fatalf("the store has %d bytes: %v", len(got), err)
	}
	calls = 0
	if again, err := Send(ctx, sending(tr, count), data, "ratings.graph"); err != nil || again != graph || calls != 1 {
		t.Fatalf("a second time in %d calls: %v", calls, err)
	}
	if len(tr.partial.open) != 0 {
		t.Errorf("%d uploads are kept", len(tr.partial.open))
	}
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
	if _, err := Send(ctx, sending(tr, fine), data, "ratings.graph"); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{false, true} {
		if has, err := snapshot.HasGraphFile(ctx, tr.cfg.Bucket, old[i]); has != want || err != nil {
			t.Errorf("graph %d is there: %t, error %v", i, has, err)
		}
	}
}

// A multi-part file that is not a graph is received in full and then rejected. The error names the file, and nothing is
// stored.
func TestUploadRefuses(t *testing.T) {
	ctx := t.Context()
	tr := newDesk(t)
	long := make([]byte, 2*PartBytes+5)
	_, err := Send(ctx, sending(tr, fine), long, "long.graph")
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "long.graph") {
		t.Errorf("error %v", err)
	}
	if len(tr.partial.open) != 0 {
		t.Errorf("%d uploads are kept", len(tr.partial.open))
	}
	graph := strings.Repeat("ab", 32)
	for what, args := range map[string]map[string]string{
		"name":         {"graph": "ratings"},
		"path":         {"graph": "../../" + graph[6:]},
		"no parts":     {"graph": graph, "part": "0", "data": ""},
		"part":         {"graph": graph, "part": "3", "parts": "3", "data": ""},
		"negative":     {"graph": graph, "part": "-1", "parts": "3", "data": ""},
		"many":         {"graph": graph, "part": "0", "parts": fmt.Sprint(maxParts + 1), "data": ""},
		"base64":       {"graph": graph, "part": "0", "parts": "1", "data": "*"},
		"short":        {"graph": graph, "part": "0", "parts": "2", "data": "AAAA"},
		"another hash": {"graph": graph, "part": "0", "parts": "1", "data": "AAAA"},
	} {
		if _, err := tr.Part(ctx, args); !errors.Is(err, tidemill.ErrInvalid) || strings.Contains(err.Error(), "%!") {
			t.Errorf("%s: error %v", what, err)
		}
	}
	if _, err := tr.Part(ctx, map[string]string{"graph": graph, "part": "1", "parts": "2", "data": "AAAA"}); !errors.Is(err, tidemill.ErrConflict) {
		t.Errorf("a second part first: %v", err)
	}
}

// A completed upload has exactly the file's parts in order, even if parts are lost or repeated or other clients restart
// the upload.
func TestUploadParts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var u partialUploads
		type file struct{ parts, next int }
		files := map[string]*file{}
		for range rapid.IntRange(1, 60).Draw(t, "calls") {
			name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "file")
			f := files[name]
			if f == nil {
				f = &file{parts: rapid.IntRange(1, 4).Draw(t, "parts")}
				files[name] = f
			}
			part := min(f.next, f.parts-1)
			if rapid.Bool().Draw(t, "odd") {
				part = rapid.IntRange(0, f.parts-1).Draw(t, "part")
			}
			next, whole, err := u.add(name, part, f.parts, []byte(fmt.Sprint(name, part, " ")))
			if len(u.open) > maxUploads {
				t.Fatalf("%d uploads are open", len(u.open))
			}
			f.next = next
			if err != nil {
				if !errors.Is(err, tidemill.ErrConflict) {
					t.Fatal(err)
				}
				f.next = 0
			}
			if whole == nil {
				continue
			}
			want := ""
			for k := range f.parts {
				want += fmt.Sprint(name, k, " ")
			}
			if string(whole) != want {
				t.Fatalf("file %q, want %q", whole, want)
			}
			f.next = 0
		}
	})
}

// If another trainer takes over during an upload, the client starts again from the first part.
func TestUploadMovesOn(t *testing.T) {
	first, second := newDesk(t), newDesk(t)
	calls := 0
	data := make([]byte, 3*PartBytes)
	_, err := Send(t.Context(), func(ctx context.Context, verb string, args map[string]string, answer any) error {
		calls++
		if calls <= 3 {
			return sending(first, fine)(ctx, verb, args, answer)
		}
		return sending(second, fine)(ctx, verb, args, answer)
	}, data, "long.graph")
	// 3 calls to the first trainer (status, two parts), 1 rejected part, then all 3 parts again
	if !errors.Is(err, tidemill.ErrInvalid) || calls != 3+1+3 {
		t.Errorf("%d calls, then %v", calls, err)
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
