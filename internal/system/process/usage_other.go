//go:build !unix

package process

import "os"

// CPUSeconds returns 0, because CPU time is measured only on Unix.
func CPUSeconds() float64 { return 0 }

// ChildSeconds returns 0, because CPU time is measured only on Unix.
func ChildSeconds() float64 { return 0 }

func peakBytes(*os.ProcessState) int64 { return 0 }
