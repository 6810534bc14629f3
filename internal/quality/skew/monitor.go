package skew

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// A check runs when its result is asked for. It may take checkTimeout. The pause after it is pauseShare times its
// duration, between minPause and maxPause.
const (
	checkTimeout       = 2 * time.Second
	pauseShare         = 50
	minPause, maxPause = 2 * time.Second, 20 * time.Second
)

// A Monitor runs the checks of jobs, and keeps their last results. It is safe for concurrent use.
type Monitor struct {
	Stream  source.Stream
	Tables  *tables.Cache // holds the joined tables that windows read; may be nil
	Reports *ReportReader
	Pipes   func(context.Context) ([]wire.PipeStatus, error)
	Logger  *slog.Logger

	mu   sync.Mutex
	jobs map[string]*monitoredJob
	// The field listing is held while a job is checked for a list of jobs. The next such check may begin at nextListed.
	listing    sync.Mutex
	nextListed time.Time
}

// Result holds the findings for one job.
type Result struct {
	Windows *jobs.WindowParityCheck // nil if no windows were compared
	Notices []jobs.Notice
}

// monitoredJob is the state of one job.
type monitoredJob struct {
	lineage string
	// The field running is held during a check, and guards the next two fields.
	running sync.Mutex
	next    time.Time // earliest time of the next check
	rows    int64     // end of the topic at the last complete check

	mu       sync.Mutex // guards the fields below
	windows  *jobs.WindowParityCheck
	leftOut  string        // the result of describeLeftOutRows at the time of the comparison
	former   []jobs.Notice // the result of formerWindowsNotice
	presence *ColumnPresence
}

// ForgetJob drops the results for a job.
func (m *Monitor) ForgetJob(job string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.jobs, job)
}

func (m *Monitor) jobState(a *tidemill.Assignment) *monitoredJob {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.jobs[a.Job]
	if w == nil || w.lineage != a.Lineage {
		if m.jobs == nil {
			m.jobs = map[string]*monitoredJob{}
		}
		w = &monitoredJob{lineage: a.Lineage, rows: -1}
		m.jobs[a.Job] = w
	}
	return w
}

// shouldCompareWindows reports whether a job's windows are compared now. The comparison reads many rows. It waits for the
// first request if the spec gives no reason to expect a difference, or if the job only learns a finished file.
func shouldCompareWindows(a *tidemill.Assignment, requested bool) bool {
	s := &a.Spec
	direct := s.Stream.Follow == "" && len(s.Stream.Pipes) == 0 && s.Label.Delay.IsZero()
	mayDiffer := !direct && !a.FewVersions
	return s.Remembers() && windowed.NeedsEventTime(s) && (requested || mayDiffer)
}

// Check returns the findings for a job. It first repeats the checks that are due. If the caller lists many jobs, it
// sets the argument listed, and the checks of all jobs together then take at most a tenth of the time.
func (m *Monitor) Check(ctx context.Context, a *tidemill.Assignment, listed bool) Result {
	s := &a.Spec
	requests := m.Reports.MergedReport(ctx, s.Model)
	incomplete := requests != nil && !requests.Complete(requests.Reads)
	var out Result
	if requests != nil && requests.BeyondData {
		out.Notices = append(out.Notices, jobs.Notice{Kind: jobs.NoticeRequests, Column: s.Time.Column, What: beyondDataNotice})
	}
	if !incomplete && !mayHaveFormerWindows(a) && !shouldCompareWindows(a, requests != nil) {
		return out
	}
	w := m.jobState(a)
	if !listed {
		m.runChecksIfDue(ctx, w, a, incomplete)
	} else if m.listing.TryLock() {
		if began := time.Now(); !began.Before(m.nextListed) && m.runChecksIfDue(ctx, w, a, incomplete) {
			m.nextListed = time.Now().Add(9 * time.Since(began))
		}
		m.listing.Unlock()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	out.Windows, out.Notices = w.windows, append(out.Notices, w.former...)
	if c := w.windows; c != nil && c.Share >= MaxDiffering {
		out.Notices = append(out.Notices, windowMismatchNotice(s, c, w.leftOut))
	}
	if requests != nil && requests.Stale > maxStale*requests.Weight {
		out.Notices = append(out.Notices, staleRequestsNotice(s, requests))
	}
	if incomplete && w.presence != nil {
		for _, l := range requests.MissingColumns(requests.Reads, w.presence) {
			remedy := "Send the column, or train without it"
			if from := lookup.Giving(s.Stream.Lookups, l.Column); from != nil {
				remedy = fmt.Sprintf("It is looked up in topic %s: check that requests write %s as the events do, and that the topic gets its rows in time", from.Topic, strings.Join(from.By, " and "))
			}
			out.Notices = append(out.Notices, jobs.Notice{
				Kind: jobs.NoticeRequests, Column: l.Column, Share: l.Requests,
				What: l.String() + ", so clients get worse answers than the served loss shows. " + remedy,
			})
		}
	}
	return out
}

const beyondDataNotice = "requests without a time got the current time, which lies long after the newest event, so their aggregates count few rows or none. " +
	"Send the time, or append the newer events"

// maxStale is the share of the recent requests that may lie beyond the label delay without a notice.
const maxStale = 0.01

func staleRequestsNotice(s *tidemill.Spec, r *RequestColumnStats) jobs.Notice {
	share := min(1, r.Stale/r.Weight)
	return jobs.Notice{
		Kind: jobs.NoticeRequests, Column: s.Label.Column, Share: share,
		What: fmt.Sprintf("%s requested rows, %s of the recent ones, lay more than label.delay (%s) after the newest label, so they read older labels than the model expects. "+
			"Append labels sooner, or raise label.delay", numtext.Count(r.StaleRows), FormatPercent(share), tidemill.Span{Time: s.Label.Delay.Time}),
	}
}

// describeLeftOutRows names the label join that has left rows out of a topic during outages of its labels. It returns "" if there is none.
func describeLeftOutRows(topic string, pipes []wire.PipeStatus) string {
	for i := range pipes {
		p := &pipes[i]
		if n := p.LeftOut[join.Outage.String()]; p.Into == topic && n > 0 {
			return fmt.Sprintf("Pipe %s has left out %s rows after outages of topic %s. Replicas count such rows and training does not, "+
				"so the difference ends when they leave the window. If it lasts: ", p.Name, numtext.Count(n), p.Labels)
		}
	}
	return ""
}

// windowMismatchNotice returns the notice for windows that differ. leftOut is the result of describeLeftOutRows.
func windowMismatchNotice(s *tidemill.Spec, c *jobs.WindowParityCheck, leftOut string) jobs.Notice {
	remedy := fmt.Sprintf("Replicas read topic %s. If its rows arrive late, name the topic of the events in stream.follow", s.Stream.Topic)
	if s.Stream.Follow != "" {
		remedy = fmt.Sprintf("Replicas read topic %s (stream.follow), which must get the same events as soon as they happen", s.Stream.Follow)
	}
	return jobs.Notice{
		Kind: jobs.NoticeWindows, Column: c.Column, Share: c.Share,
		What: fmt.Sprintf("a request gets another value of column %q than training, for %s of the newest %d rows. %s", c.Column, FormatPercent(c.Share), c.Rows, leftOut+remedy),
	}
}

// Postpone keeps the next call of Check from reading a job's topic. It is for a topic that is known not to answer.
func (m *Monitor) Postpone(a *tidemill.Assignment) {
	if w := m.jobState(a); w.running.TryLock() {
		w.next = time.Now().Add(minPause)
		w.running.Unlock()
	}
}

// runChecksIfDue runs the checks of a job if they are due, and reports whether they were.
func (m *Monitor) runChecksIfDue(ctx context.Context, w *monitoredJob, a *tidemill.Assignment, needsPresence bool) bool {
	if !w.running.TryLock() {
		return false
	}
	defer w.running.Unlock()
	began := time.Now()
	if began.Before(w.next) {
		return false
	}
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := m.run(limited, w, a, needsPresence); err != nil {
		m.Logger.Debug("the inputs of a job were not checked", "job", a.Job, "err", err)
	}
	if ctx.Err() == nil {
		w.next = time.Now().Add(min(maxPause, max(minPause, pauseShare*time.Since(began))))
	}
	return true
}

func (m *Monitor) run(ctx context.Context, w *monitoredJob, a *tidemill.Assignment, needsPresence bool) error {
	s := &a.Spec
	l, err := follow.Open(ctx, m.Stream, s)
	if err != nil {
		return err
	}
	l.Topic.Close()
	rows := l.Info.Next.Rows()
	set := func(f func()) {
		w.mu.Lock()
		defer w.mu.Unlock()
		f()
	}
	former := formerWindowsNotice(a, l.Info.Schema)
	set(func() { w.former = former })
	if !needsPresence {
		set(func() { w.presence = nil })
	} else if w.presence == nil || rows != w.rows {
		presence, err := MeasureColumnPresence(ctx, m.Stream, s)
		if err != nil {
			return err
		}
		set(func() { w.presence = presence })
	}
	if rows == w.rows && w.windows != nil && w.windows.Share < MaxDiffering {
		return nil
	}
	pipes, err := m.Pipes(ctx)
	if err != nil {
		return err
	}
	if s.Remembers() {
		windows, err := CompareWindowedAggregates(ctx, m.Stream, m.Tables, s, pipes)
		if err != nil {
			return err
		}
		if windows != nil {
			set(func() { w.windows, w.leftOut = windows, describeLeftOutRows(s.Stream.Topic, pipes) })
		}
	}
	w.rows = rows
	return nil
}
