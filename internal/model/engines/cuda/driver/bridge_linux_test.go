//go:build linux && (amd64 || arm64)

package driver

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSharedSize(t *testing.T) {
	for _, c := range []struct {
		limit, mapped uint64
		want          int64 // 0 if the limit is too low
	}{
		{unix.RLIM_INFINITY, 2 << 30, 16 << 30},
		{10 << 30, 2 << 30, 1 << 30},
		{3<<30 + 12345, 2 << 30, 128 << 20},
		{2<<30 + 1<<20, 2 << 30, 0},
		{1 << 30, 2 << 30, 0},
	} {
		got, err := sharedSize(c.limit, c.mapped)
		if got != c.want || errors.Is(err, ErrSetup) != (c.want == 0) {
			t.Errorf("%d of %d bytes are mapped: %d, %v; want %d", c.mapped, c.limit, got, err, c.want)
		}
	}
}

// The driver's process starts although the address space is limited to less than mostShared.
func TestBridgeUnderAddressSpaceLimit(t *testing.T) {
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_AS, &old); err != nil {
		t.Fatal(err)
	}
	_, mapped := addressSpace()
	if err := unix.Setrlimit(unix.RLIMIT_AS, &unix.Rlimit{Cur: min(old.Cur, mapped+4<<30), Max: old.Max}); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_AS, &old)
	b, err := newBridge()
	if errors.Is(err, ErrMissing) {
		t.Skip(err) // the system has no glibc
	} else if err != nil {
		t.Fatal(err)
	}
	defer b.close()
	if _, err := b.take(64 << 20); err != nil {
		t.Error(err)
	}
	if _, err := b.take(1 << 30); !errors.Is(err, ErrMemory) || !strings.Contains(err.Error(), "ulimit -v") {
		t.Errorf("error %v, want one that names the limit", err)
	}
}
