package peerenv

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/peers"
)

// Env is a Python environment with the peers' packages and their unpacked scripts.
type Env struct {
	Python  string // path of the environment's interpreter
	Scripts string // directory that holds the scripts
	// Missing holds the error for each lock file whose packages could not be installed.
	Missing map[string]error
}

// pythons are the versions of Python that the lock files have wheels for.
var pythons = []string{"3.11", "3.12", "3.13"}

// SetUp creates the Python environment in venv, unless it exists, and unpacks the peers' scripts into the directory
// scripts. If python is empty, it uses the first supported version among python3 and python3.N. It installs the
// packages of the lock files with pip, using the local pip configuration. Lock files that fail to install are recorded
// in the result's field Missing.
func SetUp(ctx context.Context, venv, python, scripts string, locks []string, logf func(string)) (*Env, error) {
	if err := os.MkdirAll(scripts, 0o755); err != nil {
		return nil, fmt.Errorf("the peers' scripts cannot be written: %w", err)
	}
	if err := peers.Unpack(scripts); err != nil {
		return nil, err
	}
	e := &Env{Python: filepath.Join(venv, "bin", "python"), Scripts: scripts, Missing: map[string]error{}}
	if _, err := os.Stat(e.Python); err != nil {
		if err := makeVenv(ctx, venv, python, logf); err != nil {
			return nil, err
		}
	}
	for _, lock := range locks {
		if err := e.install(ctx, venv, lock, logf); err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			e.Missing[lock] = err
			logf(err.Error())
		}
	}
	return e, nil
}

// makeVenv creates a Python virtual environment in venv.
func makeVenv(ctx context.Context, venv, python string, logf func(string)) error {
	candidates := []string{python}
	if python == "" {
		candidates = []string{"python3"}
		for _, v := range pythons {
			candidates = append(candidates, "python"+v)
		}
	}
	var found []string
	for _, c := range candidates {
		out, err := exec.CommandContext(ctx, c, "-c", "import sys; print('%d.%d' % sys.version_info[:2])").Output()
		if err != nil {
			continue
		}
		v := strings.TrimSpace(string(out))
		found = append(found, v)
		for _, fits := range pythons {
			if v == fits {
				logf(fmt.Sprintf("creating a Python %s environment for the peers", v))
				return runCommand(ctx, "cannot create the Python environment", "install Python's venv module (python3-venv on some systems)", c, "-m", "venv", venv)
			}
		}
	}
	need := "install Python " + strings.Join(pythons, ", ") + ", or name one with --python"
	if len(found) == 0 {
		return tidemill.Invalid("no Python was found", need)
	}
	return tidemill.Invalid("found Python %s, but the peers' packages are pinned for other versions", need, strings.Join(found, ", "))
}

// install installs the packages of a lock file, unless they are already installed.
func (e *Env) install(ctx context.Context, venv, lock string, logf func(string)) error {
	data, err := peers.Lock(lock + ".lock")
	if err != nil {
		return err
	}
	sum := sha256.Sum256(data)
	done := filepath.Join(venv, "tidemill-"+lock+"-"+hex.EncodeToString(sum[:6]))
	if _, err := os.Stat(done); err == nil {
		return nil
	}
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return tidemill.Invalid("the packages of %s are pinned for Linux on x86-64, and this is %s on %s", "run lock.py of bench/peers on this system", lock, runtime.GOOS, runtime.GOARCH)
	}
	size := ""
	if lock == "torch" {
		size = "; with its CUDA packages this downloads about 2.5 GB and needs 5 GB on disk"
	}
	logf("installs " + lock + " with pip" + size)
	err = runCommand(ctx, "pip could not install "+lock, "check that pip can reach its index and that the disk has free space, then run this again; pip's own configuration selects the index",
		e.Python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-cache-dir", "--no-compile", "--only-binary=:all:", "--require-hashes", "-r", filepath.Join(e.Scripts, lock+".lock"))
	if err != nil {
		return err
	}
	return os.WriteFile(done, nil, 0o644)
}

// runCommand runs a program and waits for it. If the program fails, the error includes the last line of its output.
func runCommand(ctx context.Context, what, remedy, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	last := LastLine(string(out))
	if last == "" {
		last = err.Error()
	}
	return tidemill.Invalid("%s: %s", remedy, what, last)
}

// LastLine returns the last non-empty line of text.
func LastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.TrimSpace(lines[len(lines)-1])
}
