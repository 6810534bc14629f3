package sim

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// lane models the type of the same name in package worker. A lane is one share of the log that results from merging the
// topic's partitions. The type maps the lane's own offsets to rows of the topic.
type lane struct {
	number int
	parts  order.PartitionLaneMap
	runs   []laneRowsOfRun // consecutive runs of rounds that the trainer has granted, starting with the one being trained
	end    int64           // offset after the last run
}

// laneRowsOfRun holds the rows that one lane trains in a run, a sequence of rounds that the trainer grants at once.
type laneRowsOfRun struct {
	tidemill.Range
	span  order.Span
	share order.Share
}

// addGrantedRows appends the rows that the trainer has granted to the lane, unless the lane already has them or an earlier grant
// was lost. The argument done is the offset below which the lane has trained all rows.
func (l *lane) addGrantedRows(g *wire.Grant, done int64) error {
	part, _ := g.Run.Part(l.number)
	run := laneRowsOfRun{tidemill.Range{First: part.First, Next: part.First + g.Run.Count*part.Step}, g.Order, order.LaneShareOf(&g.Run, l.number, l.parts.Lanes)}
	if g.Order.Rows != g.Run.Count*run.share.Every || len(g.Order.From) > len(l.parts.Topic) {
		return fmt.Errorf("the order of a grant for lane %d does not fit its rounds or the topic: %w", l.number, tidemill.ErrCorrupt)
	}
	l.runs = slices.DeleteFunc(l.runs, func(r laneRowsOfRun) bool { return r.Next <= done })
	if run.First <= l.end && l.end < run.Next {
		l.runs, l.end = append(l.runs, run), run.Next
	}
	return nil
}

// grantedRunAtOffset returns the granted run of rounds that contains the given offset of the lane.
func (l *lane) grantedRunAtOffset(offset int64) *laneRowsOfRun {
	return &l.runs[slices.IndexFunc(l.runs, func(r laneRowsOfRun) bool { return offset < r.Next })]
}

// rankOfOffset converts an offset of the lane, which must have been granted, to its position in the merged log.
func (l *lane) rankOfOffset(offset int64) int64 {
	run := l.grantedRunAtOffset(offset)
	return run.span.Rank + run.share.Rank(offset-run.First)
}

// readBatch reads the rows of a batch from the broker. If the job merges its partitions, it reads a range of each partition
// and puts the rows in the order of the merged log.
func (k *workerNode) readBatch(l *workerLoop, batch tidemill.Range, active func() bool, done func(rows []uint64, err error)) {
	if l.lane == nil {
		k.w.broker.read(k.n, k.w.logIndexOfPartition(l.source), batch, active, done)
		return
	}
	var ranks []int64
	for offset := batch.First; offset < batch.Next; offset++ {
		ranks = append(ranks, l.lane.rankOfOffset(offset))
	}
	span := l.lane.grantedRunAtOffset(batch.First).span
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
