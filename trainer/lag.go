package trainer

import (
	"context"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// # Lag and job events
//
// Lag in rows means little when jobs have very different rates, and reading a timestamp from each of 1,024 partitions is expensive. The
// leading trainer therefore samples the ends of the logs every five seconds, and keeps an hour of samples.
//
// Rejected:
//   - Lag by event time. A job that replays history would be years behind.
//   - Events in the stream. A full stream could not record that it is full.
//
// Limits. Lag is accurate to five seconds, and its measurement restarts when the leader changes.

const (
	lagEvery     = 5 * time.Second
	stalledEvery = 10 * time.Second // for a job that cannot train
	lagMarks     = 720              // number of samples of the log ends to keep
)

// endOffsetSample is the end offsets of a job's partitions at one time.
type endOffsetSample struct {
	at   time.Time
	ends tidemill.Cut
}

// lagOf returns each partition's lag behind its log, in rows and seconds. marks are samples of the log ends, oldest
// first. A row's age is counted from the last sample that did not yet include it.
func lagOf(marks []endOffsetSample, cut tidemill.Cut) []jobs.Lag {
	if len(marks) == 0 {
		return nil
	}
	last := marks[len(marks)-1]
	out := make([]jobs.Lag, len(last.ends))
	for p, end := range last.ends {
		if p >= len(cut) || end <= cut[p] {
			continue
		}
		since := marks[0].at
		for _, m := range slices.Backward(marks) {
			if p < len(m.ends) && m.ends[p] <= cut[p] {
				since = m.at
				break
			}
		}
		out[p] = jobs.Lag{Rows: end - cut[p], Seconds: last.at.Sub(since).Seconds()}
	}
	return out
}

// monitorLag periodically measures how far the job is behind its logs, until ctx ends.
func (r *jobRunner) monitorLag(ctx context.Context) {
	publish := func(all []jobs.Lag) {
		r.t.mu.Lock()
		r.behind = all
		r.t.mu.Unlock()
		if f := r.t.cfg.Events.Behind; f != nil {
			f(r.job, all)
		}
	}
	r.t.mu.Lock()
	parts := max(len(r.asg.Cut), len(r.asg.Origins))
	r.t.mu.Unlock()
	publish(make([]jobs.Lag, parts)) // publish zeros, so that the metric series exist from the start
	defer func() {
		r.t.mu.Lock()
		over := tidemill.JobOver(r.asg.State)
		r.t.mu.Unlock()
		if over {
			publish(make([]jobs.Lag, parts)) // an ended job has no lag
		} else {
			publish(nil) // the next leader reports the lag
		}
	}()
	var marks []endOffsetSample
	var seen int64
	var idle time.Duration
	began := time.Now()
	for ; ctx.Err() == nil; r.activity.sleepUntilNextPoll(ctx, seen, lagEvery, idle) {
		seen, idle = r.activity.count(), lagEvery
		r.t.mu.Lock()
		a := r.asg
		r.t.mu.Unlock()
		if tidemill.JobOver(a.State) { // the job has ended, and its last versions are being judged
			publish(make([]jobs.Lag, parts))
			continue
		}
		cut, trains := r.trainedCut(ctx, &a)
		info := r.topicInfo
		if !trains && time.Since(began) < lagEvery { // the job's server is starting
			continue
		}
		if !trains { // no worker reports new rows, so the cached description of the topic would get old
			idle = stalledEvery
			info = func(ctx context.Context, name string) (source.Info, error) {
				return source.JobTopicInfo(ctx, r.t.cfg.Source, &a, name)
			}
		}
		rows := source.UntrainedRowCounts(ctx, &a, cut, info)
		if len(rows) == 0 {
			if ctx.Err() == nil {
				publish(nil) // the lag is unknown
			}
			continue
		}
		ends := cut.Clone()
		for p := range ends {
			ends[p] += rows[p]
		}
		if marks = append(marks, endOffsetSample{time.Now(), ends}); len(marks) > lagMarks {
			marks = downsampleOlderHalf(marks)
		}
		lags := lagOf(marks, cut)
		if trains && !slices.ContainsFunc(lags, func(l jobs.Lag) bool { return l.Rows > 0 }) {
			idle = idleEvery // poll less often, because a worker reports new rows
		}
		publish(lags)
	}
}

// trainedCut returns the offsets up to which the job is trained, and whether it can train further. If its parameter server
// does not answer, these are the offsets of the last snapshot.
func (r *jobRunner) trainedCut(ctx context.Context, a *tidemill.Assignment) (cut tidemill.Cut, trains bool) {
	st, err := r.homeServerStatus(ctx, a)
	live, _ := r.t.Live(r.job)
	if err == nil && st.Ready {
		cut = live.Trained(a, &st)
	}
	switch {
	case live == nil:
		return a.Cut, false
	case cut != nil:
		return cut, live.Waits == "" && a.State == tidemill.JobRunning
	case live.Snapshot != nil:
		return a.Cut.Max(live.Snapshot.Cut), false
	}
	return a.Cut, false
}

// homeServerStatus returns the counts of the server that holds the job's home shard.
func (r *jobRunner) homeServerStatus(ctx context.Context, a *tidemill.Assignment) (wire.Status, error) {
	if len(a.Shards) == 0 {
		return wire.Status{}, tidemill.ErrNotReady
	}
	ctx, cancel := context.WithTimeout(ctx, lagEvery)
	defer cancel()
	ps, err := r.t.cfg.PS(ctx, a.Members[a.Shards[tidemill.HomeShard(len(a.Shards))].Member])
	if err != nil {
		return wire.Status{}, err
	}
	return ps.Counts(ctx, r.job)
}

// topicInfo returns the description of a topic that the job reads.
func (r *jobRunner) topicInfo(ctx context.Context, name string) (source.Info, error) {
	if name == r.spec.Stream.Topic {
		info, _, err := r.cachedTopicInfo(ctx)
		return info, err
	}
	r.t.mu.Lock()
	a := r.asg
	r.t.mu.Unlock()
	return source.JobTopicInfo(ctx, r.t.cfg.Source, &a, name)
}

// downsampleOlderHalf removes every second sample from the older half. Dropping the oldest instead would stop the age of a stalled
// job's rows from growing.
func downsampleOlderHalf(marks []endOffsetSample) []endOffsetSample {
	var out []endOffsetSample
	for i, m := range marks {
		if i%2 == 0 || i >= len(marks)/2 {
			out = append(out, m)
		}
	}
	return out
}
