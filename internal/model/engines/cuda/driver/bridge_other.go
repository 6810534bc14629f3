//go:build !linux || !(amd64 || arm64)

package driver

import (
	"fmt"
	"runtime"
)

// bridge is a stub for platforms without GPU support.
type bridge struct {
	memory                              []byte
	base, start, dlopen, dlsym, dlerror uint64
	said                                tail
}

func newBridge() (*bridge, error) {
	return nil, fmt.Errorf("%w: GPUs are supported only on Linux (amd64 and arm64), and this is %s/%s", ErrMissing, runtime.GOOS, runtime.GOARCH)
}

func (b *bridge) close()                      {}
func (b *bridge) over() bool                  { return true }
func (b *bridge) take(int64) (int64, error)   { return 0, ErrMissing }
func (b *bridge) give(int64, int64)           {}
func (b *bridge) wake(*uint32)                {}
func (b *bridge) await(*uint32, uint32) error { return ErrMissing }
func sizeOf(n int64) int64                    { return n }
