package ram

import (
	"bufio"
	"bytes"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
)

// AvailableBytes returns the number of bytes of memory still available to this process. It returns false if the system does not
// report it.
func AvailableBytes() (int64, bool) { return availableBytesOnLinux(os.DirFS("/")) }

// availableBytesOnLinux implements AvailableBytes for Linux. It reads /proc/meminfo, the limits of the process's cgroup and its
// ancestors, and the limit on its address space.
func availableBytesOnLinux(root fs.FS) (int64, bool) {
	machine := readKeyValueFile(root, "proc/meminfo")
	available, known := machine["MemAvailable:"]
	if !known {
		return 0, false
	}
	left := min((available+machine["SwapFree:"])<<10, availableAddressSpace(root))
	for _, h := range memoryHierarchies {
		left = min(left, h.availableBytes(root))
	}
	return left, true
}

// availableAddressSpace returns the bytes that the limit of ulimit -v leaves, or math.MaxInt64 if there is no limit.
func availableAddressSpace(root fs.FS) int64 {
	text, _ := fs.ReadFile(root, "proc/self/limits") // without the file, no limit is found
	_, line, _ := strings.Cut(string(text), "Max address space")
	var limit int64
	if _, err := fmt.Sscan(line, &limit); err != nil {
		return math.MaxInt64
	}
	return max(0, limit-readKeyValueFile(root, "proc/self/status")["VmSize:"]<<10)
}

// memoryHierarchy names the files in which a version of cgroups reports memory.
type memoryHierarchy struct {
	controller   string // the hierarchy's controller in /proc/self/cgroup; empty for version 2
	mount        string
	limit, usage string // names of files in a group's directory
	statPrefix   string // prefix of the keys in memory.stat that include the group's descendants
}

// memoryHierarchies describes cgroups of version 2 and version 1. A system limits memory with at most one of them.
var memoryHierarchies = []memoryHierarchy{
	{"", "sys/fs/cgroup", "memory.max", "memory.current", ""},
	{"memory", "sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_"},
}

// availableBytes returns the bytes that the limits of the process's group and its ancestors leave, or math.MaxInt64 if
// there is no limit. Groups without a directory are skipped, because a container sees its own group at the mount point.
func (h memoryHierarchy) availableBytes(root fs.FS) int64 {
	left := int64(math.MaxInt64)
	for group := h.groupPath(root); ; group = path.Dir(group) {
		dir := path.Join(h.mount, group)
		if most, limited := readIntFile(root, path.Join(dir, h.limit)); limited {
			stat := readKeyValueFile(root, path.Join(dir, "memory.stat"))
			// Version 1 also reports the limit of ancestors that a container cannot see.
			if inherited, ok := stat["hierarchical_memory_limit"]; ok {
				most = min(most, inherited)
			}
			used, _ := readIntFile(root, path.Join(dir, h.usage))
			// The pages of files count as used, but the kernel reclaims them when memory is needed. Active pages
			// are subtracted too, because mapped tables can fill the whole limit with them.
			used = max(0, used-stat[h.statPrefix+"inactive_file"]-stat[h.statPrefix+"active_file"])
			left = min(left, max(0, most-used))
		}
		if group == "." || group == "/" {
			return left
		}
	}
}

// groupPath returns the path of the process's group in the hierarchy, without a leading slash.
func (h memoryHierarchy) groupPath(root fs.FS) string {
	text, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return "."
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // the hierarchy's number, its controllers, and the path
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), h.controller) {
			return path.Clean(strings.TrimPrefix(fields[2], "/"))
		}
	}
	return "."
}

// readIntFile reads a file that holds one integer. It returns false if the file is missing or holds something else, such as
// "max".
func readIntFile(root fs.FS, name string) (int64, bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return n, err == nil
}

// readKeyValueFile reads a file in which each line has a name and a number.
func readKeyValueFile(root fs.FS, name string) map[string]int64 {
	all := map[string]int64{}
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return all
	}
	for s := bufio.NewScanner(bytes.NewReader(text)); s.Scan(); {
		if words := strings.Fields(s.Text()); len(words) > 1 {
			if n, err := strconv.ParseInt(words[1], 10, 64); err == nil {
				all[words[0]] = n
			}
		}
	}
	return all
}

// OwnBytes returns the memory of a process that the system cannot reclaim, which excludes the pages of files. It returns
// false if the system does not report it.
func OwnBytes(pid int) (int64, bool) {
	status := readKeyValueFile(os.DirFS("/"), path.Join("proc", strconv.Itoa(pid), "status"))
	anonymous, known := status["RssAnon:"]
	return (anonymous + status["RssShmem:"]) << 10, known
}

// HasEnoughFree reports whether need bytes are available according to free, and how many are. Before it reports a shortage, it
// collects garbage and measures again. If free memory is unknown, it reports that there is enough.
func HasEnoughFree(need int64, free func() (int64, bool)) (left int64, enough bool) {
	left, known := free()
	if known && need > left {
		debug.FreeOSMemory()
		left, known = free()
	}
	return left, !known || need <= left
}

// AvailableForHeap returns by how many bytes the live heap of this process can grow, taking GOMEMLIMIT into account. It returns
// false if no limit is known.
func AvailableForHeap() (int64, bool) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	live, idle, limit := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64()), int64(samples[2].Value.Uint64())
	room := max(0, limit-live)
	if free, known := AvailableBytes(); known {
		return min(room, free+idle), true
	}
	return room, limit < math.MaxInt64
}
