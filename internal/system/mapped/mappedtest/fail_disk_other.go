//go:build !linux

package mappedtest

import "testing"

// FailDisk simulates a disk failure under mapped files on Linux. On this system it skips the test.
func FailDisk(t testing.TB, _ string) { t.Skip("files are mapped only on Linux") }
