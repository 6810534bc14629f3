package trainer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/columnstats"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/progress"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/internal/zone"
)

// Bounds on what the leading trainer reads of a topic to see what its rows are like.
const (
	lookEvery = 2 * time.Second // at most; a look may take one part in lookShare of the time
	lookShare = 50
	lookRows  = 500 // of all partitions
	lookParts = 16  // partitions at a time
	lookWait  = 5 * time.Second
)

// notice looks at the newest rows of the job's topic while there are new ones, until ctx ends.
func (r *run) notice(ctx context.Context) {
	past, odd := r.census(), &notNumbers{columns: map[string]int{}}
	var seen tidemill.Cut
	var copies copiesCheck
	told := map[string]bool{}
	tell := func(kind string, n int) {
		if f := r.t.cfg.Events.Noticed; f != nil {
			f(r.job, kind, n)
		}
	}
	none := func() {
		tell(columnstats.Column, 0)
		tell(columnstats.Time, 0)
		tell(wire.NoticeRepeats, 0)
	}
	none()       // the series are there from the start
	defer none() // nobody looks any more
	for wait := lookEvery; ; {
		r.activity.pause(ctx, r.activity.count(), wait, idleEvery)
		if ctx.Err() != nil {
			return
		}
		began := time.Now()
		now, next, err := r.newest(ctx, seen, past, odd)
		if err != nil || now.Rows() == 0 {
			if err != nil && ctx.Err() == nil {
				r.log.Debug("the newest rows cannot be looked at", "err", err)
			}
			continue
		}
		seen, wait = next, max(lookEvery, lookShare*time.Since(began))
		var found []wire.Notice
		for _, f := range now.Findings(past) {
			found = append(found, wire.Notice(f))
		}
		if !slices.ContainsFunc(found, func(n wire.Notice) bool { return n.Kind == columnstats.Column }) {
			past.Add(now)
		}
		if err := r.checkCopies(ctx, &copies); err != nil && ctx.Err() == nil {
			r.log.Debug("the topic cannot be checked for duplicates", "err", err)
		}
		found = append(found, copies.notices...)
		kinds, all := map[string]int{columnstats.Column: 0, columnstats.Time: 0, wire.NoticeRepeats: 0}, map[string]bool{}
		for _, n := range found {
			kinds[n.Kind]++
			all[n.Column] = true
			if !told[n.Column] {
				r.log.Warn("the rows are not as the job expects them", "column", n.Column, "why", n.What)
			}
		}
		for column := range told {
			if !all[column] {
				r.log.Info("the rows are as the job expects them again", "column", column)
			}
		}
		told = all
		r.t.mu.Lock()
		r.notices = append(found, odd.notices()...)
		r.t.mu.Unlock()
		for kind, n := range kinds {
			tell(kind, n)
		}
	}
}

// newest reads the newest rows of the partitions that have more than at the look before, and for the
// first look some of the oldest into past. What is no number in any of them is added to odd.
func (r *run) newest(ctx context.Context, seen tidemill.Cut, past *columnstats.Census, odd *notNumbers) (*columnstats.Census, tidemill.Cut, error) {
	ctx, cancel := context.WithTimeout(ctx, lookWait)
	defer cancel()
	info, err := r.cachedInfo(ctx)
	if err != nil {
		return nil, nil, err
	}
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
	parts = parts[:min(len(parts), lookParts)]
	now := r.census()
	if len(parts) == 0 {
		return now, next, nil
	}
	topic, err := source.OpenSpec(ctx, r.t.cfg.Source, &r.spec.Stream)
	if err != nil {
		return nil, nil, err
	}
	defer topic.Close()
	for _, p := range parts {
		share := int64(max(1, lookRows/len(parts)))
		from := max(info.First[p], next[p]-share)
		if seen == nil {
			if err := r.count(ctx, topic, p, info.First[p], min(from, info.First[p]+share), past, odd); err != nil {
				return nil, nil, err
			}
		}
		if err := r.count(ctx, topic, p, from, next[p], now, odd); err != nil {
			return nil, nil, err
		}
	}
	return now, next, nil
}

// census returns an empty one of the columns that the job reads.
func (r *run) census() *columnstats.Census {
	var names []string
	for _, c := range r.model.Load().Plan.Columns() {
		names = append(names, c.Name)
	}
	if memory := r.model.Load().Memory; memory != nil { // whose columns no producer sends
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
	if r.spec.Time.Zone == "" && r.model.Load().Plan.TimeIsLocal() {
		c.Near = func(ahead time.Duration) string { return zone.Near(ahead, time.Now()) }
	}
	return c
}

// notNumbers counts the values that are missing because what the job computes of the rows is no number, in all that were looked at.
type notNumbers struct {
	rows    int
	columns map[string]int
}

func (o *notNumbers) notices() (all []wire.Notice) {
	for _, name := range slices.Sorted(maps.Keys(o.columns)) {
		all = append(all, wire.Notice{Kind: wire.NoticeNumber, Column: name, What: fmt.Sprintf("column %q is missing in %d of %d rows looked at, as what is computed there is no number", name, o.columns[name], o.rows)})
	}
	return all
}

// count adds rows [from, to) of a partition to c and odd.
func (r *run) count(ctx context.Context, topic source.Topic, p int, from, to int64, c *columnstats.Census, odd *notNumbers) error {
	if from >= to {
		return nil
	}
	reader, err := topic.Reader(ctx, p, from)
	if err != nil {
		return err
	}
	defer reader.Close()
	var times []int64
	for reader.Position() < to {
		b, err := reader.Next(ctx, int(to-reader.Position()))
		if err != nil {
			return err
		}
		c.Count(p, b.Rows)
		odd.rows += int(b.Rows.NumRows())
		for name, n := range r.model.Load().Plan.NotNumbers(b.Rows) {
			odd.columns[name] += n
		}
		times = r.model.Load().Plan.Times(times, b.Rows)
		for _, ms := range times {
			if ms != feature.NoTime && !b.Appended.IsZero() {
				c.Late(b.Appended.Sub(time.UnixMilli(ms)))
			}
		}
		b.Rows.Release()
	}
	return nil
}

// ails tells of a model that has begun to ail, or does no more, as a snapshot's validation has it.
func (r *run) ails(s *progress.State, bad map[string]int64) {
	why := progress.Ailing(&r.spec, s.Recent(progress.RecentExamples), bad)
	if why != "" && !r.ailed {
		r.log.Warn("the model does not learn", "why", why)
	}
	if f := r.t.cfg.Events.Noticed; f != nil {
		count := 0
		if why != "" {
			count = 1
		}
		f(r.job, wire.NoticeLoss, count)
	}
	r.ailed = why != ""
}
