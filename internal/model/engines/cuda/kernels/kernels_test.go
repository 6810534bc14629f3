package kernels

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
)

// NVIDIA's assembler accepts the module of each generation of GPUs without a warning, and no kernel spills registers.
func TestAssemblerAcceptsThePTX(t *testing.T) {
	toolkit := os.Getenv("TIDEMILL_TEST_CUDA")
	if toolkit == "" {
		t.Skip("TIDEMILL_TEST_CUDA names no CUDA toolkit; bash .ci/run cuda installs one")
	}
	for _, capability := range []int{Oldest, TensorCores, 90} {
		arch := "sm_" + strconv.Itoa(capability)
		t.Run(arch, func(t *testing.T) {
			t.Parallel()
			ptx, err := PTXFor(capability)
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(t.TempDir(), "kernels.ptx")
			if err := os.WriteFile(file, ptx, 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := exec.Command(filepath.Join(toolkit, "bin", "ptxas"), "-arch="+arch, "-v", file, "-o", file+".cubin").CombinedOutput()
			if err != nil || regexp.MustCompile(`warning|[1-9]\d* bytes spill`).Match(out) {
				t.Errorf("ptxas: %v\n%s", err, out)
			}
		})
	}
}
