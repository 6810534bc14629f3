//go:build tensorflow

package tensorflow

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// defaultLibraryDir returns the directory built if it exists. Otherwise it returns the package tensorflow of the Python
// environment in which program is installed, if there is one. built is the directory that the program was built with, or "".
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
