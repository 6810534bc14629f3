package ram

import (
	"bufio"
	"bytes"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
)

// Free returns how many bytes there are, or false where the system does not say.
func Free() (int64, bool) { return free(os.DirFS("/")) }

// free reads what Linux tells of the machine, and of the groups that limit the process.
func free(root fs.FS) (int64, bool) {
	machine := fields(root, "proc/meminfo")
	available, known := machine["MemAvailable:"]
	if !known {
		return 0, false
	}
	left := (available + machine["SwapFree:"]) << 10
	for group := groupOf(root); ; group = path.Dir(group) {
		dir := path.Join("sys/fs/cgroup", group)
		most, limited := number(root, dir+"/memory.max")
		used, _ := number(root, dir+"/memory.current")
		if limited {
			// Files that were read count as used, and go when memory is needed.
			left = min(left, max(0, most-used+fields(root, dir+"/memory.stat")["inactive_file"]))
		}
		if group == "." || group == "/" {
			return left, true
		}
	}
}

// groupOf returns the path of the process's group, without a slash before it.
func groupOf(root fs.FS) string {
	text, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return "."
	}
	for line := range strings.Lines(string(text)) {
		if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::/"); ok {
			return path.Clean(group)
		}
	}
	return "."
}

// number reads a file of one number; false: there is none, as where it says max.
func number(root fs.FS, name string) (int64, bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return n, err == nil
}

// fields reads a file of a name and a number a line.
func fields(root fs.FS, name string) map[string]int64 {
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

// Enough reports whether as many bytes are free as somebody needs, by what free says, and how many are. What nobody has collected yet is
// collected before the answer is no. Where the system does not say, there is enough.
func Enough(need int64, free func() (int64, bool)) (left int64, enough bool) {
	left, known := free()
	if known && need > left {
		debug.FreeOSMemory()
		left, known = free()
	}
	return left, !known || need <= left
}

// ForHeap returns by how many bytes the live heap of this process can grow, or false if nothing tells. It respects GOMEMLIMIT.
func ForHeap() (int64, bool) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	live, idle, limit := int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64()), int64(samples[2].Value.Uint64())
	room := max(0, limit-live)
	if free, known := Free(); known {
		return min(room, free+idle), true
	}
	return room, limit < math.MaxInt64
}
