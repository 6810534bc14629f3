//go:build !linux

package uncached

import "os"

func read(*os.File, []byte, int64) int { return 0 }

func write(*os.File, []byte, int64) int { return 0 }
