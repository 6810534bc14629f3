package warmstart

import "testing"

func TestEndOfTimesIgnoresWrongClocks(t *testing.T) {
	const minute, day = 60_000, 24 * 3600_000
	var times []int64
	for i := range int64(100) {
		times = append(times, i*minute)
	}
	for name, c := range map[string]struct {
		more []int64
		want int64
	}{
		"regular":      {nil, 99 * minute},
		"a long pause": {[]int64{600 * minute}, 600 * minute},
		"wrong clocks": {[]int64{300 * day, 900 * day}, 99 * minute},
	} {
		if got := EndOfTimes(append(times[:100:100], c.more...)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestUsualPauseIgnoresTwoWrongTimes(t *testing.T) {
	if got := UsualPause([]int64{-5000, 0, 0, 1, 4, 6, 9000}); got != 3 {
		t.Errorf("got %d, want 3", got)
	}
}
