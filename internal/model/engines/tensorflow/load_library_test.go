//go:build tensorflow

package tensorflow_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

// asksForLibrary is an environment variable that makes the test binary print the driver's error and exit. A child
// process is needed, because a process loads the library only once.
const asksForLibrary = "TIDEMILL_TEST_LIBRARY"

func TestMain(m *testing.M) {
	if os.Getenv(asksForLibrary) != "" {
		fmt.Print(tensorflow.Driver().Err)
		return
	}
	os.Exit(m.Run())
}

// A library that is missing, invalid, incomplete or of the wrong version gives an error with a remedy, and does not
// crash the process.
func TestOtherLibraries(t *testing.T) {
	dir := t.TempDir()
	build := func(name, source string) {
		t.Helper()
		c := filepath.Join(t.TempDir(), "lib.c")
		if err := os.WriteFile(c, []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cc", "-shared", "-fPIC", "-o", filepath.Join(dir, name), c).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	says := func(want ...string) string {
		t.Helper()
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), asksForLibrary+"=1", tensorflow.Environment+"="+dir)
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("the process ended: %v", err)
		}
		for _, w := range append(want, tensorflow.Environment, "make tensorflow") {
			if !strings.Contains(string(out), w) {
				t.Errorf("it says %q, without %q", out, w)
			}
		}
		return string(out)
	}
	says("does not load", "libtensorflow_framework.so.2")
	build("libtensorflow_framework.so.2", "int nothing;")
	says("does not load", "libtensorflow_cc.so.2")
	if err := os.WriteFile(filepath.Join(dir, "libtensorflow_cc.so.2"), []byte("no library"), 0o755); err != nil {
		t.Fatal(err)
	}
	says("does not load")

	build("libtensorflow_cc.so.2", "int nothing;")
	missing := says("lacks", "TF_NewSession", "TF_Version")
	_, missing, _ = strings.Cut(missing, "lacks ")
	missing, _, _ = strings.Cut(missing, " (")
	var all strings.Builder
	for name := range strings.SplitSeq(missing, ", ") {
		if name != "TF_Version" {
			fmt.Fprintf(&all, "void %s(void) {}\n", name)
		}
	}
	for _, version := range []string{"1.15.5", "2.3.4", "3.0.0"} {
		build("libtensorflow_cc.so.2", all.String()+`const char *TF_Version(void) { return "`+version+"\"; }\n")
		says("version "+version, "needs 2.4")
	}
}

// A node that is configured for a GPU but has none reports an error at startup, instead of silently using the CPU.
func TestNoGPU(t *testing.T) {
	if _, err := os.Stat("/dev/nvidiactl"); err == nil {
		t.Skip("there is a GPU, and nobody has tried what follows on one")
	}
	for device, want := range map[string]string{"cuda": "finds no GPU for --device cuda", "tpu": `device "tpu" (use cpu or cuda)`, "cpu": "<nil>"} {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), asksForLibrary+"=1", tensorflow.DeviceEnvironment+"="+device)
		if out, err := cmd.Output(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("device %s: %q, error %v", device, out, err)
		}
	}
}
