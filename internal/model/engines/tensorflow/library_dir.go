//go:build tensorflow

package tensorflow

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// defaultLibraryDir returns the directory from which the TensorFlow library is loaded by default. built is the directory that was
// configured at build time, or "". program is the path of the executable.
//
// If built exists, it is the result. Otherwise defaultLibraryDir looks for the package tensorflow in the Python environment in which
// program is installed, and returns the package's directory. If that search fails, it returns built.
func defaultLibraryDir(built, program string) string {
	if _, err := os.Stat(built); err == nil {
		return built
	}
	prefix := filepath.Dir(filepath.Dir(program)) // pip installs programs in PREFIX/bin
	for _, packages := range []string{"lib*/python3*/*-packages", "."} {
		found, _ := fs.Glob(os.DirFS(prefix), path.Join(packages, "tensorflow", "libtensorflow_cc.so.2"))
		if len(found) > 0 {
			return filepath.Join(prefix, path.Dir(found[0]))
		}
	}
	return built
}
