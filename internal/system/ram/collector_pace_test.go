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

func TestTheSettingFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	PaceCollector()
	becomes := func(want uint64) {
		t.Helper()
		setting := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for end := time.Now().Add(time.Minute); ; runtime.GC() {
			metrics.Read(setting)
			if setting[0].Value.Uint64() == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("GOGC is %d, want %d", setting[0].Value.Uint64(), want)
			}
		}
	}
	table := make([]float32, 64<<20)
	becomes(minPercent)
	runtime.KeepAlive(table)
	becomes(goPercent)
}
