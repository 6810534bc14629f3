package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
)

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
