package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyCommitReplaces(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "secret")
	if err := os.WriteFile(name, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	check := func(want string, entries int) []os.DirEntry {
		t.Helper()
		got, readErr := os.ReadFile(name)
		all, err := os.ReadDir(dir)
		if err = errors.Join(readErr, err); err != nil || string(got) != want || len(all) != entries {
			t.Fatalf("the file has %q and the directory %v, want %q and %d entries: %v", got, all, want, entries, err)
		}
		return all
	}
	f, err := Create(name, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte("half")); err != nil {
		t.Fatal(err)
	}
	if all := check("old", 2); !IsTemporary(all[0].Name(), "secret") || IsTemporary(all[1].Name(), "secret") {
		t.Errorf("only the first of %v is temporary", all)
	}
	f.Discard()
	check("old", 1)
	if err := WriteFile(name, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if info, err := check("new", 1)[0].Info(); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has kept its wider mode: %v, %v", info, err)
	}
}
