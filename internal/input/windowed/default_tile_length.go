package windowed

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

const day = 24 * time.Hour

// defaultTiles lists the tile lengths from which a window's default is chosen.
var defaultTiles = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 3 * time.Hour, 12 * time.Hour, day, 7 * day,
}

const (
	minTiles = 12 // minimum number of default tiles per window, so that a row reads at most a twelfth more than the window
	maxTiles = 100
)

// Unbounded is the length of a window that looks back without a limit. It is about 50 years.
const Unbounded = 18000 * day

// DefaultWindowLength returns the length of a window that states none, or 0 if it needs one. The previous row may be at any distance.
// A window over the label needs short tiles, because it ends with a whole tile.
func DefaultWindowLength(s *tidemill.Spec, m *tidemill.MemorySpec) time.Duration {
	switch {
	case m.Period > 0 || m.Rows > 0 || m.Exact || m.Lag == "" && m.Since == "":
		return m.Period
	case m.Tile > 0 || DependsOnLabel(s, m):
		return 30 * day
	}
	return Unbounded
}

// DefaultTileLength returns the default tile of a window: its listedTile, or else its evenTile. If it has neither, tile is 0, and near is
// a similar window length that has one.
func DefaultTileLength(within time.Duration) (tile, near time.Duration) {
	if tile, near = listedTile(within); tile == 0 {
		tile = evenTile(within)
	}
	return tile, near
}

// listedTile returns the largest entry of defaultTiles that divides a window and is at most a twelfth of it. tile is 0 if there is none,
// or if the window would have more than 100 tiles. near is then the nearest window length that has such a tile.
func listedTile(within time.Duration) (tile, near time.Duration) {
	coarse := defaultTiles[0]
	for _, t := range defaultTiles {
		if minTiles*t > within {
			break
		}
		coarse = t
		if within%t == 0 {
			tile = t
		}
	}
	if tile > 0 && within/tile <= maxTiles {
		return tile, within
	}
	return 0, min(max(within.Round(coarse), minTiles*coarse), maxTiles*defaultTiles[len(defaultTiles)-1])
}

// longestEvenWindow is the longest window for which evenTile finds a tile.
const longestEvenWindow = 50 * 366 * day

// evenTile returns the longest tile that divides a window into minTiles to maxTiles parts, or 0. It prefers whole days, then whole hours,
// and so on. Every whole number of seconds has such a tile.
func evenTile(within time.Duration) time.Duration {
	if within <= 0 || within > longestEvenWindow {
		return 0
	}
	for _, unit := range []time.Duration{day, time.Hour, time.Minute, time.Second, time.Millisecond} {
		for n := int64(minTiles); n <= maxTiles; n++ {
			if within%(time.Duration(n)*unit) == 0 {
				return within / time.Duration(n)
			}
		}
	}
	return 0
}

// Span formats a duration in short form, such as 1h or 7d.
func Span(d time.Duration) string {
	if d >= day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}
