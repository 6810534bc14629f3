package ram

import (
	"runtime"
	"testing"
	"testing/fstest"
)

func TestFree(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	machine := file("MemTotal: 900 kB\nMemAvailable: 600 kB\nSwapFree: 100 kB\n")
	for name, c := range map[string]struct {
		root fstest.MapFS
		want int64
	}{
		"nothing is said": {fstest.MapFS{}, -1},
		"no limit":        {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("0::/a/b\n"), "sys/fs/cgroup/a/b/memory.max": file("max\n")}, 700 << 10},
		"an address space": {fstest.MapFS{"proc/meminfo": machine, "proc/self/status": file("VmSize:\t 90 kB\n"),
			"proc/self/limits": file("Max stack size  8388608  unlimited  bytes\nMax address space  102400  unlimited  bytes\n")}, 10 << 10},
		"an unlimited address space": {fstest.MapFS{"proc/meminfo": machine, "proc/self/limits": file("Max address space  unlimited  unlimited  bytes\nMax file locks  5  5\n")}, 700 << 10},
		"a container": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("300000\n"),
			"sys/fs/cgroup/memory.current": file("250000\n"), "sys/fs/cgroup/memory.stat": file("anon 1\ninactive_file 5000\nactive_file 15000\n")}, 70000},
		"a group in a group": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/x\n0::/a/b\n"), "sys/fs/cgroup/a/b/memory.max": file("max\n"),
			"sys/fs/cgroup/a/memory.max": file("1000"), "sys/fs/cgroup/a/memory.current": file("4000")}, 0},
		"version 1 without a limit": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"), "sys/fs/cgroup/memory/memory.stat": file("total_inactive_file 20000\n")}, 700 << 10},
		"a container of version 1": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("5:cpu,cpuacct:/x\n4:memory:/docker/1\n0::/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("300000\n"), "sys/fs/cgroup/memory/memory.usage_in_bytes": file("250000\n"),
			"sys/fs/cgroup/memory/memory.stat": file("inactive_file 1\ntotal_inactive_file 20000\n")}, 70000},
		"a service of version 1": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("5:cpu:/x\n4:hugetlb,memory:/a/b:c\n"),
			"sys/fs/cgroup/memory/a/b:c/memory.limit_in_bytes": file("5000\n"), "sys/fs/cgroup/memory/a/b:c/memory.usage_in_bytes": file("1000\n")}, 4000},
		"a hidden ancestor of version 1": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/task/1\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"), "sys/fs/cgroup/memory/memory.usage_in_bytes": file("1000\n"),
			"sys/fs/cgroup/memory/memory.stat": file("hierarchical_memory_limit 9000\n")}, 8000},
	} {
		got, known := availableBytesOnLinux(c.root)
		if !known {
			got = -1
		}
		if got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if n, known := AvailableBytes(); runtime.GOOS == "linux" && (!known || n <= 0) {
		t.Errorf("here: %d, %v", n, known)
	}
}
