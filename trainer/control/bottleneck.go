package control

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/jobs"
)

// This file explains what limits the rate at which a job trains, and which setting lifts the limit.

// keepsUpRounds is the number of full rounds by which a job may be behind its topic, and still count as keeping up.
const keepsUpRounds = 4

// findBottlenecks returns the bounds of a running job. trained has the offset of each lane or partition, and behind the untrained
// rows of each partition, or nil if they are unknown. live may be nil.
func findBottlenecks(a *tidemill.Assignment, live *wire.JobLive, trained tidemill.Cut, behind []int64) (all []jobs.Bottleneck) {
	if a.State != tidemill.JobRunning || live == nil {
		return nil
	}
	add := func(kind, what string) {
		if what != "" {
			all = append(all, jobs.Bottleneck{Kind: kind, What: what})
		}
	}
	lags := tidemill.Cut(behind).Rows() > keepsUpRounds*order.MaxRoundRows(&a.Spec.Train)
	idleWorkers, idleCores := describeIdleWorkers(a, live.Workers, live.MostWorkers), ""
	if lags && idleWorkers == "" {
		rows := trained.Rows() + tidemill.Cut(behind).Rows() - order.JobFirstRank(a)
		idleCores = describeIdleCores(a, len(a.Partitions), live.Cores, rows)
	}
	switch {
	case !lags && live.Workers <= 1:
	case live.OneNode:
		add(jobs.BoundOneNode, "one node: architecture auto has rounds too small to share, so more workers do not make it faster. "+
			"To use them, choose another architecture.kind")
	default:
		add(jobs.BoundLanes, idleWorkers)
		add(jobs.BoundCores, idleCores)
		add(jobs.BoundYoung, describeSmallRounds(a, trained))
	}
	switch {
	case lags:
		add(bottleneck(a, live, idleCores != ""))
	case behind != nil:
		add(jobs.BoundStream, "the stream: the job trains the rows as fast as they arrive")
	}
	return all
}

// lagForMoreWorkers returns the untrained rows of a job that one more worker would make faster, and 0 for any other job. See
// findBottlenecks for the arguments.
func lagForMoreWorkers(a *tidemill.Assignment, live *wire.JobLive, trained tidemill.Cut, behind []int64) int64 {
	if a.State != tidemill.JobRunning || live == nil || live.OneNode {
		return 0
	}
	usable := len(a.Partitions)
	if live.MostWorkers > 0 {
		usable = min(usable, live.MostWorkers)
	}
	if rows, young := rowsOfYoungJob(a, trained); young {
		usable = min(usable, order.LaneCountAt(&a.Spec, rows))
	}
	kind, _ := bottleneck(a, live, false)
	if live.Workers >= usable || kind == jobs.BoundServers || kind == jobs.BoundStream {
		return 0
	}
	return tidemill.Cut(behind).Rows()
}

// countActiveWorkers returns the number of workers that own a lane or partition of the job.
func countActiveWorkers(a *tidemill.Assignment) int {
	members := map[string]bool{}
	for _, o := range a.Partitions {
		members[o.Member] = true
	}
	return len(members)
}

// describeIdleWorkers describes the workers for which a job has no work, or returns "" if there are none. most is the
// number of workers that the job may have, or 0.
func describeIdleWorkers(a *tidemill.Assignment, workers, most int) string {
	t, parts := &a.Spec.Train, len(a.Partitions)
	switch {
	case most > 0 && most < min(workers, parts):
		return fmt.Sprintf("train.parallelism: it keeps the job on %d of %d workers. Raise it, or leave it out", most, workers)
	case parts >= workers:
		return ""
	case t.Lanes == 0:
		return fmt.Sprintf("partitions: %d of %d workers have none. %s", workers-parts, workers, adviseMoreLanes(a, workers))
	}
	return fmt.Sprintf("lanes: %d of %d workers have no lane, because the job has %d. %s", workers-parts, workers, t.Lanes, adviseMoreLanes(a, workers))
}

// adviseMoreLanes returns the advice for a job that is to use a number of workers or cores.
func adviseMoreLanes(a *tidemill.Assignment, workers int) string {
	s := &a.Spec
	lanes := fmt.Sprintf("train.lanes: %d", workers)
	if s.Train.Order == tidemill.OrderOff {
		return "Add partitions to the topic, or submit the job without train.order and with " + lanes
	}
	if windowed.KeepsStatePerKey(s) && s.Train.Staleness != 0 {
		lanes += ", and without train.staleness"
	}
	return "Submit it with " + lanes
}

// rowsOfYoungJob returns the rows that a job with lanes has trained, and whether its rounds are still too small for all lanes.
func rowsOfYoungJob(a *tidemill.Assignment, trained tidemill.Cut) (rows int64, young bool) {
	lanes := len(a.Lanes)
	if lanes < 2 || len(trained) < lanes {
		return 0, false
	}
	rows = max(0, trained[:lanes].Rows()-order.JobFirstRank(a))
	return rows, rows < order.RowsUntilAllLanesUsed(&a.Spec)
}

// describeSmallRounds describes a job whose rounds do not use all its lanes yet, and returns "" for any other.
func describeSmallRounds(a *tidemill.Assignment, trained tidemill.Cut) string {
	rows, young := rowsOfYoungJob(a, trained)
	if !young {
		return ""
	}
	return fmt.Sprintf("its age: the job is too young for its lanes. A round uses %d of %d, and all of them after %d more rows. "+
		"A larger train.first_batch skips the smallest rounds, but the young model then learns more slowly",
		order.LaneCountAt(&a.Spec, rows), len(a.Lanes), order.RowsUntilAllLanesUsed(&a.Spec)-rows)
}

// bottleneck names the part of the cluster that takes the most time, for a job that is behind its topic. It goes by the
// worker that computes the most, because the others also wait for that one. idleCores is true if the job has too
// few lanes for the workers' cores.
func bottleneck(a *tidemill.Assignment, live *wire.JobLive, idleCores bool) (kind, what string) {
	var busiest wire.WorkerTimeBreakdown
	for _, s := range live.Spent {
		if percentOfTotal(s, s.Computing) > percentOfTotal(busiest, busiest.Computing) || computeAndWaitTime(busiest) == 0 {
			busiest = s
		}
	}
	switch s := busiest; {
	case computeAndWaitTime(s) == 0:
		return "", ""
	case s.OnRows > s.Computing+s.OnServers:
		return jobs.BoundStream, fmt.Sprintf("the stream: the workers wait for rows %d %% of the time. "+
			"Give the nodes with the roles stream and trainer more cores or a faster network", percentOfTotal(s, s.OnRows))
	case s.OnServers > s.Computing:
		return jobs.BoundServers, fmt.Sprintf("the servers: the workers wait for them %d %% of the time. %s", percentOfTotal(s, s.OnServers), adviseMoreServers(a, live))
	}
	return jobs.BoundWorkers, fmt.Sprintf("the workers: the busiest computes %d %% of the time. %s", percentOfTotal(busiest, busiest.Computing), adviseMoreWorkers(a, live, idleCores))
}

func adviseMoreServers(a *tidemill.Assignment, live *wire.JobLive) string {
	switch n := a.Spec.Train.PS; {
	case live.OneNode:
		return "Run the roles worker and ps in one process, on a faster machine"
	case n > 0:
		return fmt.Sprintf("Raise train.ps (now %d), or train.batch. %s", n, largeRoundsCaveat)
	}
	return "Add nodes with the role ps, or raise train.batch. " + largeRoundsCaveat
}

func adviseMoreWorkers(a *tidemill.Assignment, live *wire.JobLive, idleCores bool) string {
	parts, active := len(a.Partitions), countActiveWorkers(a)
	corePerLane := live.Cores >= parts && active == live.Workers
	switch {
	case live.OneNode:
		return "Use a faster machine"
	case idleCores:
		return "More lanes would use their idle cores"
	case active < parts && !corePerLane:
		return "Add workers, or give them more cores; if they have --slots, raise it"
	default:
		return adviseMoreLanes(a, 2*parts) + ", and give each lane a core"
	}
}

func computeAndWaitTime(s wire.WorkerTimeBreakdown) time.Duration {
	return s.Computing + s.OnServers + s.OnRows
}

func percentOfTotal(s wire.WorkerTimeBreakdown, part time.Duration) int {
	return int(100 * part / max(1, computeAndWaitTime(s)))
}
