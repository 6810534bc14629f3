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

// Library is the driver's file, which the system's loader finds.
const Library = "libcuda.so.1"

// oldest is the first version whose driver compiles the PTX of this program: CUDA 11.0, of 2020.
const oldest = 11000

// Device is a GPU.
type Device struct {
	Name         string
	Major, Minor int // compute capability
	Memory       int64
	Processors   int // streaming multiprocessors
}

// Capability returns the compute capability as one number, 75 for 7.5.
func (d Device) Capability() int { return 10*d.Major + d.Minor }

// Driver is a process with the library in it.
type Driver struct {
	// Version is 13000 for CUDA 13.0.
	Version int
	Devices []Device

	bridge    *bridge
	addresses [functions]uint64

	mu       sync.Mutex // guards what follows, and calls on control
	control  *Lane      // of no device
	contexts map[int]uint64
	lost     error
}

// Open starts a process with a driver library, "" for the system's. Where that has no GPU to offer it returns ErrMissing,
// ErrOld, ErrSetup or ErrBusy.
func Open(library string) (*Driver, error) {
	if library == "" {
		library = Library
		if !attached() {
			return nil, fmt.Errorf("%w: this system has no NVIDIA driver", ErrMissing)
		}
	}
	b, err := newBridge()
	if err != nil {
		return nil, err
	}
	d := &Driver{bridge: b, contexts: map[int]uint64{}}
	if err := d.load(library); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Close ends the process. Everything that was made with the Driver is gone; memory that was shared reads as zeros.
func (d *Driver) Close() {
	d.mu.Lock()
	if d.lost == nil {
		d.lost = fmt.Errorf("%w: it was closed", ErrLost)
	}
	d.mu.Unlock()
	d.bridge.close()
}

// Lost returns why nothing can be done any more, or nil.
func (d *Driver) Lost() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lost
}

// lose notes that the process is of no use any more, and ends it.
func (d *Driver) lose(err error) error {
	d.mu.Lock()
	if d.lost == nil {
		d.lost = err
	}
	err = d.lost
	d.mu.Unlock()
	d.bridge.close()
	return err
}

// load opens the library and asks it for its functions and devices.
func (d *Driver) load(library string) error {
	l, err := d.newLane(0)
	if err != nil {
		return err
	}
	d.control = l
	if d.addresses[strncpy], err = l.plain(d.bridge.dlsym, 0, l.text(names[strncpy])); err != nil {
		return err
	}
	text := l.text(library)
	const now = 2 // RTLD_NOW
	handle, err := l.plain(d.bridge.dlopen, text, now)
	if err != nil {
		return err
	}
	if handle == 0 {
		return fmt.Errorf("%w: the driver's library does not load: %s", ErrMissing, d.why())
	}
	for f, name := range names {
		if d.addresses[f], err = l.plain(d.bridge.dlsym, handle, l.text(name)); err != nil {
			return err
		}
		if d.addresses[f] == 0 {
			return fmt.Errorf("%w: its library has no %s", ErrOld, name)
		}
	}
	l.call(cuInit, 0)
	version := l.slot()
	l.call(cuDriverGetVersion, version.at)
	count := l.slot()
	l.call(cuDeviceGetCount, count.at)
	if err := l.Do(); err != nil {
		return err
	}
	if d.Version = int(int32(version.value())); d.Version < oldest {
		return fmt.Errorf("%w: it is for CUDA %d.%d, and %d.%d is needed", ErrOld, d.Version/1000, d.Version%1000/10, oldest/1000, oldest%1000/10)
	}
	for i := range int(int32(count.value())) {
		device, err := l.device(i)
		if err != nil {
			return err
		}
		d.Devices = append(d.Devices, device)
	}
	if len(d.Devices) == 0 {
		return fmt.Errorf("%w: the driver lists none", ErrMissing)
	}
	return nil
}

// why returns what the loader says of its last failure.
func (d *Driver) why() string {
	l := d.control
	at, err := l.plain(d.bridge.dlerror)
	if err != nil || at == 0 {
		return "no reason is given"
	}
	l.clearText()
	if _, err := l.plain(d.addresses[strncpy], l.textAt(), at, textRoom-1); err != nil {
		return err.Error()
	}
	return l.readText()
}

// device asks for what is known of one.
func (l *Lane) device(i int) (Device, error) {
	const processors, major, minor = 16, 75, 76 // CU_DEVICE_ATTRIBUTE_…
	handle := l.slot()
	l.call(cuDeviceGet, handle.at, uint64(i))
	if err := l.Do(); err != nil {
		return Device{}, err
	}
	of := uint64(uint32(handle.value()))
	l.clearText()
	l.call(cuDeviceGetName, l.textAt(), textRoom-1, of)
	memory := l.slot()
	l.call(cuDeviceTotalMem, memory.at, of)
	var values [3]slot
	for k, attribute := range []uint64{processors, major, minor} {
		values[k] = l.slot()
		l.call(cuDeviceGetAttribute, values[k].at, attribute, of)
	}
	if err := l.Do(); err != nil {
		return Device{}, err
	}
	whole := func(s slot) int { return int(int32(s.value())) }
	return Device{Name: l.readText(), Memory: int64(memory.value()), Processors: whole(values[0]), Major: whole(values[1]), Minor: whole(values[2])}, nil
}

// NewLane starts a thread with the context of a device, by its place in Devices.
func (d *Driver) NewLane(device int) (*Lane, error) {
	if device < 0 || device >= len(d.Devices) {
		return nil, fmt.Errorf("%w: there is no device %d, there are %d", ErrMissing, device, len(d.Devices))
	}
	context, err := d.context(device)
	if err != nil {
		return nil, err
	}
	l, err := d.startLane()
	if err != nil {
		return nil, err
	}
	l.call(cuCtxSetCurrent, context)
	if err := l.Do(); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// context returns that of a device, which all lanes share.
func (d *Driver) context(device int) (uint64, error) {
	d.mu.Lock()
	c, ok := d.contexts[device]
	l, lost := d.control, d.lost
	if ok || lost != nil {
		d.mu.Unlock()
		return c, lost
	}
	// Waiting threads sleep: the processor has batches to make.
	const blocking = 4 // CU_CTX_SCHED_BLOCKING_SYNC
	var context slot
	handle := l.slot()
	l.call(cuDeviceGet, handle.at, uint64(device))
	code, err := l.do()
	if err == nil && code == nil {
		of := uint64(uint32(handle.value()))
		context = l.slot()
		l.call(cuDevicePrimaryCtxSetFlags, of, blocking)
		l.call(cuDevicePrimaryCtxRetain, context.at, of)
		code, err = l.do()
	}
	if err == nil && code == nil {
		c = context.value()
		d.contexts[device] = c
	}
	d.mu.Unlock()
	return c, l.judge(code, err)
}

// startLane has the bridge start another thread.
func (d *Driver) startLane() (*Lane, error) {
	at, err := d.bridge.take(laneRoom)
	if err != nil {
		return nil, err
	}
	l, err := d.newLane(at)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	if d.lost != nil {
		defer d.mu.Unlock()
		return nil, d.lost
	}
	failed, err := d.control.run(d.bridge.start, d.bridge.base+uint64(at))
	d.mu.Unlock()
	if err != nil {
		return nil, d.lose(err)
	}
	if int32(failed) != 0 {
		d.bridge.give(at, laneRoom)
		return nil, fmt.Errorf("%w: the driver's process cannot start another thread (%d)", ErrBusy, int32(failed))
	}
	return l, nil
}

// fate is the error that the bridge's process is gone, with the last that it said.
func (b *bridge) fate() error {
	said := strings.TrimSpace(b.said.String())
	if said == "" {
		return fmt.Errorf("%w: the driver's process ended", ErrLost)
	}
	return fmt.Errorf("%w: the driver's process ended: %s", ErrLost, said)
}

// tail keeps the last of what is written to it.
type tail struct {
	mu   sync.Mutex
	last []byte
}

const tailRoom = 4 << 10

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = append(t.last, p...)
	if n := len(t.last) - tailRoom; n > 0 {
		t.last = append(t.last[:0], t.last[n:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.ToValidUTF8(t.last, []byte("?")))
}

// attached reports whether the kernel knows of an NVIDIA GPU. It saves machines without one from starting a process. The driver makes its
// devices when a program first asks for them, so that a machine may have the driver and none of them.
func attached() bool {
	for _, name := range []string{"/dev/nvidiactl", "/dev/nvidia0", "/dev/dxg", "/proc/driver/nvidia/version", "/sys/module/nvidia"} {
		if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
			return true
		}
	}
	return false
}

// patience is how long one list of calls may take. Compiling the kernels for a new GPU takes seconds.
const patience = 2 * time.Minute
