package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

const (
	// A scrape waits scrapeWait for the jobs' statuses. If they take longer, it uses the last ones, for at most statusesLast.
	scrapeWait   = 4 * time.Second
	statusesLast = 2 * time.Minute
	// Statuses that took longer than quickStatuses are reused, so that reading them takes at most a tenth of the time.
	quickStatuses = 100 * time.Millisecond
)

// jobStatusCache reads the statuses of all jobs for scrapes.
type jobStatusCache struct {
	flight singleflight.Group
	last   atomic.Pointer[cachedJobStatuses]
}

type cachedJobStatuses struct {
	all  []jobs.Status
	err  error
	at   time.Time
	took time.Duration
	key  string
}

// get returns recent statuses. It does not reuse those that were read with another key.
func (s *jobStatusCache) get(key string, read func(context.Context) ([]jobs.Status, error)) ([]jobs.Status, error) {
	if last := s.last.Load(); last == nil || last.key != key || last.took < quickStatuses || time.Since(last.at) > min(9*last.took, statusesLast/4) {
		done := s.flight.DoChan("", func() (any, error) {
			ctx, cancel := context.WithTimeout(context.Background(), statusesLast/2)
			defer cancel()
			began := time.Now()
			all, err := read(ctx)
			took := time.Since(began)
			if slices.ContainsFunc(all, hasUnreadableTopic) { // waiting for brokers is no work
				took -= source.BehindWait
			}
			s.last.Store(&cachedJobStatuses{all, err, time.Now(), took, key})
			return struct{}{}, nil
		})
		select {
		case <-done:
		case <-time.After(scrapeWait):
		}
	}
	if last := s.last.Load(); last != nil && time.Since(last.at) < statusesLast {
		return last.all, last.err
	}
	return nil, context.DeadlineExceeded
}

func hasUnreadableTopic(st jobs.Status) bool {
	return slices.ContainsFunc(st.Problems, func(p jobs.Problem) bool { return p.Kind == jobs.ProblemTopic })
}

// collectProblems reports the problems of all jobs, their need for workers, and how the inputs of requests differ from training's inputs.
func (k alertingMetricsCollector) collectProblems(c chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(lacking, 0, "", "")
	gauge(differing, 0, "", "")
	gauge(problem, 0, "", "", "")
	var lag int64
	defer func() { gauge(workerLag, float64(lag)) }()
	svc := k.n.Jobs()
	if svc == nil || !svc.Leads() {
		return
	}
	all, err := k.n.statuses.get(k.n.lackingRows.key(), svc.Statuses)
	if err != nil {
		gauge(problem, 1, "", jobs.ProblemUnknown, jobs.SeverityError)
	}
	for i := range all {
		st := &all[i]
		lag += st.WorkerLag
		counts := map[[2]string]float64{}
		for _, p := range st.Problems {
			counts[[2]string{p.Kind, p.Severity}]++
		}
		for key, n := range counts {
			gauge(problem, n, st.Job, key[0], key[1])
		}
		if a := st.Alerts; a != nil {
			gauge(alertRate, a.ShareOfRows(), st.Model)
			gauge(alertBudget, a.Budget.Share(), st.Model)
		}
		if w := st.Windows; w != nil {
			gauge(differing, w.Share, st.Model, w.Column)
		}
		for _, n := range st.Notices {
			if n.Kind == jobs.NoticeRequests {
				gauge(lacking, n.Share, st.Model, n.Column)
			}
		}
	}
}
