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

	"github.com/tidemill/tidemill/internal/patherr"
)

// sharedRoom is how much memory both processes see. It takes nothing until it is written to.
const sharedRoom = 16 << 30

// bridge is the process that calls the library.
type bridge struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	shared *os.File
	memory []byte
	base   uint64 // where the bridge has memory
	said   tail
	gone   atomic.Bool
	ended  chan struct{} // closed after gone
	ending sync.Once

	start, dlopen, dlsym, dlerror uint64 // functions there

	mu   sync.Mutex
	next int64
	free map[int64][]int64 // by size
}

func newBridge() (*bridge, error) {
	fd, err := unix.MemfdCreate("tidemill-gpu", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("%w: no memory can be shared with its driver: %w", ErrBusy, err)
	}
	b := &bridge{shared: os.NewFile(uintptr(fd), "shared memory"), next: laneRoom, ended: make(chan struct{}), free: map[int64][]int64{}}
	if err := b.begin(); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bridge) begin() (err error) {
	if err = b.shared.Truncate(sharedRoom); err == nil {
		b.memory, err = unix.Mmap(int(b.shared.Fd()), 0, sharedRoom, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	}
	if err != nil {
		return fmt.Errorf("%w: no memory can be shared with its driver: %w", ErrBusy, err)
	}
	program, remove, err := unpack()
	if err != nil {
		return fmt.Errorf("%w: the program that calls its driver cannot be written: %w", ErrBusy, patherr.Cause(err))
	}
	defer remove()
	b.cmd = exec.Command(program)
	b.cmd.Args = []string{"tidemill-gpu"}
	b.cmd.ExtraFiles = []*os.File{b.shared}
	b.cmd.Stderr = &b.said
	// A signal from the terminal is for the program, which then ends the bridge.
	b.cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	if b.stdin, err = b.cmd.StdinPipe(); err != nil {
		return err
	}
	stdout, err := b.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := b.cmd.Start(); err != nil {
		return fmt.Errorf("%w: the program that calls its driver does not start, which needs glibc: %w", ErrMissing, patherr.Cause(err))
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
		return fmt.Errorf("%w: the program that calls its driver does not run here: %s", ErrMissing, b.said.String())
	}
	for i, to := range []*uint64{&b.base, &b.start, &b.dlopen, &b.dlsym, &b.dlerror} {
		*to = binary.LittleEndian.Uint64(hello[8*i:])
	}
	return nil
}

// unpack writes the bridge's program to memory, or where that cannot be run to a file, and returns its path.
func unpack() (string, func(), error) {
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

// close ends the process. Shared memory stays mapped, since others may still look at it, and is empty from then on.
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
		_ = unix.Fallocate(int(b.shared.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, sharedRoom)
		b.shared.Close()
	})
}

// over reports whether the process has ended.
func (b *bridge) over() bool { return b.gone.Load() }

// sizeOf is how much is reserved for so many bytes: a power of two, so that it can be used again.
func sizeOf(n int64) int64 {
	const least = 4 << 10
	return max(least, int64(1)<<bits.Len64(uint64(n-1)))
}

// take reserves shared memory and returns where it is.
func (b *bridge) take(n int64) (int64, error) {
	n = sizeOf(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	if list := b.free[n]; len(list) > 0 {
		at := list[len(list)-1]
		b.free[n] = list[:len(list)-1]
		return at, nil
	}
	if b.next+n > sharedRoom {
		return 0, fmt.Errorf("%w: more than %d GiB are shared with it", ErrMemory, sharedRoom>>30)
	}
	at := b.next
	b.next += n
	return at, nil
}

// give returns what take reserved.
func (b *bridge) give(at, n int64) {
	n = sizeOf(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free[n] = append(b.free[n], at)
}

// Operations of a futex.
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
			return b.fate()
		}
		if began.IsZero() {
			began = time.Now()
		} else if time.Since(began) > patience {
			return fmt.Errorf("%w: its driver has not answered for %v", ErrLost, patience)
		}
		_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWait, uintptr(now), uintptr(unsafe.Pointer(&short)), 0, 0)
	}
}
