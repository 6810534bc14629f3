package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model/upload"
)

// endless is an input without an end that counts the bytes read from it.
type endless struct{ read int }

func (e *endless) Read(p []byte) (int, error) {
	e.read += len(p)
	return len(p), nil
}

func TestOversizedInputsAreRefusedUnread(t *testing.T) {
	dir := t.TempDir()
	huge := filepath.Join(dir, "huge.yaml")
	if err := os.WriteFile(huge, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(huge, 64<<30); err != nil { // the file is sparse, and uses no disk space
		t.Skip(err)
	}
	for _, args := range [][]string{
		{"submit", huge},
		{"submit", "-"},
		{"features", "-", "rows.csv", "--output", "out.csv"},
		{"import", "m", huge},
		{"produce", "--check", "rows.csv", "--schema", huge},
	} {
		var stdin endless
		var out bytes.Buffer
		code := run(t.Context(), append(args, "--data-dir", dir), &stdin, &out, &out)
		if code != 2 || !strings.Contains(out.String(), " MiB") || stdin.read > upload.MaxJobBytes+1 {
			t.Errorf("%v: exit code %d after %d bytes of input: %s", args, code, stdin.read, &out)
		}
	}
}
