package ps

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/core"
)

// BenchmarkRound applies rounds push by push and summed, in turns, to two jobs with default optimizers.
// A row has 30 ids, each from a column of its own with a Zipf law; the columns have 16 to 262,144 values. Every push follows its
// pull, which is not timed. The benchmark reports the processor time of a round in both ways, their ratio, and the share of
// the pushed ids that are distinct in their round.
func BenchmarkRound(b *testing.B) {
	for _, m := range []struct{ name, keys string }{
		{"logistic", "architecture: {kind: logistic}"},
		{"deepfm", "architecture: {kind: deepfm}"},
		{"deepfm-mean", "architecture: {kind: deepfm}\ntrain: {reduction: mean}"},
	} {
		for _, size := range []struct{ pushes, rows int }{{8, 512}, {8, 4}, {1024, 4}} {
			b.Run(fmt.Sprintf("%s/%dx%d", m.name, size.pushes, size.rows), func(b *testing.B) { benchRound(b, m.keys, size.pushes, size.rows) })
		}
	}
}

func benchRound(b *testing.B, keys string, pushes, rows int) {
	jobs := [2]*job{sumJob(sumModel(b, keys), tidemill.DefaultShards), sumJob(sumModel(b, keys), tidemill.DefaultShards)}
	rng := rand.New(rand.NewPCG(1, 2))
	var columns []*rand.Zipf
	for c := range 30 {
		columns = append(columns, rand.NewZipf(rng, 1.05, 1, 16<<(c/2)-1))
	}
	rounds := make([][]core.Effect, 8)
	blocks := randomPush(rng, jobs[0].model, 0, 1, nil).Blocks
	for r := range rounds {
		var round []*wire.PushRequest
		for p := range pushes {
			var ids []uint64
			for c, column := range columns {
				for range rows {
					ids = append(ids, tidemill.Mix(column.Uint64()<<8|uint64(c)))
				}
			}
			slices.Sort(ids)
			ids = slices.Compact(ids)
			sortByShard(ids, tidemill.DefaultShards)
			req := randomPush(rng, jobs[0].model, p, int64(rows), ids)
			if pushes > 8 {
				req.Blocks = blocks // the pushes share their blocks, to save memory
			}
			round = append(round, req)
		}
		rounds[r] = applyEffects(jobs[0], 0, round)
	}
	var reply wire.PullReply
	var spent [2]time.Duration
	run := func(round []core.Effect) {
		for _, i := range rng.Perm(len(jobs)) { // random order, because the job that runs second finds the pushes in the processor's cache
			j := jobs[i]
			for _, e := range round {
				pullFor(b, j, e.Payload.(*Pushed).PushRequest, &reply)
			}
			start := cpu(b)
			step := [...]int{1, len(round)}[i]
			for pushes := range slices.Chunk(round, step) {
				j.applyRound(pushes)
			}
			spent[i] += cpu(b) - start
		}
	}
	for _, round := range rounds {
		run(round) // an untimed first pass inserts the rows
	}
	spent = [2]time.Duration{}
	n := 0
	for ; b.Loop(); n++ {
		run(rounds[n%len(rounds)])
	}
	b.ReportMetric(float64(spent[0].Microseconds())/float64(n), "each-cpu-µs")
	b.ReportMetric(float64(spent[1].Microseconds())/float64(n), "summed-cpu-µs")
	b.ReportMetric(float64(spent[1])/float64(spent[0]), "ratio")
	b.ReportMetric(float64(jobs[1].pushed)/float64(jobs[0].pushed), "distinct")
	b.ReportMetric(0, "ns/op")
}
