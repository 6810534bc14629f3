//go:build ignore

// Gen writes two files for a month of a music service. plays.csv is a log of plays: listeners go through albums, return to their
// favourites, and try the hits. offers.csv has songs that were offered to a listener, and whether the listener saved them, which
// depends on the song's genre.
package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"time"
)

const (
	listeners, albums, tracks, genres = 400, 120, 8, 4
	plays, offers                     = 30_000, 12_000
	month                             = 30 * 24 * time.Hour
)

var start = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// A song is a track of an album. The album's number gives its genre.
type song struct{ album, track int }

func (s song) String() string { return fmt.Sprintf("a%03d-%d", s.album, s.track+1) }

func main() {
	r := rand.New(rand.NewPCG(1, 2))
	skewed := func(n int) int { return int(float64(n) * math.Pow(r.Float64(), 2)) }
	timeOf := func(row, rows int) string {
		return start.Add(month / time.Duration(rows) * time.Duration(row)).Format(time.RFC3339)
	}

	heard := make([][]song, listeners)
	log := []byte("ts,user,song\n")
	for row := 0; row < plays; {
		user := skewed(listeners)
		for session := 1 + r.IntN(8); session > 0 && row < plays; session-- {
			next, past := song{skewed(albums), r.IntN(tracks)}, heard[user]
			switch choice := r.Float64(); {
			case len(past) == 0:
			case choice < 0.5 && past[len(past)-1].track < tracks-1:
				next = song{past[len(past)-1].album, past[len(past)-1].track + 1}
			case choice < 0.7:
				next = past[r.IntN(len(past))]
			}
			heard[user] = append(past, next)
			log = fmt.Appendf(log, "%s,u%d,%s\n", timeOf(row, plays), user, next)
			row++
		}
	}

	offered := []byte("ts,user,song,saved\n")
	for row := range offers {
		s, saved := song{skewed(albums), r.IntN(tracks)}, 0
		if r.Float64() < [genres]float64{0.05, 0.15, 0.3, 0.6}[s.album%genres] {
			saved = 1
		}
		offered = fmt.Appendf(offered, "%s,u%d,%s,%d\n", timeOf(row, offers), skewed(listeners), s, saved)
	}

	for name, text := range map[string][]byte{"plays.csv": log, "offers.csv": offered} {
		if err := os.WriteFile(name, text, 0o644); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}
