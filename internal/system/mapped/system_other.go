//go:build !linux

package mapped

import (
	"errors"
	"unsafe"
)

const supported = false

func mapNewFile(string, int64) ([]byte, error) { return nil, errors.ErrUnsupported }

func unmap([]byte) {}

// FileSystemOf returns OnLocalDisk, because this system maps no files.
func FileSystemOf(string) FileSystem { return OnLocalDisk }

// ExpectScatteredReads does nothing, because files are mapped only on Linux.
func (*File) ExpectScatteredReads() {}

// Cold reports whether parts of the mapped files seem to be evicted from memory. It returns false, because this system maps no files.
func Cold() bool { return false }

// Fetch prefetches parts of mapped files on Linux. On this system it does nothing.
func Fetch([]unsafe.Pointer, int) {}
