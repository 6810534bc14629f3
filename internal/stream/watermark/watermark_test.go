package watermark

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// One wrong time, too early or too late, has no effect once two more batches have arrived.
func TestOneWrongTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		times := rapid.SliceOfN(rapid.Int64Range(1e12, 2e12), 30, 100).Draw(t, "times")
		slices.Sort(times)
		want, size := slices.Max(times), rapid.IntRange(1, 8).Draw(t, "batch")
		wrong := rapid.SampledFrom([]int64{-1, 1, want + time.Hour.Milliseconds(), 1 << 62}).Draw(t, "wrong")
		times = slices.Insert(times, rapid.IntRange(0, len(times)-3*size).Draw(t, "at"), wrong)
		var (
			trial UnconfirmedNewestTime
			got   int64
		)
		for batch := range slices.Chunk(times, size) {
			got = trial.Add(got, NewestPlausibleTime(batch, 0), 0)
		}
		if got != want {
			t.Fatalf("the newest time is %d, want %d", got, want)
		}
	})
}

func TestOldRowsKeepAConfirmedTime(t *testing.T) {
	if got := NewestPlausibleTime([]int64{2e12, 2e12 - 1, 1e12, 1e12, 1e12, 1e12}, 0); got != 2e12 {
		t.Errorf("after history: %d", got)
	}
	if got := NewestPlausibleTime([]int64{2e12, 2e12 - 3e6, 2e12 - 3e6}, time.Hour); got != 2e12 {
		t.Errorf("after rows that are allowed to be late: %d", got)
	}
}
