//go:build tensorflow

package tensorflow

import (
	"fmt"
	"strings"
	"sync"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"
	"github.com/tensorflow/tensorflow/tensorflow/go/op"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/numerics"
)

// # TensorFlow on a GPU
//
// By default, TensorFlow silently uses a GPU if it finds one. Tidemill hides GPUs from it unless the node is started with --device cuda.
// Even then, only gradients are computed there. The numeric profile names the GPU's model and the driver, and ends in /cuda.
//
//   - TensorFlow aborts the process if it finds a GPU and lacks the CUDA runtime, and does not name other missing libraries. So the engine
//     looks for the driver and the libraries first. It knows the libraries of TensorFlow 2.18 to 2.22.
//   - A session's first run fails if a matrix product or convolution was placed on the CPU.
//   - Deterministic ops and TF32 are settings of the whole process, so they apply at every staleness.
//   - With deterministic ops, TensorFlow refuses its two softmax losses and the gradient of a frozen fused normalization on a GPU. The
//     engine places these ops on the CPU.
//
// Rejected:
//   - Selecting TensorFlow's device in the spec. The same job can train on either, and the GPU belongs to the node.
//   - Predicting on the GPU. Each scoring process would hold a context there, and replicas would need a wider tolerance for the trainer's
//     probe rows.
//   - Scheduling over several GPUs. A node for each does the same.
//
// Limits. This has never run on a GPU. The tests replace NVIDIA's driver and libraries with a stand-in whose kernels compute nothing. They
// show placement and calls, but neither numbers nor speed.

// installGPUPackages is the remedy for a missing library or compiler.
const installGPUPackages = "in this program's Python environment, run `pip install 'tensorflow[and-cuda]'`, which the extra keras-cuda includes"

// openGPU prepares TensorFlow to compute on the first GPU, and returns the end of that GPU's numeric profile. TensorFlow aborts
// the process if it lacks a library, so openGPU looks for these first.
var openGPU = sync.OnceValues(func() (profileEnd string, err error) {
	lib, err := load()
	if err != nil {
		return "", err
	}
	driver, err := queryDriver()
	switch {
	case err != nil:
		return "", tidemill.Invalid("NVIDIA's driver does not work: %v", "check it with nvidia-smi, or omit --device", err)
	case len(driver.gpus) == 0:
		return "", tidemill.Invalid("TensorFlow finds no GPU for --device cuda: NVIDIA's driver or the device is missing",
			"omit --device, or install the driver; a container also needs docker run --gpus, or a limit for nvidia.com/gpu")
	case !hasGPUKernels():
		return "", tidemill.Invalid("this TensorFlow %s supports only CPUs",
			"run `pip uninstall tensorflow-cpu` and `pip install 'tensorflow[and-cuda]'`, and name that package's folder in "+Environment, lib.version)
	}
	if err := checkCUDAInstallation(lib, driver); err != nil {
		return "", err
	}
	if err := makeGPUResultsExact(); err != nil {
		return "", tidemill.Invalid("TensorFlow %s cannot be made deterministic on a GPU: %v", installGPUPackages, lib.version, err)
	}
	square := func(s *op.Scope, x tf.Output) tf.Output { return op.MatMul(s, x, x) }
	if err := tryOnGPU(square); err != nil {
		return "", tidemill.Invalid("TensorFlow cannot compute on the GPU %s: %v", "check it with nvidia-smi, and update NVIDIA's driver", driver.gpus[0], err)
	}
	// NVIDIA's libraries choose their algorithms by the model of the GPU.
	name := strings.NewReplacer(" ", "-", "/", "-").Replace(driver.gpus[0])
	return fmt.Sprintf("/%s/%d%s", name, driver.version, numerics.EngineGPUSuffix), nil
})

// checkCUDAInstallation returns an error if the driver is too old for the library, or libraries of CUDA are missing. It
// accepts a version of TensorFlow whose needs it does not know.
func checkCUDAInstallation(lib library, driver nvidiaDriver) error {
	if minor := minorVersion(lib.version); minor < firstOnCUDA12 || minor > lastOnCUDA12 {
		return nil
	}
	if driver.version < cuda12Driver {
		return tidemill.Invalid("NVIDIA's driver supports CUDA %d, and TensorFlow %s needs CUDA 12", "install a driver of version 525 or later", driver.version/1000, lib.version)
	}
	if missing := missingCUDALibraries(lib.dir); len(missing) > 0 {
		return tidemill.Invalid("TensorFlow cannot use the GPU without %s", installGPUPackages, strings.Join(missing, ", "))
	}
	return nil
}

// tryOnGPU applies an operation to a small matrix on the GPU.
func tryOnGPU(apply func(*op.Scope, tf.Output) tf.Output) error {
	s := op.NewScope()
	x := op.Placeholder(s.SubScope("x"), tf.Float, op.PlaceholderShape(tf.MakeShape(2, 2)))
	y := apply(s.SubScope("y"), x)
	g, err := s.Finalize()
	if err != nil {
		return err
	}
	run := newSession(&sessionPool{target: target{device: CUDA, threads: 1}, graph: g}, []tf.Output{x})
	fill(run, 0, float32s, []float32{1, 2, 3, 4}, 2, 2)
	return run.run(&program{feeds: []int{0}, fetches: []tf.Output{y}}, [][]float32{make([]float32, 4)})
}

// CheckGPUs tries TensorFlow on this machine's first GPU, whatever DeviceEnvironment says. From then on, the process computes
// with deterministic ops.
func CheckGPUs() GPUReport {
	if _, err := load(); err != nil {
		return GPUReport{Err: err}
	}
	driver, _ := queryDriver() // openGPU returns the error
	r := GPUReport{Names: driver.gpus}
	if _, r.Err = openGPU(); r.Err == nil {
		r.Compiler = tryOnGPU(op.Sigmoid) // TensorFlow compiles this op at run time
	}
	return r
}
