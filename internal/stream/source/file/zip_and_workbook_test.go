package file

import (
	"archive/zip"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// archived returns a zip archive. The arguments alternate between file names and contents.
func archived(t *testing.T, files ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		w, err := z.Create(files[i])
		if err == nil {
			_, err = io.WriteString(w, files[i+1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestPackedFiles(t *testing.T) {
	const text = "a,b\n1,x\n2,y\n"
	e, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	rows := func(name string, data []byte, opts Options) (int, error) {
		rs, err := OpenRows(name, bytes.NewReader(data), opts)
		if err != nil {
			return 0, err
		}
		defer rs.Close()
		n := 0
		for {
			c, err := rs.Next(10)
			if err == io.EOF {
				return n, nil
			}
			if err != nil {
				return n, err
			}
			n += int(c.Rows.NumRows())
			c.Rows.Release()
		}
	}
	for name, data := range map[string][]byte{
		"t.csv.zst": e.EncodeAll([]byte(text), nil), "t.csv": e.EncodeAll([]byte(text), nil), "t.csv.zip": archived(t, "t.csv", text),
		"u.csv.zip": archived(t, "__MACOSX/._t.csv", "x", "folder/", "", "folder/t.csv", text, "folder/.DS_Store", "x"),
	} {
		if n, err := rows(name, data, Options{}); err != nil || n != 2 {
			t.Errorf("%s: %d rows, %v", name, n, err)
		}
	}
	for says, data := range map[string][]byte{
		"2 files": archived(t, "a.csv", text, "b.csv", text), "0 files": archived(t), "Excel workbook": archived(t, "xl/workbook.xml", ""), "LibreOffice": archived(t, "mimetype", ""),
		"more than 1000 bytes": archived(t, strings.Repeat("x", 2000), text),
	} {
		if _, err := rows("t.csv.zip", data, Options{MaxMemory: 1000}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
	name := filepath.Join(t.TempDir(), "events.zip")
	if err := os.WriteFile(name, archived(t, "events.jsonl", "{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if f, err := FormatFromExtension(name); f != JSONL || err != nil {
		t.Errorf("an archive of JSON lines is %q, %v", f, err)
	}
}
