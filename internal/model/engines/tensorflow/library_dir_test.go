//go:build tensorflow

package tensorflow

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLibraryOfAPythonEnvironment(t *testing.T) {
	for _, packages := range []string{"lib/python3.11/site-packages", "lib64/python3.12/site-packages", "lib/python3/dist-packages", "."} {
		prefix := filepath.Join(t.TempDir(), "env [1]")
		program, want := filepath.Join(prefix, "bin", "tidemill"), filepath.Join(prefix, packages, "tensorflow")
		if got := defaultLibraryDir("", program); got != "" {
			t.Errorf("without TensorFlow the directory is %q", got)
		}
		if err := os.MkdirAll(want, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(want, "libtensorflow_cc.so.2"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		for _, built := range []string{"", filepath.Join(prefix, "gone")} {
			if got := defaultLibraryDir(built, program); got != want {
				t.Errorf("built with %q: the directory is %q, want %q", built, got, want)
			}
		}
		if got := defaultLibraryDir(prefix, program); got != prefix {
			t.Errorf("the directory is %q, although the one of the build exists", got)
		}
	}
}
