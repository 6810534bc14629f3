package cuda

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/engine/cuda/driver"
	"github.com/tidemill/tidemill/internal/engine/cuda/kernels"
)

// LibraryEnvironment names the variable with the driver's library, where it is not the system's.
const LibraryEnvironment = "TIDEMILL_LIBCUDA"

// kernel is one of names.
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

// gpu is a device with the kernels on it.
type gpu struct {
	driver      *driver.Driver
	number      int
	device      driver.Device
	functions   [count]driver.Function // set once loaded is true
	loaded      bool                   // guarded by machine.mu
	busy, taken int64                  // the batches under way, and machine.batches when it got its last one

	mu   sync.Mutex
	idle []*driver.Lane
}

// machine is the process's driver. It is opened when it is first asked for, and again after it was lost.
type machine struct {
	mu     sync.Mutex
	asked  bool
	driver *driver.Driver
	err    error // why there is none
	gpus   map[int]*gpu

	choosing sync.Mutex // guards batches, and busy and taken of each GPU
	batches  int64      // how many were spread over several GPUs
}

var local machine

// open returns the driver, or why there is none.
func (m *machine) open() (*driver.Driver, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.opened()
}

func (m *machine) opened() (*driver.Driver, error) {
	if !m.asked {
		m.asked, m.gpus = true, map[int]*gpu{}
		if os.Getenv(engine.DeviceEnvironment) == tidemill.DeviceCPU {
			m.err = fmt.Errorf("%w: this process was started with --device cpu", driver.ErrMissing)
			return nil, m.err
		}
		m.driver, m.err = driver.Open(os.Getenv(LibraryEnvironment))
	}
	if m.err == nil {
		m.err = m.driver.Lost()
	}
	return m.driver, m.err
}

// again forgets a driver that there was none of or that was lost, so that the next call looks for one.
func (m *machine) again() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.driver != nil && m.driver.Lost() == nil && m.err == nil {
		return
	}
	if m.driver != nil {
		m.driver.Close()
	}
	m.asked, m.driver, m.err, m.gpus = false, nil, nil, nil
}

// Restart forgets the driver, whatever it does. What computes with it fails.
func Restart() {
	local.mu.Lock()
	defer local.mu.Unlock()
	if local.driver != nil {
		local.driver.Close()
	}
	local.asked, local.driver, local.err, local.gpus = false, nil, nil, nil
}

// gpu returns a device with the kernels on it.
func (m *machine) gpu(number int) (*gpu, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, err := m.opened()
	if err != nil {
		return nil, err
	}
	g := m.gpus[number]
	if g == nil {
		if number >= len(d.Devices) {
			return nil, fmt.Errorf("%w: there is no device %d, there are %d", driver.ErrMissing, number, len(d.Devices))
		}
		g = &gpu{driver: d, number: number, device: d.Devices[number]}
		m.gpus[number] = g
	}
	if !g.loaded {
		if err := g.load(); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// tooOld returns an error if the kernels do not run on a device.
func tooOld(d driver.Device) error {
	if d.Capability() >= kernels.Oldest {
		return nil
	}
	return fmt.Errorf("%w: %s has compute capability %d.%d, and %d.%d is needed", driver.ErrOld, d.Name, d.Major, d.Minor, kernels.Oldest/10, kernels.Oldest%10)
}

// load has the driver compile the kernels. A GPU without the tensor-core kernels computes their products in float32.
func (g *gpu) load() error {
	if err := tooOld(g.device); err != nil {
		return err
	}
	ptx, err := kernels.For(g.device.Capability())
	if err != nil {
		return err
	}
	wanted := names
	if g.device.Capability() < kernels.TensorCores {
		wanted[multiplyTF32], wanted[multiplyBFloat16] = names[multiplyFloat32], names[multiplyFloat32]
	}
	l, err := g.lane()
	if err != nil {
		return err
	}
	defer g.give(l)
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

// lane returns a thread for a stepper.
func (g *gpu) lane() (*driver.Lane, error) {
	g.mu.Lock()
	if n := len(g.idle); n > 0 {
		l := g.idle[n-1]
		g.idle = g.idle[:n-1]
		g.mu.Unlock()
		return l, nil
	}
	g.mu.Unlock()
	return g.driver.NewLane(g.number)
}

func (g *gpu) give(l *driver.Lane) {
	g.mu.Lock()
	g.idle = append(g.idle, l)
	g.mu.Unlock()
}

// remedy says what can be done about an error of the driver.
func remedy(err error) string {
	var code *driver.Error
	switch {
	case errors.As(err, &code) && code.Remedy() != "":
		return code.Remedy()
	case errors.Is(err, driver.ErrMissing):
		return "install NVIDIA's driver and give this process the device, or name the library with " + LibraryEnvironment + "; jobs are trained on the processor meanwhile"
	case errors.Is(err, driver.ErrOld):
		return "use a GPU of compute capability 7.5 or later, with a driver for CUDA 11 or later"
	case errors.Is(err, driver.ErrBusy):
		return "stop the other process, or set the GPU's compute mode to default with nvidia-smi -c 0"
	case errors.Is(err, driver.ErrMemory):
		return "stop other processes that use the GPU, or use smaller batches or layers"
	case errors.Is(err, driver.ErrLost):
		return "look at nvidia-smi and the kernel's log for Xid messages; it is tried again by itself"
	}
	return "run make cuda-check on this machine, and report a bug with its result file"
}

// FreeMemory returns how many bytes of a device nobody has, 0 where it cannot be asked.
func FreeMemory(device int) int64 {
	g, err := local.gpu(device)
	if err != nil {
		return 0
	}
	l, err := g.lane()
	if err != nil {
		return 0
	}
	defer g.give(l)
	free, err := l.FreeMemory()
	if err != nil {
		return 0
	}
	return free
}
