//go:build linux && (amd64 || arm64)

package driver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Limits on the size of the memory that both processes map. Pages use no physical memory until they are written.
const (
	mostShared  = 16 << 30
	leastShared = 8 << 20
)

// sharedSize returns the size of the memory to share, given the process's limit on its address space and the bytes
// that it has mapped. The size is at most an eighth of the rest, because the heap and the driver need address space too.
func sharedSize(limit, mapped uint64) (int64, error) {
	const mebibyte = 1 << 20
	size := min(mostShared, (limit-min(limit, mapped))/8) / mebibyte * mebibyte
	if size < leastShared {
		return 0, fmt.Errorf("%w: the process has mapped %d of the %d MiB of address space that it may use; raise ulimit -v", ErrSetup, mapped>>20, limit>>20)
	}
	return int64(size), nil
}

// addressSpace returns the limit on this process's address space and the part in use, in bytes. An unknown limit is
// reported as no limit, and an unknown use as 0.
func addressSpace() (limit, mapped uint64) {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &l) != nil {
		l.Cur = unix.RLIM_INFINITY
	}
	var pages uint64
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		_, _ = fmt.Sscan(string(text), &pages)
	}
	return l.Cur, pages * uint64(os.Getpagesize())
}

// bridge is the child process that loads NVIDIA's driver library and calls it on this program's behalf.
type bridge struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	shared *os.File
	memory []byte
	base   uint64 // address of the shared memory in the bridge process
	said   tail
	gone   atomic.Bool
	ended  chan struct{} // closed when the process has ended, after the flag gone is set
	ending sync.Once

	start, dlopen, dlsym, dlerror uint64 // addresses of the C functions with these names in the bridge process

	mu   sync.Mutex
	next int64
	free map[int64][]int64 // offsets of free blocks, keyed by block size
}

func newBridge() (*bridge, error) {
	fd, err := unix.MemfdCreate("tidemill-gpu", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot share memory with the GPU driver's process: %w", ErrSetup, err)
	}
	b := &bridge{shared: os.NewFile(uintptr(fd), "shared memory"), next: laneSize, ended: make(chan struct{}), free: map[int64][]int64{}}
	if err := b.startProcess(); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bridge) startProcess() error {
	size, err := sharedSize(addressSpace())
	if err != nil {
		return err
	}
	if err = b.shared.Truncate(size); err == nil {
		b.memory, err = unix.Mmap(int(b.shared.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	}
	if err != nil {
		return fmt.Errorf("%w: cannot share memory with the GPU driver's process: %w", ErrSetup, err)
	}
	program, remove, err := writeBridgeExecutable()
	if err != nil {
		return fmt.Errorf("%w: cannot write the GPU driver's helper program: %w", ErrSetup, errtext.WithoutPath(err))
	}
	defer remove()
	b.cmd = exec.Command(program)
	b.cmd.Args = []string{"tidemill-gpu"}
	b.cmd.ExtraFiles = []*os.File{b.shared}
	b.cmd.Stderr = &b.said
	// A separate process group keeps terminal signals away from the bridge. The main program handles them and ends the
	// bridge.
	b.cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if b.stdin, err = b.cmd.StdinPipe(); err != nil {
		return err
	}
	stdout, err := b.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := b.cmd.Start(); err != nil {
		return fmt.Errorf("%w: cannot start the GPU driver's helper program, which needs glibc: %w", ErrMissing, errtext.WithoutPath(err))
	}
	var hello [40]byte
	_, err = io.ReadFull(stdout, hello[:])
	go func() {
		if err := b.cmd.Wait(); err != nil {
			fmt.Fprintf(&b.said, " (%v)", err)
		}
		b.gone.Store(true)
		close(b.ended)
	}()
	if err != nil {
		return fmt.Errorf("%w: the GPU driver's helper program does not run on this machine: %s", ErrMissing, b.said.String())
	}
	for i, to := range []*uint64{&b.base, &b.start, &b.dlopen, &b.dlsym, &b.dlerror} {
		*to = binary.LittleEndian.Uint64(hello[8*i:])
	}
	return nil
}

// writeBridgeExecutable writes the bridge's executable to an in-memory file, or to a temporary file if that cannot be executed. It
// returns the path and a cleanup function.
func writeBridgeExecutable() (string, func(), error) {
	if fd, err := unix.MemfdCreate("tidemill-gpu", unix.MFD_CLOEXEC); err == nil {
		f := os.NewFile(uintptr(fd), "program")
		path := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd)
		if _, err := f.Write(program); err == nil && unix.Access(path, unix.X_OK) == nil {
			return path, func() { f.Close() }, nil
		}
		f.Close()
	}
	f, err := os.CreateTemp("", "tidemill-gpu-")
	if err != nil {
		return "", nil, err
	}
	_, err = f.Write(program)
	err = errors.Join(err, f.Chmod(0o700), f.Close())
	return f.Name(), func() { os.Remove(f.Name()) }, err
}

// close ends the process. The shared memory stays mapped, because other goroutines may still read it, but then contains
// only zeros.
func (b *bridge) close() {
	b.ending.Do(func() {
		if b.stdin != nil {
			b.stdin.Close()
		}
		if b.cmd != nil && b.cmd.Process != nil {
			_ = b.cmd.Process.Kill()
			select {
			case <-b.ended:
			case <-time.After(time.Second): // a driver that hangs in the kernel cannot be killed
			}
		} else {
			b.gone.Store(true)
		}
		_ = unix.Fallocate(int(b.shared.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, int64(len(b.memory)))
		b.shared.Close()
	})
}

// over reports whether the process has ended.
func (b *bridge) over() bool { return b.gone.Load() }

// sizeOf returns the block size for n bytes. It is a power of two, so that freed blocks can be reused.
func sizeOf(n int64) int64 {
	const least = 4 << 10
	return max(least, int64(1)<<bits.Len64(uint64(n-1)))
}

// take reserves n bytes of shared memory and returns their offset.
func (b *bridge) take(n int64) (int64, error) {
	n = sizeOf(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	if list := b.free[n]; len(list) > 0 {
		at := list[len(list)-1]
		b.free[n] = list[:len(list)-1]
		return at, nil
	}
	if size := int64(len(b.memory)); b.next+n > size {
		if size < mostShared {
			return 0, fmt.Errorf("%w: ulimit -v leaves only %d MiB of host memory to share with the GPU", ErrMemory, size>>20)
		}
		return 0, fmt.Errorf("%w: more than %d GiB of host memory are shared with the GPU", ErrMemory, size>>30)
	}
	at := b.next
	b.next += n
	return at, nil
}

// give frees a block of shared memory that bridge.take reserved.
func (b *bridge) give(at, n int64) {
	n = sizeOf(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free[n] = append(b.free[n], at)
}

// Operation codes of the futex system call.
const (
	futexWait = 0
	futexWake = 1
)

func (b *bridge) wake(word *uint32) {
	_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWake, 1, 0, 0, 0)
}

// await waits until *word is value.
func (b *bridge) await(word *uint32, value uint32) error {
	var began time.Time
	short := unix.NsecToTimespec(int64(100 * time.Millisecond))
	for {
		now := atomic.LoadUint32(word)
		if now == value {
			return nil
		}
		if b.over() {
			return b.exitError()
		}
		if began.IsZero() {
			began = time.Now()
		} else if time.Since(began) > callTimeout {
			return fmt.Errorf("%w: its driver has not responded for %v", ErrLost, callTimeout)
		}
		_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWait, uintptr(now), uintptr(unsafe.Pointer(&short)), 0, 0)
	}
}
