package kernel

import (
	"math/rand/v2"
	"testing"
)

func TestColumns(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	for _, level := range SupportedLevels() {
		for _, width := range []int{1, 8, 20, 64, 256} {
			for _, rows := range []int{0, 1, 5} {
				for _, share := range []float64{0, 0.1, 0.7, 1} {
					var of []int32
					for i := range width {
						if r.Float64() < share {
							of = append(of, int32(i))
						}
					}
					var c Columns
					c.Choose(of, width)
					whole, _ := guarded(r, rows*width)
					picked, intact := guarded(r, rows*len(of))
					level.PickColumns(picked, whole, &c)
					intact(t)
					for i := range rows {
						for j, column := range of {
							if got, want := picked[i*len(of)+j], whole[i*width+int(column)]; got != want {
								t.Fatalf("%v: row %d, column %d of %d: picked %v, want %v", level, i, column, width, got, want)
							}
						}
					}
					sums, intact := guarded(r, len(whole))
					copy(sums, whole)
					level.SpreadColumns(sums, picked, &c)
					intact(t)
					for i := range rows {
						next := 0
						for j := range width {
							want := whole[i*width+j]
							if next < len(of) && int(of[next]) == j {
								want += want
								next++
							}
							if got := sums[i*width+j]; got != want {
								t.Fatalf("%v: row %d, column %d of %d: %v, want %v", level, i, j, width, got, want)
							}
						}
					}
				}
			}
		}
	}
}
