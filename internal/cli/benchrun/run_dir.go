package benchrun

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Dir creates the directory of a run. If dir is empty, it creates a temporary directory, whose name includes the second
// argument.
func Dir(dir, what string) (string, error) {
	if dir == "" {
		tmp, err := os.MkdirTemp("", "tidemill-"+what+"-")
		if err != nil {
			return "", fmt.Errorf("cannot create a temporary directory; free space or set TMPDIR: %w", errtext.WithoutPath(err))
		}
		return tmp, nil
	}
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
		return "", tidemill.Invalid("the directory %q is not empty", "give a new one with --dir", filepath.Base(dir))
	}
	return dir, os.MkdirAll(dir, 0o755)
}

// Executable returns the path of this program, which benchmarks start as subprocesses.
func Executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot find this program's executable: %w", errtext.WithoutPath(err))
	}
	return path, nil
}

// PeersVenvDir returns the directory given by --venv, or its default.
func PeersVenvDir(given string) (string, error) {
	if given != "" {
		return given, nil
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", tidemill.Invalid("this user has no cache directory", "give --venv DIR")
	}
	return filepath.Join(cache, "tidemill", "peers"), nil
}

// removeRunDir deletes the directory of a run.
func removeRunDir(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("cannot remove the directory of the run: %w", errtext.WithoutPath(err))
	}
	return nil
}
