//go:build !linux

package owner

import "net"

// IsSameUser returns false, because only Linux tells the user of a TCP connection.
func IsSameUser(_, _ net.Addr) bool { return false }
