package driver

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// Library is the file name of the driver library, which the system's loader resolves.
const Library = "libcuda.so.1"

// oldest is the first driver version that can compile this program's PTX: CUDA 11.0, from 2020.
const oldest = 11000

// Device is a GPU.
type Device struct {
	Name         string
	Major, Minor int // compute capability
	Memory       int64
	Processors   int // number of streaming multiprocessors
}

// ComputeCapability returns the compute capability as one number, 75 for 7.5.
func (d Device) ComputeCapability() int { return 10*d.Major + d.Minor }

// Driver is a connection to a process that has loaded the driver library.
type Driver struct {
	// Version is the CUDA version that the driver supports, such as 13000 for CUDA 13.0.
	Version int
	Devices []Device

	bridge    *bridge
	addresses [functions]uint64

	mu       sync.Mutex // guards the fields below, and all calls on the control lane
	control  *Thread    // driver thread without a device context, used for setup calls
	contexts map[int]uint64
	lost     error
}

// Open starts a process that loads the given driver library, or the system's if library is "". If no GPU is usable, it
// returns ErrMissing, ErrOld, ErrSetup or ErrBusy.
func Open(library string) (*Driver, error) {
	if library == "" {
		library = Library
		if !hasNVIDIADevice() {
			return nil, fmt.Errorf("%w: this system has no NVIDIA driver", ErrMissing)
		}
	}
	b, err := newBridge()
	if err != nil {
		return nil, err
	}
	d := &Driver{bridge: b, contexts: map[int]uint64{}}
	if err := d.loadLibrary(library); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Close ends the process. All resources created with the Driver are released, and shared memory reads as zeros.
func (d *Driver) Close() {
	d.mu.Lock()
	if d.lost == nil {
		d.lost = fmt.Errorf("%w: it was closed", ErrLost)
	}
	d.mu.Unlock()
	d.bridge.close()
}

// FatalError returns the error that made the Driver unusable, or nil.
func (d *Driver) FatalError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lost
}

// markUnusable marks the Driver as unusable and ends its process. It returns the first such error.
func (d *Driver) markUnusable(err error) error {
	d.mu.Lock()
	if d.lost == nil {
		d.lost = err
	}
	err = d.lost
	d.mu.Unlock()
	d.bridge.close()
	return err
}

// loadLibrary opens the library, resolves its functions and lists the devices.
func (d *Driver) loadLibrary(library string) error {
	l, err := d.newThreadAtMemoryOffset(0)
	if err != nil {
		return err
	}
	d.control = l
	if d.addresses[strncpy], err = l.callLibc(d.bridge.dlsym, 0, l.writeTextBuffer(names[strncpy])); err != nil {
		return err
	}
	text := l.writeTextBuffer(library)
	const now = 2 // the dlopen flag RTLD_NOW
	handle, err := l.callLibc(d.bridge.dlopen, text, now)
	if err != nil {
		return err
	}
	if handle == 0 {
		return fmt.Errorf("%w: the driver's library does not load: %s", ErrMissing, d.loaderError())
	}
	for f, name := range names {
		if d.addresses[f], err = l.callLibc(d.bridge.dlsym, handle, l.writeTextBuffer(name)); err != nil {
			return err
		}
		if d.addresses[f] == 0 {
			return fmt.Errorf("%w: the driver's library has no function %s", ErrOld, name)
		}
	}
	l.queueCall(cuInit, 0)
	version := l.newResultSlot()
	l.queueCall(cuDriverGetVersion, version.at)
	count := l.newResultSlot()
	l.queueCall(cuDeviceGetCount, count.at)
	if err := l.Do(); err != nil {
		return err
	}
	if d.Version = int(int32(version.value())); d.Version < oldest {
		return fmt.Errorf("%w: the driver supports CUDA %d.%d, but %d.%d is needed", ErrOld, d.Version/1000, d.Version%1000/10, oldest/1000, oldest%1000/10)
	}
	for i := range int(int32(count.value())) {
		device, err := l.queryDevice(i)
		if err != nil {
			return err
		}
		d.Devices = append(d.Devices, device)
	}
	if len(d.Devices) == 0 {
		return fmt.Errorf("%w: the driver lists no devices", ErrMissing)
	}
	return nil
}

// loaderError returns the dynamic loader's message for its last failure.
func (d *Driver) loaderError() string {
	l := d.control
	at, err := l.callLibc(d.bridge.dlerror)
	if err != nil || at == 0 {
		return "no reason is given"
	}
	l.clearTextBuffer()
	if _, err := l.callLibc(d.addresses[strncpy], l.textBufferAddress(), at, textSize-1); err != nil {
		return err.Error()
	}
	return l.readTextBuffer()
}

// queryDevice queries the properties of device i.
func (l *Thread) queryDevice(i int) (Device, error) {
	const processors, major, minor = 16, 75, 76 // values of the CU_DEVICE_ATTRIBUTE_… constants
	handle := l.newResultSlot()
	l.queueCall(cuDeviceGet, handle.at, uint64(i))
	if err := l.Do(); err != nil {
		return Device{}, err
	}
	of := uint64(uint32(handle.value()))
	l.clearTextBuffer()
	l.queueCall(cuDeviceGetName, l.textBufferAddress(), textSize-1, of)
	memory := l.newResultSlot()
	l.queueCall(cuDeviceTotalMem, memory.at, of)
	var values [3]resultSlot
	for k, attribute := range []uint64{processors, major, minor} {
		values[k] = l.newResultSlot()
		l.queueCall(cuDeviceGetAttribute, values[k].at, attribute, of)
	}
	if err := l.Do(); err != nil {
		return Device{}, err
	}
	whole := func(s resultSlot) int { return int(int32(s.value())) }
	return Device{Name: l.readTextBuffer(), Memory: int64(memory.value()), Processors: whole(values[0]), Major: whole(values[1]), Minor: whole(values[2])}, nil
}

// NewDeviceThread starts a thread with the context of a device. device is an index into Devices.
func (d *Driver) NewDeviceThread(device int) (*Thread, error) {
	if device < 0 || device >= len(d.Devices) {
		return nil, fmt.Errorf("%w: device %d does not exist (number of GPUs: %d)", ErrMissing, device, len(d.Devices))
	}
	context, err := d.primaryContext(device)
	if err != nil {
		return nil, err
	}
	l, err := d.startBridgeThread()
	if err != nil {
		return nil, err
	}
	l.queueCall(cuCtxSetCurrent, context)
	if err := l.Do(); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// primaryContext returns a device's primary context, which all lanes share.
func (d *Driver) primaryContext(device int) (uint64, error) {
	d.mu.Lock()
	c, ok := d.contexts[device]
	l, lost := d.control, d.lost
	if ok || lost != nil {
		d.mu.Unlock()
		return c, lost
	}
	// Waiting threads sleep instead of spinning, because the CPU is needed to prepare batches.
	const blocking = 4 // the context flag CU_CTX_SCHED_BLOCKING_SYNC
	var context resultSlot
	handle := l.newResultSlot()
	l.queueCall(cuDeviceGet, handle.at, uint64(device))
	code, err := l.executeAndDeliverResults()
	if err == nil && code == nil {
		of := uint64(uint32(handle.value()))
		context = l.newResultSlot()
		l.queueCall(cuDevicePrimaryCtxSetFlags, of, blocking)
		l.queueCall(cuDevicePrimaryCtxRetain, context.at, of)
		code, err = l.executeAndDeliverResults()
	}
	if err == nil && code == nil {
		c = context.value()
		d.contexts[device] = c
	}
	d.mu.Unlock()
	return c, l.classifyError(code, err)
}

// startBridgeThread starts another thread in the bridge process.
func (d *Driver) startBridgeThread() (*Thread, error) {
	at, err := d.bridge.take(laneSize)
	if err != nil {
		return nil, err
	}
	l, err := d.newThreadAtMemoryOffset(at)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	if d.lost != nil {
		defer d.mu.Unlock()
		return nil, d.lost
	}
	failed, err := d.control.callByAddress(d.bridge.start, d.bridge.base+uint64(at))
	d.mu.Unlock()
	if err != nil {
		return nil, d.markUnusable(err)
	}
	if int32(failed) != 0 {
		d.bridge.give(at, laneSize)
		return nil, fmt.Errorf("%w: the driver's process cannot start another thread (%d)", ErrSetup, int32(failed))
	}
	return l, nil
}

// exitError returns the error for a bridge process that has ended, including the end of its stderr.
func (b *bridge) exitError() error {
	said := strings.TrimSpace(b.said.String())
	if said == "" {
		return fmt.Errorf("%w: the driver's process ended", ErrLost)
	}
	return fmt.Errorf("%w: the driver's process ended: %s", ErrLost, said)
}

// tail is a writer that keeps only the last bytes written.
type tail struct {
	mu   sync.Mutex
	last []byte
}

const tailSize = 4 << 10

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = append(t.last, p...)
	if n := len(t.last) - tailSize; n > 0 {
		t.last = append(t.last[:0], t.last[n:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.ToValidUTF8(t.last, []byte("?")))
}

// hasNVIDIADevice reports whether the OS kernel has an NVIDIA device or driver. The check avoids starting a process on
// machines without a GPU. The driver creates its device files on first use, so a machine may have the driver but no
// device files.
func hasNVIDIADevice() bool {
	for _, name := range []string{"/dev/nvidiactl", "/dev/nvidia0", "/dev/dxg", "/proc/driver/nvidia/version", "/sys/module/nvidia"} {
		if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
			return true
		}
	}
	return false
}

// callTimeout is the time limit for one list of calls. Compiling the kernels for a new GPU takes seconds.
const callTimeout = 2 * time.Minute
