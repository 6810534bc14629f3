// Package driver calls NVIDIA's driver library, libcuda.so.1, without cgo and without linking to it.
//
// The library runs in a separate process, a 5 kB bridge program that this package embeds (bridge/bridge.c). The main
// program thus remains one static file that works with any C library or none, and survives a crash of the driver. Some
// errors corrupt a CUDA context until its process ends; opening another Driver recovers from them.
//
// A Driver represents the bridge process, with the library's version and the devices. A Lane is a thread in that
// process that has a device's context; one goroutine at a time may use it. Its methods queue calls, and Do executes
// them in order, in one round trip. Handing over a whole batch of copies, kernel launches and the final wait thus costs
// a few microseconds. The host memory for device copies is shared by both processes (see PinnedMemory).
//
// An error from the library is an *Error. It wraps one of the kinds ErrMissing, ErrOld, ErrSetup, ErrBusy, ErrMemory
// and ErrLost, which indicate the remedy. After ErrLost the Driver is unusable.
package driver

// # The GPU driver runs in a child process
//
// NVIDIA's driver is a C library, but tidemill is a static binary without cgo. Many GPU errors also make the device unusable for the rest
// of a process's life. The binary therefore embeds a 5 kB C program, the bridge (bridge/bridge.c), and starts it from memory to call the
// driver.
//
// Rejected:
//   - ebitengine/purego. It links the binary to libc, so the binary would not start on Alpine or in an empty container.
//   - A build tag. Downloaded binaries would lack GPU support.
//   - A bridge in Go. It would take 2.6 MB.
