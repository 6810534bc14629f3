package bench

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// This file has the phases of Large in which the cluster runs.

// largePoll is the time between two requests to the replica.
const largePoll = 37 * time.Millisecond // the interval between appends is deliberately not a multiple of this value

// measureSecondsUntil polls until done reports true, and returns the seconds that this took.
func (l *largeModelRun) measureSecondsUntil(ctx context.Context, what string, done func() bool) (float64, error) {
	began := time.Now()
	for !done() {
		if err := l.feed.fatalError(); err != nil {
			return 0, err
		}
		if !retry.Sleep(ctx, 3*largePoll) {
			return 0, wrapContextError(ctx, "waiting for "+what)
		}
	}
	return time.Since(began).Seconds(), nil
}

// fill trains until the embedding table has its full size, starts the stream, and waits until a version with the whole
// table serves.
func (l *largeModelRun) fill(ctx context.Context) error {
	rows := l.tableRows / workload.Categories
	if err := l.feed.appendRowsWithNewIDs(ctx, rows); err != nil {
		return err
	}
	if _, err := l.job.leader.Submit(ctx, &jobs.Submission{YAML: []byte(l.spec()), File: "job.yaml"}); err != nil {
		return err
	}
	var failed error
	trained, err := l.measureSecondsUntil(ctx, "the table", func() bool {
		st, err := l.job.status(ctx)
		failed = err
		return st.Examples >= rows || st.State == tidemill.JobFailed
	})
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	l.logf("the table is filled after %.0f s", trained)
	l.feed.start(ctx, l.Rate)
	served, err := l.measureSecondsUntil(ctx, "a version of the whole table", func() bool {
		stored, _ := l.feed.queryReplica(ctx)
		return stored > rows
	})
	l.report.Add("fill/"+l.name, rows, map[string]float64{"trained-s": trained, "served-s": trained + served})
	return err
}

// measureSteadyState measures freshness, the store's traffic and the memory of each role.
func (l *largeModelRun) measureSteadyState(ctx context.Context) error {
	l.logf("measuring for %v", l.Lasts)
	f := l.job.fleet
	trainer := f.nodesWithRole(node.RoleTrainer)[0].pid()
	seen := map[string]bool{}
	recordNewStoreFiles(f.storeDir(), seen)
	var versions, others int64
	var ages []float64
	began, cpu := time.Now(), cpuSecondsOf(trainer)
	for walked := began; walked.Sub(began) < l.Lasts; {
		if !retry.Sleep(ctx, largePoll) {
			return ctx.Err()
		}
		_, known := l.feed.queryReplica(ctx)
		ages = append(ages, l.feed.oldestUnlearnedAge(known).Seconds())
		if time.Since(walked) > time.Second {
			v, o := recordNewStoreFiles(f.storeDir(), seen)
			versions, others, walked = versions+v, others+o, time.Now()
		}
	}
	hours := time.Since(began).Hours()
	l.report.Add("steady/"+l.name, int64(len(ages)), map[string]float64{
		"age-p50-s": report.Median(ages), "age-p99-s": report.Quantile(ages, 0.99),
		"store-GB/h": float64(versions+others) / 1e9 / hours, "versions-GB/h": float64(versions) / 1e9 / hours,
		"trainer-cores": (cpuSecondsOf(trainer) - cpu) / hours / 3600,
	})
	ownPeaks := l.ownPeaks()
	for _, role := range []string{node.RoleTrainer, node.RolePS, node.RoleServing, node.RoleWorker, node.RoleStream} {
		var resident, peak, own, ownPeak int64
		for _, s := range f.nodesWithRole(role) {
			resident, peak = max(resident, residentBytesOf(s.pid())), max(peak, peakRSSOf(s.pid()))
			now, _ := ram.OwnBytes(s.pid())
			own, ownPeak = max(own, now), max(ownPeak, ownPeaks[s.pid()], now)
		}
		l.report.Add("memory/"+l.name+"/role="+role, 1, map[string]float64{
			"resident-MB": megabytes(resident), "peak-MB": megabytes(peak), "own-MB": megabytes(own), "own-peak-MB": megabytes(ownPeak),
		})
	}
	return l.feed.fatalError()
}

// recordNewStoreFiles adds the files of a store to seen. It returns the total size of the new files, separately for models and for
// all other files.
func recordNewStoreFiles(store string, seen map[string]bool) (models, others int64) {
	_ = filepath.WalkDir(store, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || seen[path] || filepath.Base(filepath.Dir(path)) == ".tmp" {
			return nil //nolint:nilerr // files are deleted while the store is walked
		}
		if info, err := d.Info(); err == nil {
			seen[path] = true
			if strings.HasPrefix(path, filepath.Join(store, "models")) {
				models += info.Size()
			} else {
				others += info.Size()
			}
		}
		return nil
	})
	return models, others
}

// measureRecovery restarts the replica and then the trainer, and measures the time until answers are fresh again.
func (l *largeModelRun) measureRecovery(ctx context.Context) error {
	f := l.job.fleet
	restart := func(role string) (float64, error) {
		s, began := f.nodesWithRole(role)[0], time.Now()
		s.kill()
		if err := f.launchAndAwaitReady(ctx, s); err != nil {
			return 0, err
		}
		rows := l.feed.appendedRows()
		_, err := l.measureSecondsUntil(ctx, "fresh answers after a restart of "+role, func() bool {
			_, known := l.feed.queryReplica(ctx)
			return known > rows
		})
		return time.Since(began).Seconds(), err
	}
	replica, err := restart(node.RoleServing)
	if err != nil {
		return err
	}
	before := map[int]int64{}
	for _, s := range f.nodesWithRole(node.RolePS) {
		before[s.pid()] = residentBytesOf(s.pid())
		process.ResetPeakMemory(s.pid())
	}
	rewind, err := restart(node.RoleTrainer)
	if err != nil {
		return err
	}
	m := map[string]float64{"replica-s": replica, "rewind-s": rewind}
	for pid, resident := range before {
		if resident > 0 {
			m["ps-peak-ratio"] = max(m["ps-peak-ratio"], float64(peakRSSOf(pid))/float64(resident))
		}
	}
	l.report.Add("recovery/"+l.name, 1, m)
	return nil
}

// pid returns the id of the node's process, or 0 if none is running.
func (s *fleetNode) pid() int {
	if p, _, _ := s.process(); p != nil {
		return p.PID()
	}
	return 0
}
