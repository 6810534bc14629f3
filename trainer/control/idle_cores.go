package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file advises the user to raise train.lanes, the number of batches that a job trains in parallel, if the workers have
// many more cores than the job can use.

const (
	// coresPerLane is the number of cores that each of a job's parallel batches (lanes) can keep busy. It exceeds 1, because the engine
	// and the parameter servers also use idle cores.
	coresPerLane = 2
	// mostAdvisedLanes is the highest number of parallel batches (train.lanes) that is ever advised. It has not been measured how a higher
	// number affects the loss.
	mostAdvisedLanes = 32
	// fewestLaneRows is the batch size below which waking another core costs more than it saves.
	fewestLaneRows = 128
	// fewestJobRows is the number of rows below which a job ends within seconds, and is not worth submitting again.
	fewestJobRows = 250_000
)

// describeIdleCores returns a message that advises training more batches in parallel (train.lanes), or "" if that would not speed up the
// job. parts is the job's number of lanes or partitions. rows is the number of rows that it will have trained once it reaches the end of
// its topic.
func describeIdleCores(a *tidemill.Assignment, parts, cores int, rows int64) string {
	t := &a.Spec.Train
	small := t.Batch < fewestLaneRows || rows < fewestJobRows
	if small || cores <= coresPerLane*parts || !gainsFromMoreLanes(&a.Spec) {
		return ""
	}
	wider := a.Spec
	wider.Train.Lanes = min(cores, mostAdvisedLanes)
	if t.Round > 0 {
		wider.Train.Lanes = min(wider.Train.Lanes, t.Round/max(fewestLaneRows, t.MinBatch))
	}
	// A job raises its number of parallel batches gradually as it trains. Advise a higher limit only if the job would then run more batches
	// in parallel than it can now, for at least half of its rows.
	if wider.Train.Lanes <= parts || order.LaneCountAt(&wider, rows/2) <= parts {
		return ""
	}
	what := fmt.Sprintf("idle cores: the workers can compute %d batches at once, but a round of the job has only %d. %s",
		cores, parts, adviseMoreLanes(a, wider.Train.Lanes))
	if t.Round == 0 {
		what += ". " + largeRoundsCaveat
	}
	return what
}

// gainsFromMoreLanes reports whether it makes sense to advise a job to train more batches in parallel (lanes). The job must train on CPUs,
// and have no setting whose effect depends on the number of lanes, such as gradient clipping.
func gainsFromMoreLanes(s *tidemill.Spec) bool {
	mayUseGPUs, _ := engine.GPUs(s)
	return s.Architecture.Kind != tidemill.Auto && s.Optimizer.ClipNorm == 0 && s.Train.Staleness == 0 && !mayUseGPUs
}

// warnOfIdleCores returns a note if more parallel batches (train.lanes) would train the rows that are already in the topic faster.
func (j *placedJob) warnOfIdleCores(ctx context.Context) (string, error) {
	members, err := jobrecord.SessionLeases(ctx, j.svc.cfg.Sessions)
	if err != nil {
		return "", err
	}
	cores := 0
	for _, l := range members {
		if slices.Contains(l.Roles, "worker") && !l.Leaving {
			cores += l.WorkerCores()
		}
	}
	t := &j.a.Spec.Train
	parts, end := t.Lanes, j.info.Next
	if parts == 0 {
		parts = j.info.Partitions
	}
	if t.End != nil {
		end = t.End
	}
	rows := end.Rows() - order.JobFirstRank(&j.a)
	if end.Rows() > j.a.Cut.Rows() {
		return describeIdleCores(&j.a, parts, cores, rows), nil
	}
	return "", nil
}
