package cuda

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/kernels"
)

// LibraryEnvironment is the environment variable that overrides the path of NVIDIA's driver library.
const LibraryEnvironment = "TIDEMILL_LIBCUDA"

// kernel identifies a GPU kernel by its index in names.
type kernel int

const (
	gather kernel = iota
	embed
	multiplyFloat32
	multiplyTF32
	multiplyBFloat16
	total
	columns
	normalise
	normaliseBack
	interact
	interactBack
	cross
	crossBack
	judge
	rows
	wholeRows
	numbers

	count
)

var names = [count]string{
	"gather", "embed", "multiply_float32", "multiply_tf32", "multiply_bfloat16", "total", "columns", "normalise", "normalise_back",
	"interact", "interact_back", "cross", "cross_back", "judge", "rows", "whole_rows", "numbers",
}

// gpu is a device and the kernels loaded on it.
type gpu struct {
	driver    *driver.Driver
	number    int
	device    driver.Device
	functions [count]driver.Function // handles of the kernels; valid once the kernels are loaded
	loaded    bool                   // guarded by machine.mu
	// busy is the number of batches in progress on this GPU. taken is the value that machine.batches had when the GPU
	// got its last batch.
	busy, taken int64

	mu   sync.Mutex
	idle []*driver.Thread
}

// machine holds the process's connection to the GPU driver. The driver is opened on first use, and can be reopened
// after it was lost.
type machine struct {
	mu     sync.Mutex
	tried  bool
	driver *driver.Driver
	err    error // reason why the driver is unavailable
	gpus   map[int]*gpu
	// faulty lists the GPUs on which the driver was lost while they were being opened. A lost driver fails for all GPUs, so
	// these are left out as long as there are others.
	faulty []int

	choosing sync.Mutex // guards machine.batches, gpu.busy and gpu.taken
	batches  int64      // number of batches so far for which a stepper chose among several GPUs
}

var local machine

// openDriver returns the driver, or the reason why it is unavailable.
func (m *machine) openDriver() (*driver.Driver, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.openDriverLocked()
}

func (m *machine) openDriverLocked() (*driver.Driver, error) {
	if !m.tried {
		m.tried, m.gpus = true, map[int]*gpu{}
		if os.Getenv(engine.DeviceEnvironment) == tidemill.DeviceCPU {
			m.err = fmt.Errorf("%w: this process was started with --device cpu", driver.ErrMissing)
			return nil, m.err
		}
		m.driver, m.err = driver.Open(os.Getenv(LibraryEnvironment))
	}
	if m.err == nil {
		m.err = m.driver.FatalError()
	}
	return m.driver, m.err
}

// resetDriverIfFailed discards a missing or lost driver, so that the next call opens it again.
func (m *machine) resetDriverIfFailed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.driver != nil && m.driver.FatalError() == nil && m.err == nil {
		return
	}
	if m.driver != nil {
		m.driver.Close()
	}
	m.tried, m.driver, m.err, m.gpus = false, nil, nil, nil
}

// Restart closes the driver unconditionally, so that the next call opens it again. Steppers that use the old driver
// fail.
func Restart() {
	local.mu.Lock()
	defer local.mu.Unlock()
	if local.driver != nil {
		local.driver.Close()
	}
	local.tried, local.driver, local.err, local.gpus = false, nil, nil, nil
	local.faulty = nil
}

// openGPU returns the device with the given number, and loads the kernels on first use.
func (m *machine) openGPU(number int) (*gpu, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, err := m.openDriverLocked()
	if err != nil {
		return nil, err
	}
	g := m.gpus[number]
	if g == nil {
		if number >= len(d.Devices) {
			return nil, fmt.Errorf("%w: device %d does not exist (number of GPUs: %d)", driver.ErrMissing, number, len(d.Devices))
		}
		g = &gpu{driver: d, number: number, device: d.Devices[number]}
		m.gpus[number] = g
	}
	if !g.loaded {
		if err := g.load(); err != nil {
			if !errors.Is(err, driver.ErrLost) {
				return nil, err
			}
			if !slices.Contains(m.faulty, number) {
				m.faulty = append(m.faulty, number)
			}
			return nil, fmt.Errorf("%s:%d: %w", Name, number, err)
		}
	}
	return g, nil
}

// withoutFaultyGPUs returns the numbers of the GPUs that are not faulty. If all GPUs are faulty, every GPU is tried again.
func (m *machine) withoutFaultyGPUs(numbers []int) []int {
	m.mu.Lock()
	defer m.mu.Unlock()
	sound := slices.DeleteFunc(slices.Clone(numbers), func(n int) bool { return slices.Contains(m.faulty, n) })
	if len(sound) > 0 {
		return sound
	}
	m.faulty = slices.DeleteFunc(m.faulty, func(n int) bool { return slices.Contains(numbers, n) })
	return numbers
}

// checkGPUSupported returns an error if the kernels do not run on a device.
func checkGPUSupported(d driver.Device) error {
	if d.ComputeCapability() >= kernels.Oldest {
		return nil
	}
	return fmt.Errorf("%w: %s has compute capability %d.%d, and %d.%d is needed", driver.ErrOld, d.Name, d.Major, d.Minor, kernels.Oldest/10, kernels.Oldest%10)
}

// load compiles the kernels for the GPU. A GPU that cannot run the tensor-core kernels computes their products in
// float32.
func (g *gpu) load() error {
	if err := checkGPUSupported(g.device); err != nil {
		return err
	}
	ptx, err := kernels.PTXFor(g.device.ComputeCapability())
	if err != nil {
		return err
	}
	wanted := names
	if g.device.ComputeCapability() < kernels.TensorCores {
		wanted[multiplyTF32], wanted[multiplyBFloat16] = names[multiplyFloat32], names[multiplyFloat32]
	}
	l, err := g.acquireThread()
	if err != nil {
		return err
	}
	defer g.releaseThread(l)
	functions, err := l.Load(ptx, wanted[:])
	if err != nil {
		return fmt.Errorf("the kernels do not load: %w", err)
	}
	for k, name := range wanted {
		g.functions[k] = functions[name]
	}
	g.loaded = true
	return nil
}

// acquireThread returns an idle driver thread for a stepper, or starts a new one.
func (g *gpu) acquireThread() (*driver.Thread, error) {
	g.mu.Lock()
	if n := len(g.idle); n > 0 {
		l := g.idle[n-1]
		g.idle = g.idle[:n-1]
		g.mu.Unlock()
		return l, nil
	}
	g.mu.Unlock()
	return g.driver.NewDeviceThread(g.number)
}

func (g *gpu) releaseThread(l *driver.Thread) {
	g.mu.Lock()
	g.idle = append(g.idle, l)
	g.mu.Unlock()
}

// driverErrorRemedy returns advice for a driver error.
func driverErrorRemedy(err error) string {
	var code *driver.Error
	switch {
	case errors.As(err, &code) && code.Remedy() != "":
		return code.Remedy()
	case errors.Is(err, driver.ErrMissing):
		return "install NVIDIA's driver and give this process access to the device, or set the library's path in " + LibraryEnvironment + "; until then, jobs train on the CPU"
	case errors.Is(err, driver.ErrOld):
		return "use a GPU of compute capability 7.5 or later, with a driver for CUDA 11 or later"
	case errors.Is(err, driver.ErrBusy):
		return "stop the other process, or set the GPU's compute mode to default with nvidia-smi -c 0"
	case errors.Is(err, driver.ErrMemory):
		return "stop other processes that use the GPU, or use smaller batches or layers"
	case errors.Is(err, driver.ErrLost):
		return "check nvidia-smi, and the kernel log for Xid messages; the GPU is retried automatically"
	}
	return "run make cuda-check on this machine, and report a bug with its result file"
}

// FreeMemory returns the number of free bytes on a device, or 0 if the query fails.
func FreeMemory(device int) int64 {
	g, err := local.openGPU(device)
	if err != nil {
		return 0
	}
	l, err := g.acquireThread()
	if err != nil {
		return 0
	}
	defer g.releaseThread(l)
	free, err := l.FreeMemory()
	if err != nil {
		return 0
	}
	return free
}
