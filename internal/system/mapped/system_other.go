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

// ExpectScatteredReads does nothing.
func (*File) ExpectScatteredReads() {}

// Cold returns false.
func Cold() bool { return false }

// Fetch does nothing.
func Fetch([]unsafe.Pointer, int) {}
