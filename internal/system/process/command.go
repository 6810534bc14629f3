package process

import "os/exec"

// Command is like exec.Command, but the child is killed when this process ends for any reason.
func Command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = dieWithParent()
	return cmd
}
