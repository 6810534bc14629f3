package pipe

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// No label before the offset that labelAges gives is as late as the time asked for. Labels in time order are released nearly up to that time.
func TestLabelAges(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		const step = 10
		var ages labelAges
		var all []int64
		disorder := rapid.SampledFrom([]int64{0, 50}).Draw(rt, "disorder")
		for range rapid.IntRange(1, 200).Draw(rt, "batches") {
			from := len(all)
			for range rapid.IntRange(1, 3).Draw(rt, "labels") {
				all = append(all, int64(len(all))+rapid.Int64Range(0, disorder).Draw(rt, "ahead"))
			}
			ages.add(1, int64(len(all)), all[from:], step)
		}
		if most := (len(all)+int(disorder))/step + 2; len(ages[1]) > most {
			rt.Fatalf("%d marks for %d labels", len(ages[1]), len(all))
		}
		for at := int64(0); at < int64(len(all)); at += 7 {
			offset := ages.olderThan(1, at)
			if slices.ContainsFunc(all[:offset], func(t int64) bool { return t >= at }) || (disorder == 0 && offset < at-2*step) {
				rt.Fatalf("labels before offset %d are released for the time %d", offset, at)
			}
		}
	})
}
