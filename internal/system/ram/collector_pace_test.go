package ram

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

func TestPercent(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		heap          string
		live, scanned uint64
		want          int
	}{
		{"none", 0, 0, 100},
		{"small", 20 * mb, mb, 100},
		{"of pointers", 1000 * mb, 900 * mb, 50},
		{"a small table", 96 * mb, 4 * mb, 25},
		{"tables and many goroutines", 1000 * mb, 150 * mb, 30},
		{"a huge table", 100_000 * mb, 20 * mb, 10},
	} {
		if got := gcPercent(c.live, c.scanned, 0); got != c.want {
			t.Errorf("%s: %d, want %d", c.heap, got, c.want)
		}
	}
	if got := gcPercent(60*mb, 80*mb, 40*mb); got != 30 {
		t.Errorf("with many stacks: %d, want 30, by which the heap grows by half", got)
	}
}

func TestBusyPercent(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		heap         string
		live, stacks uint64
		free         int64 // 0 if unknown
		want         int
	}{
		{"of an idle node", 12 * mb, mb, 1000 * mb, 0},
		{"small", 32 * mb, 0, 1000 * mb, 300},
		{"small, with many stacks", 32 * mb, 32 * mb, 1000 * mb, 150},
		{"small, with unknown free memory", 48 * mb, 0, 0, 200},
		{"small, near a memory limit", 32 * mb, 0, 100 * mb, 0},
		{"of medium size", 192 * mb, 0, 1000 * mb, 50},
		{"large", 1000 * mb, 0, 1000 * mb, 9},
	} {
		if got := busyPercent(c.live, c.stacks, func() (int64, bool) { return c.free, c.free > 0 }); got != c.want {
			t.Errorf("a heap %s: %d, want %d", c.heap, got, c.want)
		}
	}
}

func TestTheSettingFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	PaceCollector()
	becomes := func(least, most uint64, step func()) {
		t.Helper()
		setting := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for end := time.Now().Add(time.Minute); ; step() {
			metrics.Read(setting)
			if got := setting[0].Value.Uint64(); least <= got && got <= most {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("GOGC is %d, want %d to %d", setting[0].Value.Uint64(), least, most)
			}
		}
	}
	table := make([]float32, 64<<20)
	becomes(35, 38, runtime.GC) // a busy process gets 96 MB of headroom
	runtime.KeepAlive(table)
	becomes(goPercent, goPercent, runtime.GC)
	// A small heap may quadruple, but only until a second has passed without a collection.
	table = make([]float32, 8<<20)
	becomes(270, 300, runtime.GC)
	poll := time.Tick(10 * time.Millisecond)
	becomes(70, 75, func() { <-poll })
	runtime.KeepAlive(table)
}
