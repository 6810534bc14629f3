//go:build !linux

package testrun

// memoryDir returns "", because this system has no usual directory in memory.
func memoryDir() string { return "" }
