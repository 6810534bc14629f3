package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
)

func TestExpand(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"b.csv", "a.csv", "sub/c.jsonl.gz", "_SUCCESS", ".hidden.csv", "_tmp/x.csv", "README", "~$b.xlsx"} {
		at := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(at), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(at, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for given, want := range map[string]string{dir: "a.csv b.csv sub/c.jsonl.gz", filepath.Join(dir, "*.csv"): "a.csv b.csv", filepath.Join(dir, "README"): "README", filepath.Join(dir, "none.csv"): "none.csv"} {
		all, err := input.ExpandPaths([]string{given})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, name := range all {
			rel, err := filepath.Rel(dir, name)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, filepath.ToSlash(rel))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s stands for %v, want %s", given, got, want)
		}
	}
	for _, none := range []string{filepath.Join(dir, "*.parquet"), filepath.Join(dir, "_tmp", "[")} {
		if _, err := input.ExpandPaths([]string{none}); err == nil {
			t.Errorf("%s stands for files", none)
		}
	}
}

func FuzzReadSchema(f *testing.F) {
	f.Add("a: int64\nb: text # c\n")
	f.Add("a")
	f.Add(":\n: int64")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, s string) {
		name := filepath.Join(dir, "schema")
		if err := os.WriteFile(name, []byte(s), 0o600); err != nil {
			t.Fatal(err)
		}
		types, err := input.ReadSchema(name)
		if (err == nil) != (len(types) > 0) {
			t.Fatalf("%d types, error %v", len(types), err)
		}
		if err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatalf("%v is not ErrInvalid", err)
		}
	})
}
