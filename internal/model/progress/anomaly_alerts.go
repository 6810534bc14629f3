package progress

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/jobs"
)

// This file follows the alerts of a job without a label. The loss of its examples is 1 for an alert and otherwise 0, so a
// mean loss is a rate of alerts.
//
// # Stored form
//
// The blob progress has the kind anomalies, and its loss is 1 for an alert. It ends with uvarints: the number of the last example that a
// full table had no room for, the number of listed alerts (at most 256), and for each its example and its largest reason, 5 × feature +
// kind.
//
// With a state of format 2 or later, the blob has format 3, and a reason is 6 × term + kind. A uvarint length and a JSON object follow: the
// count and the newest 256 entries of incident.Log (incident/incident.go), and marks, the numbers of alerts up to some examples. The
// entries hold values of rows. With a state of format 3 or later, they also have id, usual_rows, messages, lines and why_tail.

// Anomalies takes the place of the label's type in the State of a job without a label.
const Anomalies = "anomalies"

// Kind returns the type of a job's label, or the name of its task if that has no label.
func Kind(s *tidemill.Spec) string {
	if t := task.Of(s); !t.Has(task.Label) || s.Architecture.GraphLoss != nil {
		return t.Name
	}
	return s.Label.Type
}

// NewAnomalyOutcome builds the Outcome of one example of a job without a label.
func NewAnomalyOutcome(score, alert float32, f engine.AnomalyFinding) Outcome {
	return Outcome{Score: score, Loss: alert, Label: float32(f.Reason), Correct: !f.Uncounted}
}

const (
	// keptAlerts is the number of the newest alerts that a State lists.
	keptAlerts = 256
	// The rate is measured on RecentExamples rows, or on as many as the budget gives expectedAlerts alerts.
	expectedAlerts = 20
	// uncountedRows is the number of rows for which a full table is reported after the last value that it had no room for.
	uncountedRows = 100_000
	// shownReasons is the number of the commonest reasons that are reported.
	shownReasons = 10
)

// alertLog lists the newest alerts of a job.
type alertLog struct {
	alerts    []anomalyAlert
	uncounted int64 // number of the last example with a value that a full table had no room for; 0 if there was none
}

type anomalyAlert struct {
	example int64 // examples are numbered from 1
	reason  int
}

func (l *alertLog) add(example int64, o Outcome) {
	if !o.Correct {
		l.uncounted = example
	}
	if o.Loss == 0 {
		return
	}
	if len(l.alerts) == keptAlerts {
		l.alerts = l.alerts[1:]
	}
	l.alerts = append(l.alerts, anomalyAlert{example, int(o.Label)})
}

func (l *alertLog) appendEncoded(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(l.uncounted))
	dst = binary.AppendUvarint(dst, uint64(len(l.alerts)))
	for _, a := range l.alerts {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(a.example)), uint64(a.reason))
	}
	return dst
}

// alertLog reads the log of a job with so many examples.
func (r *stateDecoder) alertLog(examples int64) (l alertLog) {
	l.uncounted = int64(r.uint(uint64(examples)))
	for range r.uint(keptAlerts) {
		l.alerts = append(l.alerts, anomalyAlert{int64(r.uint(uint64(examples))), int(r.uint(math.MaxInt32))})
	}
	return l
}

// MostFrequentAlertReasons returns the most frequent reasons, the commonest first.
func MostFrequentAlertReasons(counts map[jobs.AlertCause]int64) (all []jobs.AlertReasonCount) {
	for cause, n := range counts {
		all = append(all, jobs.AlertReasonCount{AlertCause: cause, Alerts: n})
	}
	slices.SortFunc(all, func(a, b jobs.AlertReasonCount) int {
		return cmp.Or(cmp.Compare(b.Alerts, a.Alerts), cmp.Compare(a.AlertCause.String(), b.AlertCause.String()))
	})
	return all[:min(len(all), shownReasons)]
}

// RecentAnomalyAlerts returns the recent alerts of a job without a label. s may be nil if the job has not trained yet.
func (s *State) RecentAnomalyAlerts(job *tidemill.Spec) *jobs.AnomalyAlertStats {
	out := &jobs.AnomalyAlertStats{Budget: job.Anomalies.Alerts}
	if s == nil {
		return out
	}
	n, log := s.total.N, s.log.alerts
	out.Rows = min(n, max(RecentExamples, expectedAlerts*int64(out.Budget)))
	out.AllAlerts = int64(s.total.Loss)
	switch {
	case s.incidents != nil:
		from := s.incidents.markBefore(n - out.Rows)
		out.Rows, out.Alerts, out.AllIncidents = n-from.Examples, out.AllAlerts-from.Alerts, s.incidents.Count
	case len(log) == keptAlerts: // earlier alerts are not known
		out.Rows = min(out.Rows, n-log[0].example+1)
	}
	counts := map[jobs.AlertCause]int64{}
	for _, a := range log {
		if s.incidents == nil && a.example > n-out.Rows {
			out.Alerts++
		}
		if cause, ok := detector.DecodeAlertCause(job, a.reason); ok {
			counts[cause]++
		}
	}
	out.Reasons, out.Full = MostFrequentAlertReasons(counts), s.log.uncounted > 0 && n-s.log.uncounted < uncountedRows
	return out
}

// listsAlerts reports whether the State has an alertLog.
func (s *State) listsAlerts() bool { return s.labelType == Anomalies }
