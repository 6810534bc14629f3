//go:build unix && !solaris && !aix

package owner

import (
	"errors"
	"os"
	"syscall"
)

// readFlags open a file of tokens that another user may have replaced by a link or a pipe.
const readFlags = os.O_RDONLY | syscall.O_NOFOLLOW | syscall.O_NONBLOCK

// lock locks f until it is closed, or the process ends. These locks are taken on open files, so that the owner, the content and the lock are
// those of one file. The library flock opens a path again.
func lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX) }

// isHeldByOwnNode reports whether f belongs to this user, and is locked. It may leave a shared lock, which ends when f is closed.
func isHeldByOwnNode(f *os.File) bool {
	var st syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &st) != nil || int(st.Uid) != os.Geteuid() {
		return false
	}
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
