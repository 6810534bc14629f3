//go:build !unix || solaris || aix

package owner

import "os"

// These systems run commands but no node, because a data directory needs flock.

const readFlags = os.O_RDONLY

func lock(*os.File) error { return nil }

func isHeldByOwnNode(*os.File) bool { return false }
