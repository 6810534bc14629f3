package faultnet

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

const canFindOwners = true

// ownerOf returns the host whose process opened conn, which was accepted on this machine. It returns "" if no host
// opened it, or if that process has closed it.
func ownerOf(conn *net.TCPConn, pids map[string]int) string {
	inode := socketInode(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	if inode == "" {
		return ""
	}
	for host, pid := range pids {
		dir := filepath.Join("/proc", fmt.Sprint(pid), "fd")
		fds, err := os.ReadDir(dir)
		if err != nil {
			continue // the process has exited
		}
		for _, fd := range fds {
			if to, err := os.Readlink(filepath.Join(dir, fd.Name())); err == nil && to == "socket:["+inode+"]" {
				return host
			}
		}
	}
	return ""
}

// socketInode returns the inode of a socket from the kernel's table of IPv4 connections, or "" if it is not listed.
func socketInode(local, remote *net.TCPAddr) string {
	f, err := os.Open("/proc/net/tcp")
	if err != nil {
		return ""
	}
	defer f.Close()
	ends := [2]string{procNetTCPAddr(local), procNetTCPAddr(remote)}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		// The columns are: sl local_address rem_address st tx:rx tr:when retrnsmt uid timeout inode …
		if f := strings.Fields(lines.Text()); len(f) > 9 && [2]string{f[1], f[2]} == ends && f[9] != "0" {
			return f[9]
		}
	}
	return ""
}

// procNetTCPAddr formats an address as in /proc/net/tcp: the IP as a hexadecimal number in native byte order, and then the
// port.
func procNetTCPAddr(a *net.TCPAddr) string {
	return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(a.IP.To4()), a.Port)
}
