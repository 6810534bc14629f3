//go:build !noasm

package cuda_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/kernels"
)

// This mutation test swaps two operands of one PTX instruction, and checks that the engine's tests then fail. With
// TIDEMILL_TEST_LONG set, it mutates every kernel.
func TestSwappedOperandsAreCaught(t *testing.T) {
	if os.Getenv(cudatest.PTXEnvironment) != "1" {
		t.Skip("needs " + cudatest.PTXEnvironment + "=1, which bash .ci/run cuda sets")
	}
	const agree, large = "^TestAgreesWithNative$", "^TestLargeModelsAgreeWithNative$"
	mutants := []struct {
		kernel, opcode string // the mutant changes the kernel's first instruction with this opcode
		a, b           int    // operands to swap, counted from 0; each register of a vector counts separately
		tests          string // tests that must fail
	}{
		{"multiply_tf32", "mma.sync", 5, 6, agree},
		{"gather", "sub.f32", 1, 2, agree},
		{"normalise", "div.rn.f64", 1, 2, large},

		{"multiply_bfloat16", "cvt.rn.bf16x2.f32", 1, 2, agree},
		{"multiply_float32", "fma.rn.f32", 2, 3, agree},
		{"embed", "fma.rn.f32", 2, 3, "^TestConformance$"},
		{"total", "setp.ge.s64", 1, 2, agree},
		{"columns", "setp.ge.s64", 1, 2, agree},
		{"normalise_back", "div.rn.f64", 1, 2, large},
		{"interact", "fma.rn.f32", 2, 3, large},
		{"interact_back", "selp.f32", 1, 2, large},
		{"cross", "fma.rn.f32", 2, 3, agree},
		{"cross_back", "setp.ge.s64", 1, 2, agree},
		{"judge", "sub.f32", 1, 2, large},
		{"rows", "sub.f32", 1, 2, agree},
		{"whole_rows", "setp.le.s64", 1, 2, "^TestFrequentIDs"},
		{"numbers", "sub.f32", 1, 2, agree},
	}
	ptx, err := kernels.PTX()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants[:testrun.Size(3, len(mutants))] {
		t.Run(m.kernel, func(t *testing.T) {
			t.Parallel()
			parts := kernels.Split(ptx)
			k := slices.IndexFunc(parts, func(p []byte) bool { return bytes.Contains(p, []byte(".entry "+m.kernel+"(")) })
			at := regexp.MustCompile(`\t` + regexp.QuoteMeta(m.opcode) + `\S*\s+(.*);`).FindSubmatchIndex(parts[k])
			if at == nil {
				t.Fatalf("the kernel has no %s", m.opcode)
			}
			operand, text := regexp.MustCompile(`[^\s,{}]+`), parts[k][at[2]:at[3]]
			o := operand.FindAll(text, -1)
			o[m.a], o[m.b] = o[m.b], o[m.a]
			swapped := operand.ReplaceAllFunc(text, func([]byte) (next []byte) {
				next, o = o[0], o[1:]
				return next
			})
			parts[k] = slices.Concat(parts[k][:at[2]], swapped, parts[k][at[3]:])
			file := filepath.Join(t.TempDir(), "mutant.ptx")
			if err := os.WriteFile(file, slices.Concat(parts...), 0o600); err != nil {
				t.Fatal(err)
			}

			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.failfast", "-test.run", m.tests)
			cmd.Env = append(os.Environ(), cudatest.PTXEnvironment+"="+file)
			out, err := cmd.CombinedOutput()
			// A mutant that does not compile would prove nothing.
			if err == nil || !bytes.Contains(out, []byte("--- FAIL")) || bytes.Contains(out, []byte("does not compile")) {
				t.Fatalf("%s %s became %s, and the tests did not notice: %v\n%s", m.opcode, text, swapped, err, out)
			}
			t.Logf("%s %s became %s:\n%.300s", m.opcode, text, swapped, out)
		})
	}
}
