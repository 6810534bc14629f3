package windowed

import (
	"fmt"
	"strings"
	"time"
)

const day = 24 * time.Hour

// usual are the tiles that windows get by themselves.
var usual = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 3 * time.Hour, 12 * time.Hour, day, 7 * day,
}

const (
	fewestTiles = 12 // of a window whose job names no tile: a row then sees at most a twelfth more than the window
	mostTiles   = 100
)

// Tile returns the tile of a window: the largest usual one that divides it and is at most a twelfth of it. It is 0 where there
// is none, or where the window would have more than 100; near is then the nearest window that has one.
func Tile(within time.Duration) (tile, near time.Duration) {
	coarse := usual[0]
	for _, t := range usual {
		if fewestTiles*t > within {
			break
		}
		coarse = t
		if within%t == 0 {
			tile = t
		}
	}
	if tile > 0 && within/tile <= mostTiles {
		return tile, within
	}
	return 0, min(max(within.Round(coarse), fewestTiles*coarse), mostTiles*usual[len(usual)-1])
}

// Span writes a duration as people do: 1h, 7d.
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
