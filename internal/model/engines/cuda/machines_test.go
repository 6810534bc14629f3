//go:build !noasm

package cuda_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/cudatest"
)

// machine makes the stand-in driver report GPUs with the given compute capabilities, and returns the path of its
// library. On a real GPU it skips the test.
func machine(t *testing.T, gpus string, faults ...string) string {
	t.Helper()
	library := cudatest.Use(t, append(faults, "none:1:0")...)
	t.Setenv("STANDIN_GPUS", gpus)
	return library
}

// Batches are spread evenly over the GPUs that their job may use, and have the same gradients on each.
func TestBatchesAreSpread(t *testing.T) {
	for name, c := range map[string]struct {
		gpus, device string
		pinned       bool // true if the job is pinned to the first GPU's profile
		faults       []string
		want         []int // expected number of batches on each GPU
	}{
		"four":             {"90,90,90,90", "cuda", true, nil, []int{1, 1, 1, 1}},
		"two kinds":        {"90,75", "cuda", false, nil, []int{2, 2}},
		"pinned to a kind": {"90,75,90", "cuda", true, nil, []int{2, 0, 2}},
		"one is too old":   {"70,80,80", "cuda", false, nil, []int{0, 2, 2}},
		"one is named":     {"90,90", "cuda:1", false, nil, []int{0, 4}},
		"one is reserved":  {"90,90", "cuda", false, []string{"cuDevicePrimaryCtxRetain:2:46"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			machine(t, c.gpus, c.faults...)
			s, shape := spec(tidemill.FM, "")
			s.Device = c.device
			var o engine.Options
			if c.pinned {
				o.Profile = cuda.Driver().Profiles[0]
			}
			m, err := cuda.Compile(s, shape, o)
			if err != nil {
				t.Fatal(err)
			}
			b := made(m, shape, 1, 9)
			got := make([]int, len(cuda.Driver().Devices))
			var first []float32
			st := m.NewStepper()
			for range 4 {
				r := st.Step(b.in, b.look, b.p)
				if st.Err() != nil {
					t.Fatal(st.Err())
				}
				if first == nil {
					first = slices.Clone(r.RowGrads[0])
				}
				if !slices.Equal(r.RowGrads[0], first) {
					t.Errorf("GPU %d computes other gradients", cuda.GPUOf(st))
				}
				got[cuda.GPUOf(st)]++
			}
			if c.want != nil && !slices.Equal(got, c.want) {
				t.Errorf("batches by GPU: %v, want %v", got, c.want)
			}
		})
	}
}

// A GPU of compute capability 7.5 has no kernels for tensor cores, and computes every precision in float32.
func TestT4(t *testing.T) {
	machine(t, "75")
	if d := cuda.Driver(); d.Err != nil || !strings.Contains(d.Profiles[0], "/sm_75/") {
		t.Fatalf("profiles %q, error %v", d.Profiles, d.Err)
	}
	for _, precision := range []string{tidemill.Float32, tidemill.TF32, tidemill.BFloat16} {
		s, shape := spec(tidemill.DCN, precision)
		m, err := compile(s, shape)
		if err != nil {
			t.Fatal(err)
		}
		agrees(t, precision, m, reference(t, m, *s, shape), made(m, shape, 3, 20), 2e-5)
	}
}

// The probe runs a kernel on every GPU, and reports each failing GPU with a remedy.
func TestProbe(t *testing.T) {
	t.Run("works", func(t *testing.T) {
		cudatest.Use(t)
		if faults := cuda.Driver().Probe(); len(faults) > 0 {
			t.Error(faults)
		}
	})
	for name, c := range map[string]struct{ gpus, fault, want string }{
		"no GPU":       {"", "", ""},
		"no compiler":  {"90", "cuModuleLoadData:1:221", "cuda:0 Stand-in, 24.0 GB cannot train: the kernels do not load.*libnvidia-ptxjitcompiler"},
		"second busy":  {"90,75", "cuDevicePrimaryCtxRetain:2:46", "cuda:1 .*reserved by another process.*nvidia-smi -c 0"},
		"launch fails": {"90", "cuLaunchKernel:1:719", "a test kernel fails.*CUDA_ERROR_LAUNCH_FAILED.*Xid"},
		"wrong result": {"90", "cuLaunchKernel:1:skip", "computed 0 instead of 7"},
		"too old":      {"70", "", "compute capability 7.0, and 7.5 is needed"},
		"not ready":    {"90", "cuInit:1:802", "not ready.*nvidia-fabricmanager"},
	} {
		t.Run(name, func(t *testing.T) {
			machine(t, c.gpus, strings.Fields(c.fault)...)
			t.Setenv("STANDIN_MEMORY", "24000000000")
			faults := cuda.Driver().Probe()
			if len(faults) != min(1, len(c.want)) || c.want != "" && !regexp.MustCompile(c.want).MatchString(faults[0].Error()) {
				t.Errorf("faults %q, want %q", faults, c.want)
			}
		})
	}
}

// The container image's LD_LIBRARY_PATH finds the driver where GKE mounts it, and where the container toolkit mounts it
// on Red Hat hosts. On Debian hosts the toolkit uses a directory that the loader always searches.
func TestImageFindsTheDriver(t *testing.T) {
	for _, mount := range []string{"/usr/local/nvidia/lib64", "/usr/lib64"} {
		t.Run(mount, func(t *testing.T) {
			library := machine(t, "75")
			dockerfile, err := os.ReadFile("../../../../deploy/Dockerfile")
			if err != nil {
				t.Fatal(err)
			}
			path := regexp.MustCompile(`(?m)^ENV .*LD_LIBRARY_PATH=(\S+)`).FindSubmatch(dockerfile)
			if path == nil {
				t.Fatal("the image sets no LD_LIBRARY_PATH")
			}
			root := t.TempDir()
			if err := os.MkdirAll(root+mount, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink(library, filepath.Join(root, mount, "libcuda.so.1")); err != nil {
				t.Fatal(err)
			}
			t.Setenv("LD_LIBRARY_PATH", root+strings.ReplaceAll(string(path[1]), ":", ":"+root))
			t.Setenv(cuda.LibraryEnvironment, "libcuda.so.1") // naming the library makes the driver package skip its search for /dev/nvidia*
			if d := cuda.Driver(); d.Err != nil || !strings.Contains(d.Devices[0], "Stand-in") {
				t.Errorf("devices %q, error %v", d.Devices, d.Err)
			}
		})
	}
}
