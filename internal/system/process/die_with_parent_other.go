//go:build !linux

package process

import "syscall"

// dieWithParent returns nil, because only Linux can kill a child with its parent. Elsewhere, callers must kill their
// children.
func dieWithParent() *syscall.SysProcAttr { return nil }
