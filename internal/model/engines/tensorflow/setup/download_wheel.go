package main

import (
	"archive/zip"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"time"
)

// release is the TensorFlow version that setup downloads and that the tests use.
const release = "2.21.0"

// wheels maps each platform to pip's platform tag and the wheel's SHA-256 checksum.
var wheels = map[string]struct{ platform, sum string }{
	"linux/amd64": {"manylinux_2_27_x86_64", "2b847d217b02ee7731ed91431daf3250daa0196c3c94614d23be27232e6e5b6c"},
	"linux/arm64": {"manylinux_2_27_aarch64", ""}, // no checksum is pinned, so only pip verifies the file
}

// libraries lists the files that are extracted from the wheel.
var libraries = []string{"libtensorflow_cc.so.2", "libtensorflow_framework.so.2"}

// libraryDir returns the directory with TensorFlow's libraries: LIBTENSORFLOW if it is set, or else the cache. It
// fills an empty cache from the wheel of the pinned release.
func (s *installer) libraryDir() (string, error) {
	if dir := os.Getenv("LIBTENSORFLOW"); dir != "" {
		return filepath.Abs(dir)
	}
	dir := filepath.Join(s.cache, release, "lib")
	if hasAllLibraries(dir) {
		return dir, nil
	}
	w, ok := wheels[runtime.GOOS+"/"+runtime.GOARCH]
	if !ok {
		return "", fmt.Errorf("there is no TensorFlow wheel for %s/%s: set LIBTENSORFLOW to the directory of libtensorflow_cc.so.2", runtime.GOOS, runtime.GOARCH)
	}
	// Work in a temporary directory, so that an interrupted download is not mistaken for a complete one.
	if err := os.MkdirAll(s.cache, 0o755); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(s.cache, "fetch-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	file, err := s.downloadWheel(tmp, w.platform, w.sum)
	if err != nil {
		return "", err
	}
	began := time.Now()
	if err := extractLibraries(file, filepath.Join(tmp, "lib")); err != nil {
		return "", fmt.Errorf("unpack %s: %w", filepath.Base(file), err)
	}
	s.logDuration("unpack", began)
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(tmp, "lib"), dir); err != nil && !hasAllLibraries(dir) {
		return "", err
	}
	return dir, nil
}

func hasAllLibraries(dir string) bool {
	return !slices.ContainsFunc(libraries, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err != nil
	})
}

// downloadWheel downloads the wheel with pip, using pip's configuration, and verifies its checksum.
func (s *installer) downloadWheel(dir, platform, sum string) (string, error) {
	began := time.Now()
	python := cmp.Or(os.Getenv("TIDEMILL_PYTHON"), "python3")
	// The Python version is arbitrary, because only the libraries are needed, and they are the same in all wheels.
	if _, err := s.commandOutput(python, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--no-deps", "--only-binary=:all:",
		"--implementation", "cp", "--python-version", "311", "--abi", "cp311", "--platform", platform,
		"--dest", dir, "tensorflow-cpu=="+release); err != nil {
		return "", fmt.Errorf("fetch tensorflow-cpu %s: %w (install pip, or set LIBTENSORFLOW to the directory of libtensorflow_cc.so.2)", release, err)
	}
	found, err := filepath.Glob(filepath.Join(dir, "*.whl"))
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("pip left %d wheels instead of one", len(found))
	}
	s.logDuration("fetch", began)
	if sum == "" {
		return found[0], nil
	}
	f, err := os.Open(found[0])
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	if got := hex.EncodeToString(h.Sum(nil)); got != sum {
		return "", fmt.Errorf("%s has sha256 %s, not %s: it is not the file that the project was tested with", filepath.Base(found[0]), got, sum)
	}
	return found[0], nil
}

// extractLibraries extracts the libraries from a wheel into dir.
func extractLibraries(wheel, dir string) error {
	z, err := zip.OpenReader(wheel)
	if err != nil {
		return err
	}
	defer z.Close()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	missing := slices.Clone(libraries)
	for _, f := range z.File {
		name := path.Base(f.Name)
		if f.Name != "tensorflow/"+name || !slices.Contains(libraries, name) {
			continue
		}
		if err := extractZipEntry(f, filepath.Join(dir, name)); err != nil {
			return err
		}
		missing = slices.DeleteFunc(missing, func(m string) bool { return m == name })
	}
	if len(missing) > 0 {
		return fmt.Errorf("the wheel lacks %v", missing)
	}
	return nil
}

func extractZipEntry(f *zip.File, to string) (err error) {
	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	_, err = io.Copy(out, in)
	return err
}
