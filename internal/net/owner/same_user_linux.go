package owner

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// socketID is struct inet_diag_sockid; see sock_diag(7).
type socketID struct {
	SourcePort, DestinationPort [2]byte
	Source, Destination         [16]byte
	Interface                   uint32
	Cookie                      uint64
}

// socketQuery is a message with struct inet_diag_req_v2.
type socketQuery struct {
	Header                 unix.NlMsghdr
	Family, Protocol, _, _ uint8
	States                 uint32
	ID                     socketID
}

// socketAnswer is a message with struct inet_diag_msg.
type socketAnswer struct {
	Header              unix.NlMsghdr
	_, State, _, _      uint8
	_                   socketID
	_, _, _, UID, Inode uint32
}

// IsSameUser reports whether a process of this user has the other end of an accepted TCP connection. It serves browsers and curl, which
// cannot read a token by themselves.
func IsSameUser(local, remote net.Addr) bool {
	here, there := tcpAddr(local), tcpAddr(remote)
	if here == nil || there == nil {
		return false
	}
	q := socketQuery{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, ID: socketID{Cookie: ^uint64(0)}}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	source, destination := there.IP, here.IP
	if source.To4() != nil {
		q.Family, source, destination = unix.AF_INET, source.To4(), destination.To4()
	}
	copy(q.ID.Source[:], source)
	copy(q.ID.Destination[:], destination)
	binary.BigEndian.PutUint16(q.ID.SourcePort[:], uint16(there.Port))
	binary.BigEndian.PutUint16(q.ID.DestinationPort[:], uint16(here.Port))
	a, err := q.ask()
	// The kernel may answer with a listener on the same port, or with a closed socket, whose user reads as root.
	return err == nil && a.Header.Type == unix.SOCK_DIAG_BY_FAMILY && a.State == unix.BPF_TCP_ESTABLISHED && a.Inode != 0 && int(a.UID) == os.Geteuid()
}

// tcpAddr returns the TCP address that a stands for, or nil. A listener may have wrapped it in another type.
func tcpAddr(a net.Addr) *net.TCPAddr {
	if a == nil {
		return nil
	}
	parsed, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return nil
	}
	return net.TCPAddrFromAddrPort(parsed)
}

func (q socketQuery) ask() (a socketAnswer, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return a, err
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	if err := binary.Write(kernel, binary.NativeEndian, q); err != nil {
		return a, err
	}
	err = binary.Read(kernel, binary.NativeEndian, &a) // an error message is as long, because it quotes the query
	return a, err
}
