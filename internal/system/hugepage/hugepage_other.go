//go:build !linux

package hugepage

// Advise requests huge pages for s on Linux. On this system it does nothing.
func Advise[T any](s []T) {}
