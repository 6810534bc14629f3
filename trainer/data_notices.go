package trainer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/zone"
	"github.com/tidemill/tidemill/jobs"
)

// Limits on the samples that the leading trainer reads from a topic to check its rows for anomalies.
const (
	sampleEvery   = 2 * time.Second // minimum time between samples; sampling may also use at most 1/sampleShare of the time
	sampleShare   = 50
	sampleRows    = 500 // rows per sample, over all partitions
	sampleParts   = 16  // maximum number of partitions per sample
	sampleTimeout = 5 * time.Second
)

// monitorNewRows samples the newest rows of the job's topic for anomalies whenever there are new rows, until ctx ends.
func (r *jobRunner) monitorNewRows(ctx context.Context) {
	past, odd := r.newColumnStats(), &nanValueCounts{columns: map[string]int{}}
	var seen tidemill.Cut
	warned := map[string]bool{}
	publish := func(kind string, n int) {
		if f := r.t.cfg.Events.Noticed; f != nil {
			f(r.job, kind, n)
		}
	}
	none := func() {
		publish(columnstats.Column, 0)
		publish(columnstats.Time, 0)
	}
	none()       // publish zeros, so that the metric series exist from the start
	defer none() // reset the metrics when sampling stops
	for wait, events := sampleEvery, r.activity.count(); ; {
		r.activity.sleepUntilNextPoll(ctx, events, wait, idleEvery)
		if ctx.Err() != nil {
			return
		}
		began := time.Now()
		info, fetchedAt, err := r.cachedTopicInfo(ctx)
		events = fetchedAt
		if err != nil {
			if ctx.Err() == nil {
				r.log.Debug("cannot read the topic's partitions", "err", err)
			}
			continue
		}
		now, next, err := r.newestRowStats(ctx, info, seen, past, odd)
		if err != nil || now.HasTooLittleData() {
			if err != nil && ctx.Err() == nil {
				r.log.Debug("cannot sample the newest rows", "err", err)
			}
			continue
		}
		seen, wait = next, max(sampleEvery, sampleShare*time.Since(began))
		var found []jobs.Notice
		for _, f := range now.Findings(past) {
			found = append(found, jobs.Notice{Kind: f.Kind, Column: f.Column, What: f.What})
		}
		if !slices.ContainsFunc(found, func(n jobs.Notice) bool { return n.Kind == columnstats.Column }) {
			past.Add(now)
		}
		kinds, all := map[string]int{columnstats.Column: 0, columnstats.Time: 0}, map[string]bool{}
		for _, n := range found {
			kinds[n.Kind]++
			all[n.Column] = true
			if !warned[n.Column] {
				r.log.Warn("the newest rows look anomalous", "column", n.Column, "why", n.What)
			}
		}
		for column := range warned {
			if !all[column] {
				r.log.Info("the newest rows look normal again", "column", column)
			}
		}
		warned = all
		r.t.mu.Lock()
		r.notices = append(found, odd.notices()...)
		r.t.mu.Unlock()
		for kind, n := range kinds {
			publish(kind, n)
		}
	}
}

// newestRowStats returns column statistics for the newest rows of each partition that has grown beyond the given cut. The first
// call also samples the oldest rows, and adds them to the statistics in the argument past. The last argument counts the
// computed values that are NaN in any of these rows.
func (r *jobRunner) newestRowStats(ctx context.Context, info source.Info, seen tidemill.Cut, past *columnstats.PresenceCounts, odd *nanValueCounts) (*columnstats.PresenceCounts, tidemill.Cut, error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	next := slices.Clone(info.Next)
	for p := range next {
		if e := r.spec.Train.End; p < len(e) {
			next[p] = min(next[p], max(e[p], info.First[p]))
		}
	}
	news := func(p int) int64 {
		if p < len(seen) {
			return next[p] - seen[p]
		}
		return next[p] - info.First[p]
	}
	var parts []int
	for p := range next {
		if news(p) > 0 {
			parts = append(parts, p)
		}
	}
	slices.SortStableFunc(parts, func(a, b int) int { return int(min(1, max(-1, news(b)-news(a)))) })
	parts = parts[:min(len(parts), sampleParts)]
	now := r.newColumnStats()
	if len(parts) == 0 {
		return now, next, nil
	}
	topic, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, &r.spec.Stream)
	if err != nil {
		return nil, nil, err
	}
	defer topic.Close()
	for _, p := range parts {
		share := int64(max(1, sampleRows/len(parts)))
		from := max(info.First[p], next[p]-share)
		if seen == nil {
			if err := r.addRowsToColumnStats(ctx, topic, p, tidemill.Range{First: info.First[p], Next: from}, share, past, odd); err != nil {
				return nil, nil, err
			}
		}
		if err := r.addRowsToColumnStats(ctx, topic, p, tidemill.Range{First: from, Next: next[p]}, share, now, odd); err != nil {
			return nil, nil, err
		}
	}
	return now, next, nil
}

// newColumnStats returns empty statistics for the columns that the job reads.
func (r *jobRunner) newColumnStats() *columnstats.PresenceCounts {
	var names []string
	for _, c := range r.model.Load().Plan.Columns() {
		names = append(names, c.Name)
	}
	if memory := r.model.Load().Memory; memory != nil { // windowed aggregates are not in the topic, so check their source columns instead
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(memory.Made(), name) })
		for _, f := range memory.Needs() {
			if !slices.Contains(names, f.Name) {
				names = append(names, f.Name)
			}
		}
	}
	for _, name := range []string{r.spec.Label.Column, r.spec.Weight, r.spec.Time.Column, r.spec.Dedup.Column} {
		if name == "" {
			continue
		}
		for _, name := range r.model.Load().Plan.Sources(name) {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	c := columnstats.New(names, r.spec.Time.Column)
	c.Expected = r.spec.Label.Delay.Time + r.spec.Time.MaxOutOfOrder
	// A window is exact only to a twelfth of its length. An update that brings a label has the time of its first record.
	if memory := r.model.Load().Memory; memory != nil && memory.Timed() && !windowed.CountsFirstRecordOnly(&r.spec) {
		c.Tolerated = max(r.spec.Time.MaxOutOfOrder, memory.LongestBounded()/12)
	}
	if r.spec.Time.Zone == "" && r.model.Load().Plan.TimeIsLocal() {
		c.Near = func(ahead time.Duration) string { return zone.NameForOffset(ahead, time.Now()) }
	}
	return c
}

// nanValueCounts counts, over all sampled rows, the values of computed columns that are missing because the result is not a
// number.
type nanValueCounts struct {
	rows    int
	columns map[string]int
}

func (o *nanValueCounts) notices() (all []jobs.Notice) {
	for _, name := range slices.Sorted(maps.Keys(o.columns)) {
		all = append(all, jobs.Notice{Kind: jobs.NoticeNumber, Column: name, What: fmt.Sprintf("column %q is missing in %d of %d sampled rows, because its expression does not give a number there", name, o.columns[name], o.rows)})
	}
	return all
}

// addRowsToColumnStats adds at most n rows from the beginning of a range of partition p to the column statistics c, and counts their
// computed values that are NaN.
func (r *jobRunner) addRowsToColumnStats(ctx context.Context, topic source.Topic, p int, rng tidemill.Range, n int64, c *columnstats.PresenceCounts, odd *nanValueCounts) error {
	var times, all []int64
	defer func() { c.AddEventTimes(all) }()
	for b, err := range source.ScanFirstRows(ctx, topic, p, rng, n, sampleRows) {
		if err != nil {
			return err
		}
		c.Count(p, b.Rows)
		for _, bad := range b.Bad {
			if bad.Cause == tidemill.OtherType {
				c.CountRecordOfOtherType()
			}
		}
		odd.rows += int(b.Rows.NumRows())
		for name, n := range r.model.Load().Plan.NotNumbers(b.Rows) {
			odd.columns[name] += n
		}
		times = r.model.Load().Plan.Times(times, b.Rows)
		for _, ms := range times {
			if ms == feature.NoTime {
				continue
			}
			all = append(all, ms)
			if !b.Appended.IsZero() {
				c.RecordArrivalDelay(b.Appended.Sub(time.UnixMilli(ms)))
			}
		}
	}
	return nil
}

// warnIfNotLearning warns if a snapshot's progressive validation shows that the model has stopped learning, and updates the
// metric for that notice.
func (r *jobRunner) warnIfNotLearning(s *progress.State, bad map[string]int64) {
	s.UseLossOf(&r.spec)
	why := progress.ModelQualityWarning(&r.spec, s.Recent(progress.RecentExamples), bad)
	if why != "" && !r.notLearning {
		r.log.Warn("the model is not learning", "why", why)
	}
	if f := r.t.cfg.Events.Noticed; f != nil {
		count := 0
		if why != "" {
			count = 1
		}
		f(r.job, jobs.NoticeLoss, count)
	}
	r.notLearning = why != ""
}
