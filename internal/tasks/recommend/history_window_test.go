package recommend

import (
	"strconv"
	"testing"
	"time"
)

func TestWindowForArrivals(t *testing.T) {
	const rows = 10_000
	for _, c := range []struct {
		name        string
		gap         time.Duration // between rows
		user        func(row int) int
		least, most time.Duration
	}{
		{"the same users, fast", time.Millisecond, func(row int) int { return row % 500 }, longestWindow, longestWindow},
		{"new users, slowly", time.Minute, func(row int) int { return row / 5 }, longestWindow, longestWindow},
		{"a new user in five seconds", time.Second, func(row int) int { return row / 5 }, 57 * day, 58 * day},
		{"a new user in 50 ms", 10 * time.Millisecond, func(row int) int { return row / 5 }, 13 * time.Hour, 14 * time.Hour},
		{"a new user in each millisecond", time.Millisecond, func(row int) int { return row }, shortestWindow, shortestWindow},
		{"equal times", 0, func(row int) int { return row }, longestWindow, longestWindow},
	} {
		times, users := make([]int64, rows), make([]string, rows)
		for i := range rows {
			times[i], users[i] = int64(i)*c.gap.Milliseconds(), strconv.Itoa(c.user(i))
		}
		times[rows-7] = 1 << 50 // a wrong clock
		if got := windowForArrivals(times, users); got < c.least || got > c.most {
			t.Errorf("%s: the window is %v, want %v to %v", c.name, got, c.least, c.most)
		}
	}
}
