//go:build !linux

package diskspace

import "os"

// allocate extends f to size bytes and reserves disk blocks for all of them.
func allocate(f *os.File, size int64) error { return fill(f, size) }
