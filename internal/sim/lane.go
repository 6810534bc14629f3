package sim

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/wire"
)

// lane maps a lane's offsets to rows of the topic, as the lane of package worker does.
type lane struct {
	number int
	parts  order.Parts
	runs   []laneRun // consecutive granted runs, starting with the one being trained
	end    int64     // offset after the last run
}

// laneRun is a lane's share of a granted run.
type laneRun struct {
	tidemill.Range
	span  order.Span
	share order.Share
}

// add appends the rows of a grant, unless the lane already has them or an earlier grant was lost. done is the offset
// below which the lane has trained all rows.
func (l *lane) add(g *wire.Grant, done int64) error {
	part, _ := g.Run.Part(l.number)
	run := laneRun{tidemill.Range{First: part.First, Next: part.First + g.Run.Count*part.Step}, g.Order, order.ShareOf(&g.Run, l.number, l.parts.Lanes)}
	if g.Order.Rows != g.Run.Count*run.share.Every || len(g.Order.From) > len(l.parts.Topic) {
		return fmt.Errorf("the order of a grant for lane %d does not fit its rounds or the topic: %w", l.number, tidemill.ErrCorrupt)
	}
	l.runs = slices.DeleteFunc(l.runs, func(r laneRun) bool { return r.Next <= done })
	if run.First <= l.end && l.end < run.Next {
		l.runs, l.end = append(l.runs, run), run.Next
	}
	return nil
}

// runAt returns the run that holds a granted offset.
func (l *lane) runAt(offset int64) *laneRun {
	return &l.runs[slices.IndexFunc(l.runs, func(r laneRun) bool { return offset < r.Next })]
}

// rank returns the rank of a granted offset.
func (l *lane) rank(offset int64) int64 {
	run := l.runAt(offset)
	return run.span.Rank + run.share.Rank(offset-run.First)
}

// read reads the rows of a loop's batch from the broker. For a lane, it reads a range of each partition and orders the
// rows by rank.
func (k *workerNode) read(l *loop, batch tidemill.Range, active func() bool, done func(rows []uint64, err error)) {
	if l.lane == nil {
		k.w.broker.read(k.n, k.w.logOf(l.source), batch, active, done)
		return
	}
	var ranks []int64
	for offset := batch.First; offset < batch.Next; offset++ {
		ranks = append(ranks, l.lane.rank(offset))
	}
	span := l.lane.runAt(batch.First).span
	from, to := span.CutAt(ranks[0]), span.CutAt(ranks[len(ranks)-1]+1)
	pieces, missing := make([][]uint64, len(from)), len(ranks)
	for p := range from {
		if from[p] == to[p] {
			continue
		}
		k.w.broker.read(k.n, k.w.topic[p], tidemill.Range{First: from[p], Next: to[p]}, active, func(piece []uint64, err error) {
			if err != nil {
				done(nil, err)
				return
			}
			if pieces[p], missing = piece, missing-len(piece); missing > 0 {
				return
			}
			var rows []uint64
			for p, offset := range span.Locate(ranks) {
				rows = append(rows, pieces[p][offset-from[p]])
			}
			done(rows, nil)
		})
	}
}
