package cudatest

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/internal/model/engines/cuda/kernels"
)

//go:embed standin
var source embed.FS

// standInPaths holds the paths of the stand-in GPU driver's library and, if that library needs it, of the AddressSanitizer
// runtime.
type standInPaths struct{ library, sanitizer string }

// build compiles the stand-in driver. The error wraps errors.ErrUnsupported if this machine cannot build it.
var build = sync.OnceValues(func() (standInPaths, error) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return standInPaths{}, fmt.Errorf("%w: the stand-in for a GPU's driver runs only on linux/amd64", errors.ErrUnsupported)
	}
	if _, err := exec.LookPath("g++"); err != nil {
		return standInPaths{}, fmt.Errorf("%w: the stand-in for a GPU's driver needs g++", errors.ErrUnsupported)
	}
	read := kernels.PTX
	switch file := os.Getenv(PTXEnvironment); file {
	case "":
		return buildStandInFromSource()
	case "1":
	default:
		read = func() ([]byte, error) { return os.ReadFile(file) }
	}
	ptx, err := read()
	if err != nil {
		return standInPaths{}, err
	}
	return buildStandInFromPTX(ptx)
})

// buildStandInFromSource builds the stand-in GPU driver from the kernels' source, kernels.cu. It uses AddressSanitizer if the
// compiler has it.
func buildStandInFromSource() (b standInPaths, err error) {
	args := []string{"-O2", "-g1", "-shared"}
	// If the compiler lacks libasan.so, it prints the bare name instead of a path.
	if out, err := exec.Command("g++", "-print-file-name=libasan.so").Output(); err == nil && filepath.IsAbs(strings.TrimSpace(string(out))) {
		if b.sanitizer, err = filepath.EvalSymlinks(strings.TrimSpace(string(out))); err == nil {
			args = append(args, "-fsanitize=address", "--param", "asan-stack=0")
		}
	}
	b.library, err = compileCPPCached(".so", "", append(args, "-x", "c++", "kernels.cu", "standin.cpp", "-ldl")...)
	return b, err
}

// buildStandInFromPTX builds the stand-in from PTX translated to C++. Each kernel is a separate object file, so changing one kernel
// recompiles only that one.
func buildStandInFromPTX(ptx []byte) (standInPaths, error) {
	parts := kernels.Split(ptx)
	objects := make([]string, len(parts)+1)
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	g.Go(func() (err error) {
		objects[len(parts)], err = compileCPPCached(".o", "", "-O2", "-c", "standin.cpp")
		return err
	})
	next := 1
	for i, part := range parts {
		line := next
		next += bytes.Count(part, []byte("\n"))
		g.Go(func() error {
			text, err := translatePTXToCPP(string(part), line)
			if err == nil {
				objects[i], err = compileCPPCached(".o", text, "-O1", "-march=native", "-ffp-contract=off", "-c", "-x", "c++", "-")
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return standInPaths{}, err
	}
	library, err := compileCPPCached(".so", "", slices.Concat([]string{"-shared"}, objects, []string{"-ldl"})...)
	return standInPaths{library: library}, err
}

// compileCPPCached runs g++ in a folder with all sources, and returns its output file. Outputs are kept in the temporary folder under a hash of
// all inputs, so later runs reuse them.
func compileCPPCached(extension, stdin string, args ...string) (string, error) {
	args = slices.Concat([]string{"-std=c++17", "-fPIC", "-fno-strict-aliasing", "-w", "-include", "standin.h"}, args)
	dir, err := os.MkdirTemp("", "tidemill-standin-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	own, err := fs.Sub(source, "standin")
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	fmt.Fprintln(sum, args, stdin)
	for _, files := range []fs.FS{own, kernels.Source} {
		names, err := fs.Glob(files, "*")
		if err != nil {
			return "", err
		}
		for _, name := range names {
			text, err := fs.ReadFile(files, name)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(sum, "%s %d\n%s", name, len(text), text)
			if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
				return "", err
			}
		}
	}
	file := filepath.Join(os.TempDir(), fmt.Sprintf("tidemill-standin-%x%s", sum.Sum(nil)[:8], extension))
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	cmd := exec.Command("g++", append(args, "-o", "output")...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("the stand-in for a GPU's driver does not compile: %w\n%s", err, out)
	}
	// Tests of several packages may build the same file at the same time. The last one replaces it.
	return file, os.Rename(filepath.Join(dir, "output"), file)
}
