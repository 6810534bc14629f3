package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestFindsTargets(t *testing.T) {
	var out bytes.Buffer
	if code := run(t.Context(), []string{"-list", "-skip", "Budget", "github.com/tidemill/tidemill"}, &out); code != 0 {
		t.Fatalf("exit %d:\n%s", code, &out)
	}
	if got := out.String(); !strings.Contains(got, "FuzzParseProtocols") || strings.Contains(got, "FuzzParseBadBudget") {
		t.Errorf("the targets of the module's root, without one, are\n%s", got)
	}
	out.Reset()
	if code := run(t.Context(), []string{"-list", "-run", "^FuzzNothing$", "github.com/tidemill/tidemill"}, &out); code != 1 {
		t.Errorf("no target at all: exit %d, not 1", code)
	}
	if code := run(t.Context(), []string{"-run", "("}, &out); code != 2 {
		t.Errorf("a broken expression: exit %d, not 2", code)
	}
}

func TestRead(t *testing.T) {
	const (
		gathering = "fuzz: elapsed: 0s, gathering baseline coverage: 5/12 completed\n"
		baseline  = gathering + "fuzz: elapsed: 1s, gathering baseline coverage: 12/12 completed, now fuzzing with 2 workers\n"
		fuzzed    = baseline + "fuzz: elapsed: 3s, execs: 1212 (400/sec), new interesting: 7 (total: 19)\n" +
			"fuzz: elapsed: 6s, execs: 2412 (400/sec), new interesting: 9 (total: 21)\n"
	)
	exit := errors.New("exit status 1")
	for _, c := range []struct {
		name, output       string
		err                error
		failed             bool
		tried, interesting int64
	}{
		{"clean", fuzzed + "PASS\n", nil, false, 2400, 9},
		{"without coverage", "fuzz: elapsed: 0s, testing seed corpus: 2/2 completed, now fuzzing with 1 workers\nfuzz: elapsed: 3s, execs: 32 (10/sec)\nPASS\n", nil, false, 30, 0},
		{"failed", fuzzed + "--- FAIL: FuzzX (0.01s)\n    Failing input written to testdata/fuzz/FuzzX/1\n", exit, true, 2400, 9},
		{"baseline incomplete", gathering + "PASS\n", nil, true, 0, 0},
		{"only the baseline", baseline + "fuzz: elapsed: 3s, execs: 12 (4/sec), new interesting: 0 (total: 12)\nPASS\n", nil, true, 0, 0},
		{"not there", "testing: warning: no fuzz tests to fuzz\nPASS\n", nil, true, 0, 0},
	} {
		r := parseResult(c.output, c.err)
		if r.failed != c.failed || r.tried != c.tried || r.interesting != c.interesting {
			t.Errorf("%s: failed is %v, %d tried, %d interesting", c.name, r.failed, r.tried, r.interesting)
		}
	}
}

// slowGo stands in for the go command. It takes over a second to build a test binary. That binary takes 0.2 s for its
// baseline, and then runs until it is interrupted.
const slowGo = `#!/bin/sh
sleep 1.5
while [ "$1" != -o ]; do shift; done
cat >"$2" <<'END'
#!/bin/sh
trap 'echo PASS; exit 0' INT
sleep 0.2
echo "fuzz: elapsed: 0s, gathering baseline coverage: 2/2 completed, now fuzzing with 1 workers
fuzz: elapsed: 0s, execs: 9 (1/sec), new interesting: 1 (total: 3)"
while :; do sleep 0.05; done
END
chmod +x "$2"
`

// The build takes longer than both limits together, and the baseline takes longer than the time for fuzzing.
func TestTimeBeginsAfterBuildAndBaseline(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("there is no shell to run")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(slowGo), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	r := &runner{fuzzTime: 10 * time.Millisecond, baselineTime: 1400 * time.Millisecond, binary: filepath.Join(dir, "fuzz.test")}
	if got := r.fuzz(t.Context(), target{"example", dir, "FuzzX"}); got.failed || got.tried != 7 {
		t.Errorf("failed is %v, %d tried:\n%s", got.failed, got.tried, got.output)
	}
}
