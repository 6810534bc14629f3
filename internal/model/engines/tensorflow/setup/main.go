// Command setup prepares a build of the TensorFlow engine. It finds libtensorflow or downloads the wheel that contains
// it, builds the shim between the library and the Go binding, and checks that they are compatible. It then writes the
// settings for the go command to a file, and prints the file's name:
//
//	set -a; . "$(go run ./internal/model/engines/tensorflow/setup)"; go build -tags tensorflow ./cmd/tidemill
//
// LIBTENSORFLOW names a directory with the libraries, from a GPU wheel or a custom build. If it is not set, pip
// downloads the tensorflow-cpu wheel, and the libraries go to the user's cache directory. TIDEMILL_CACHE overrides that
// directory. The command needs cc and ar, and Python with pip for the download.
//
// With -no-library it builds only the shim. The program then looks for the library in the Python environment in which it is
// installed.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

func main() {
	noLibrary := flag.Bool("no-library", false, "build only the shim, for a program that is installed in a Python environment")
	flag.Parse()
	if err := run(*noLibrary); err != nil {
		fmt.Fprintln(os.Stderr, "tensorflow:", err)
		os.Exit(1)
	}
}

// binding is the module whose headers the engine is compiled with.
const binding = "github.com/tensorflow/tensorflow"

// oldest is the first minor version of TensorFlow 2 with a compatible C API and tensor layout.
const oldest = 4

type installer struct {
	cache string
}

func run(noLibrary bool) error {
	s := &installer{cache: os.Getenv("TIDEMILL_CACHE")}
	if s.cache == "" {
		dir, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("%w: set TIDEMILL_CACHE to a directory", err)
		}
		s.cache = filepath.Join(dir, "tidemill", "tensorflow")
	}
	dir, version, err := s.prepareShim(noLibrary)
	if err != nil {
		return err
	}
	headers, err := s.commandOutput("go", "mod", "download", "-json", binding)
	if err != nil {
		return err
	}
	include, err := jsonStringField(headers, "Dir")
	if err != nil {
		return err
	}
	env := filepath.Join(dir, "env")
	// Use CPATH and LIBRARY_PATH instead of CGO_CFLAGS and CGO_LDFLAGS. Changing the latter makes the go command
	// rebuild the standard library, and with it nearly everything else.
	text := fmt.Sprintf("# TensorFlow %s\nCGO_ENABLED=1\nCPATH='%s'\nLIBRARY_PATH='%s'\n", version, prependPath(include, "CPATH"), prependPath(dir, "LIBRARY_PATH"))
	if err := os.WriteFile(env, []byte(text), 0o644); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "tensorflow: version %s\n", version)
	fmt.Println(env)
	return nil
}

// prepareShim builds the shim, and returns its directory and the version of its library.
func (s *installer) prepareShim(noLibrary bool) (dir, version string, err error) {
	if noLibrary {
		dir = filepath.Join(s.cache, "shim-python")
		return dir, "of the Python environment", s.compileShim(dir, "")
	}
	lib, err := s.libraryDir()
	if err != nil {
		return "", "", err
	}
	began := time.Now()
	dir = filepath.Join(s.cache, "shim")
	if os.Getenv("LIBTENSORFLOW") != "" {
		dir = filepath.Join(s.cache, "shim-own")
	}
	if version, err = s.buildShim(dir, lib); err != nil {
		return "", "", err
	}
	s.logDuration("build and check the shim", began)
	return dir, version, checkLibraryVersion(version)
}

// prependPath returns the path list in an environment variable with dir added at the front.
func prependPath(dir, variable string) string {
	if was := os.Getenv(variable); was != "" {
		return dir + string(os.PathListSeparator) + was
	}
	return dir
}

// checkLibraryVersion returns an error if the engine does not support this version of the library.
func checkLibraryVersion(version string) error {
	parts := strings.SplitN(version, ".", 3)
	if len(parts) >= 2 && parts[0] == "2" {
		if minor, err := strconv.Atoi(parts[1]); err == nil && minor >= oldest {
			return nil
		}
	}
	return fmt.Errorf("the library is TensorFlow %s, but the engine needs 2.%d or a later 2.x: unset LIBTENSORFLOW, or point it to a supported version", version, oldest)
}

// jsonStringField returns a string field of a JSON object that the go command printed with one field per line.
func jsonStringField(text, name string) (string, error) {
	for line := range strings.Lines(text) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), strconv.Quote(name)+": "); ok {
			return strconv.Unquote(strings.TrimSuffix(v, ","))
		}
	}
	return "", fmt.Errorf("the output of go mod download has no field %s", name)
}

// commandOutput runs a program and returns its standard output. If the program fails, the error contains its standard error.
func (s *installer) commandOutput(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	var out, problems bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problems
	if err := cmd.Run(); err != nil {
		if text := strings.TrimSpace(problems.String()); text != "" {
			err = errors.New(text)
		}
		return "", fmt.Errorf("%s: %w", filepath.Base(name), err)
	}
	return out.String(), nil
}

func (s *installer) logDuration(what string, began time.Time) {
	fmt.Fprintf(os.Stderr, "tensorflow: %s: %.1f s\n", what, time.Since(began).Seconds())
}
