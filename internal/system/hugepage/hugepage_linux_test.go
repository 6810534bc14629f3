package hugepage

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"unsafe"
)

// flags returns the VmFlags in /proc/self/smaps of the mapping that contains an address.
func flags(t *testing.T, at uintptr) string {
	t.Helper()
	all, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	in := false
	for line := range strings.Lines(string(all)) {
		var from, to uintptr
		if n, _ := fmt.Sscanf(line, "%x-%x ", &from, &to); n == 2 {
			in = from <= at && at < to
		}
		if rest, ok := strings.CutPrefix(line, "VmFlags:"); ok && in {
			return rest + " "
		}
	}
	t.Fatal("no mapping has the address")
	return ""
}

func TestAdvise(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("this Linux has no transparent huge pages")
	}
	s := make([]float32, 1<<20)
	Advise(s)
	for _, i := range []int{0, len(s) / 2, len(s) - 1} {
		if f := flags(t, uintptr(unsafe.Pointer(&s[i]))); !strings.Contains(f, " hg ") {
			t.Errorf("element %d lies where no large pages are asked for: flags%s", i, f)
		}
	}
	for i, v := range s {
		if v != 0 {
			t.Fatalf("element %d became %v", i, v)
		}
	}
	Advise([]int(nil))
}
