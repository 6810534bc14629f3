package mappedtest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// FailDisk simulates a disk failure. Any later access to a file that is currently mapped from dir causes a memory fault.
func FailDisk(t testing.TB, dir string) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	failed := 0
	for line := range strings.Lines(string(maps)) {
		var first, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &first, &end); err != nil || !strings.Contains(line, dir) {
			continue
		}
		if _, _, errno := syscall.Syscall(syscall.SYS_MPROTECT, first, end-first, syscall.PROT_NONE); errno == 0 {
			failed++
		}
	}
	if failed == 0 {
		t.Fatal("no file is mapped")
	}
}
