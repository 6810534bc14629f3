package delaynet

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sleeper waits on a timerfd. Go's own timers are too coarse: an idle process waits in epoll for whole milliseconds, so
// time.Sleep(250µs) takes more than 1 ms.
type sleeper struct {
	file *os.File
	raw  syscall.RawConn
}

func newSleeper() (*sleeper, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	s := &sleeper{file: os.NewFile(uintptr(fd), "timerfd")}
	if s.raw, err = s.file.SyscallConn(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// sleep waits for d, which must be positive. It returns an error if the sleeper is closed.
func (s *sleeper) sleep(d time.Duration) error {
	var failed error
	err := s.raw.Control(func(fd uintptr) {
		failed = unix.TimerfdSettime(int(fd), 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil)
	})
	if err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	var expirations [8]byte
	_, err = s.file.Read(expirations[:])
	return err
}

// close interrupts sleep. It may be called more than once, and concurrently.
func (s *sleeper) close() { _ = s.file.Close() }
