// Package rawsocket reads and writes TCP connections without announcing each call to Go's scheduler.
//
// An announced system call wakes the runtime's monitor thread, which then polls every 20 microseconds until the process is idle
// again. A node that exchanges a message per round is idle between all rounds, and that thread takes an eighth of its CPU time. Go's
// sockets never block, so their calls need no monitor.
package rawsocket
