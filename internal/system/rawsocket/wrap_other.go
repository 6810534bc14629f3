//go:build !linux || race

package rawsocket

import "net"

// Wrap returns c. The race detector needs the announced calls, to see that a read follows a write.
func Wrap(c net.Conn) net.Conn { return c }
