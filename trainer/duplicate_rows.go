package trainer

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/input/duplicates"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// A job's new rows are checked for duplicates when its rows have grown by 1/copiesGrowth, and after copiesEvery if there are any.
// The checks take at most 1/copiesTimeShare of the time.
const (
	copiesGrowth    = 50
	copiesEvery     = 5 * time.Minute
	copiesTimeShare = 50
)

// monitorDuplicateRows checks the job's topic for duplicates as it grows, until ctx ends.
func (r *jobRunner) monitorDuplicateRows(ctx context.Context) {
	r.publishDuplicateRowsMetric("")
	defer r.publishDuplicateRowsMetric("")
	if r.spec.Dedup.Column != "" || r.spec.Train.End != nil { // submit has already checked the rows of a bounded job
		return
	}
	monitor, begin := duplicates.NewMonitor(r.initialCut()), r.initialCut().Rows()
	checked := begin // the sum of the topic's end offsets at the last check
	var checkedAt time.Time
	for wait, events := sampleEvery, r.activity.count(); ; {
		r.activity.sleepUntilNextPoll(ctx, events, wait, idleEvery)
		if ctx.Err() != nil {
			return
		}
		info, fetchedAt, err := r.cachedTopicInfo(ctx)
		wait, events = sampleEvery, fetchedAt
		grown := info.Next.Rows() - checked
		if err != nil || grown <= 0 {
			continue
		}
		if grown*copiesGrowth < checked-max(begin, info.First.Rows()) && time.Since(checkedAt) < copiesEvery {
			continue
		}
		began := time.Now()
		if err := r.checkDuplicateRows(ctx, monitor, info); err == nil {
			checked, checkedAt = info.Next.Rows(), began
		} else if ctx.Err() == nil {
			r.log.Debug("the topic cannot be checked for duplicates", "err", err)
		}
		wait = min(max(sampleEvery, copiesTimeShare*time.Since(began)), copiesEvery)
	}
}

// checkDuplicateRows checks the job's new rows for duplicates, and publishes the result. A change is also recorded in the job's
// history, from which the status of an ended job takes it.
func (r *jobRunner) checkDuplicateRows(ctx context.Context, monitor *duplicates.Monitor, info source.Info) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	topic, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, &r.spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	warning, err := monitor.Check(ctx, topic, info)
	if err != nil {
		return err
	}
	r.t.mu.Lock()
	was := r.repeats
	r.repeats = warning
	r.t.mu.Unlock()
	r.publishDuplicateRowsMetric(warning)
	if (was == "") != (warning == "") {
		jobrecord.RecordRepeats(ctx, r.log, r.t.cfg.Bucket, r.job, warning)
	}
	return nil
}

func (r *jobRunner) publishDuplicateRowsMetric(warning string) {
	if f := r.t.cfg.Events.Noticed; f != nil {
		f(r.job, jobs.NoticeRepeats, min(1, len(warning)))
	}
}

// allNotices returns the notices about the job's rows. The caller holds the trainer's mu.
func (r *jobRunner) allNotices() []jobs.Notice {
	if r.repeats == "" {
		return r.notices
	}
	return append([]jobs.Notice{{Kind: jobs.NoticeRepeats, What: r.repeats}}, r.notices...)
}
