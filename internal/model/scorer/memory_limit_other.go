//go:build !linux

package scorer

import "runtime/debug"

// Limit sets a soft limit on the memory that Go manages, because this system offers no stricter one. 0 means no limit.
func Limit(bytes int64, _ int) error {
	if bytes > 0 {
		debug.SetMemoryLimit(bytes / 10 * 9)
	}
	return nil
}
