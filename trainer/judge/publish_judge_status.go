package judge

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/quality/logodds"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// reportEvery is the shortest time between two writes of a model's lease.
const reportEvery = pollEvery / 2

// statusReporter publishes the status of a run in the model's lease and in the log.
type statusReporter struct {
	log   *slog.Logger
	lease *lease.Session // the model's lease; nil in tests

	sent     wire.JudgeStatus // the lease's current value
	sentAt   time.Time
	servedAt time.Time       // when served last changed
	unsent   bool            // the run's status has changed since it was last written to the lease
	logged   map[int64]int64 // each candidate's number of rows when it was last logged
	warning  string          // the gate's last warning about the champion (Rule.Watch)

	// The fields contenders, served and predictions are also read by other goroutines.
	contenders  atomic.Pointer[[]wire.Contender]
	served      atomic.Pointer[tidemill.ServedLoss]
	predictions atomic.Pointer[[]logodds.Block]
}

// publishWithGateState adds the gate's state to s and publishes it. A candidate is logged each time its number of rows has doubled.
func (r *statusReporter) publishWithGateState(s wire.JudgeStatus, rule gate.Rule) {
	r.contenders.Store(&s.Contenders)
	s.Waits, s.Watch, s.Served = map[int64]string{}, rule.Watch(), gate.Served(rule)
	if !reflect.DeepEqual(r.served.Swap(s.Served), s.Served) {
		r.servedAt = time.Now().UTC()
	}
	s.ServedAt = r.servedAt
	if live, ok := rule.Live(); ok {
		s.Live = &live
	}
	scored := false
	for _, c := range rule.Standings() {
		s.Waits[c.Version] = c.Reason
		if c.Rows > 0 || !scored {
			s.Last, scored = c.Version, scored || c.Rows > 0
		}
		if c.Rows >= max(256, 2*r.logged[c.Version]) {
			r.logged[c.Version] = c.Rows
			r.log.Info("version is under test", "version", c.Version, "rows", c.Rows, "waits", c.Reason)
		}
	}
	if line, ok := rule.(*gate.Line); ok {
		s.Pending, s.Lacks = line.Pending()
		s.Stuck = line.Stuck()
		r.predictions.Store(new(line.ServedPredictions()))
	}
	maps.DeleteFunc(r.logged, func(version, _ int64) bool { _, waits := s.Waits[version]; return !waits })
	if s.Watch != "" && r.warning == "" {
		r.log.Warn("the gate has a warning about the serving version", "why", s.Watch)
	}
	r.warning = s.Watch
	r.send(s)
}

// amendLastStatus changes the status that was published last.
func (r *statusReporter) amendLastStatus(change func(*wire.JudgeStatus)) {
	s := r.sent
	change(&s)
	if s.Trouble != "" {
		r.served.Store(nil) // the metrics must not keep a loss that is no longer measured
	}
	if s.Trouble != r.sent.Trouble {
		r.sentAt = time.Time{} // no further call may come
	}
	r.send(s)
}

// send writes a status to the lease, unless it is unchanged or the last write was too recent.
func (r *statusReporter) send(s wire.JudgeStatus) {
	r.unsent = r.lease != nil && !reflect.DeepEqual(s, r.sent)
	if !r.unsent || time.Since(r.sentAt) < reportEvery {
		return
	}
	if value, err := json.Marshal(s); err == nil && r.lease.SetValue(value) == nil {
		r.sent, r.sentAt, r.unsent = s, time.Now(), false
	}
}

// Contenders lists the predictors that compete for a model, with their quality on the newest rows: its own job, rival
// jobs, and imported or labelled versions. If model is "", it lists those of all models. A job without competitors is
// not listed. The list is empty for a few seconds after the model's judge has died.
func (j *Judge) Contenders(ctx context.Context, model string) ([]wire.Contender, error) {
	if model != "" {
		if _, err := j.Newest(ctx, model, 1, false); err != nil {
			return nil, err
		}
	}
	leases, err := j.cfg.Sessions.List(ctx, wire.JudgePrefix)
	out := []wire.Contender{}
	for _, e := range leases {
		var s wire.JudgeStatus
		if (model == "" || e.Key == wire.JudgePrefix+model) && json.Unmarshal(e.Value, &s) == nil {
			out = append(out, s.Contenders...)
		}
	}
	return out, err
}

// Measured returns the contenders of the models that this process judges.
func (j *Judge) Measured() []wire.Contender {
	var out []wire.Contender
	for _, r := range j.activeModelJudges() {
		if c := r.report.contenders.Load(); c != nil {
			out = append(out, *c...)
		}
	}
	return out
}

// Drifting returns the drift alarms of the models that this process judges, by model.
func (j *Judge) Drifting() map[string][]jobs.Notice {
	out := map[string][]jobs.Notice{}
	for _, r := range j.activeModelJudges() {
		if notices := r.rows.Notices(); len(notices) > 0 {
			out[r.model] = notices
		}
	}
	return out
}
