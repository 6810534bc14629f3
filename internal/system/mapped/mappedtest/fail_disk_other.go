//go:build !linux

package mappedtest

import "testing"

// FailDisk skips the test.
func FailDisk(t testing.TB, _ string) { t.Skip("files are mapped only on Linux") }
