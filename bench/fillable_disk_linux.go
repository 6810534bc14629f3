package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/process"
)

// disk is a small private file system in memory that faults can fill. It is a tmpfs in a user and mount namespace,
// which needs no privileges on most Linux systems. A holder process keeps the namespace alive, and other processes
// enter it.
type disk struct {
	holder *process.Process
	dir    string // mount point inside the namespace
}

// diskSize is the normal capacity of a disk, in bytes.
const diskSize = 2 << 30

// newDisk mounts a disk at dir. It returns an error if the system does not allow that.
func newDisk(ctx context.Context, dir string) (*disk, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return nil, err
	}
	const script = `mount -t tmpfs -o size="$1" tmpfs "$0" && echo '{}' && exec sleep 1000000`
	p, err := process.Start("disk", nil, "unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script, dir, fmt.Sprint(diskSize))
	if err != nil {
		return nil, err
	}
	d := &disk{holder: p, dir: dir}
	if err := p.Ready(ctx, &struct{}{}); err != nil {
		p.Kill()
		return nil, fmt.Errorf("%w: %s", err, p.Tail(3))
	}
	if _, err := process.Run(ctx, d.enter()[0], append(d.enter()[1:], "true")...); err != nil {
		p.Kill()
		return nil, err
	}
	return d, nil
}

// enter returns the command-line prefix that runs a command in the disk's namespace.
func (d *disk) enter() []string {
	return []string{"nsenter", "--target", fmt.Sprint(d.holder.PID()), "--user", "--mount", "--preserve-credentials", "--"}
}

// outside returns the path under which this process, outside the namespace, can access the disk.
func (d *disk) outside() string {
	return filepath.Join("/proc", fmt.Sprint(d.holder.PID()), "root", d.dir)
}

// fill shrinks the disk to its used size plus a few pages. Small writes succeed for a while, and then all writes fail.
// It tries again if the node has meanwhile written more than these pages, so that the disk cannot shrink.
func (d *disk) fill(ctx context.Context) (err error) {
	for range 20 {
		if err = d.limitFreeSpace(ctx, 64<<10); err == nil {
			break
		}
	}
	return err
}

// crowd leaves no free space at all. The node may write meanwhile, so that the disk cannot shrink; that is no error.
func (d *disk) crowd(ctx context.Context) { _ = d.limitFreeSpace(ctx, 0) }

// limitFreeSpace shrinks the disk to its used space and the given number of bytes.
func (d *disk) limitFreeSpace(ctx context.Context, free int64) error {
	var st syscall.Statfs_t
	if err := syscall.Statfs(d.outside(), &st); err != nil {
		return fmt.Errorf("cannot read the disk usage: %w: %w", tidemill.ErrUnavailable, err)
	}
	return d.resize(ctx, int64(st.Blocks-st.Bfree)*int64(st.Bsize)+free) //nolint:unconvert // Bsize has another type on other processors
}

// free restores the disk's normal capacity.
func (d *disk) free(ctx context.Context) error { return d.resize(ctx, diskSize) }

func (d *disk) resize(ctx context.Context, size int64) error {
	args := append(d.enter()[1:], "mount", "-o", fmt.Sprintf("remount,size=%d", size), d.dir)
	_, err := process.Run(ctx, d.enter()[0], args...)
	return err
}

// keep copies the disk's contents to the real directory under the mount point, so that they outlive the namespace.
func (d *disk) keep() error {
	err := os.CopyFS(d.dir, os.DirFS(d.outside()))
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	return err
}

func (d *disk) close() { d.holder.Kill() }
