package scan

import (
	"cmp"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/jobs"
)

// listed is the number of the most unusual rows, and of the most unusual incidents, that a Summary lists.
const listed = 10

// UnusualRow is one of the rows with the smallest tails.
type UnusualRow struct {
	Row   int64   `json:"row"` // rows are numbered from 1
	Score float32 `json:"prediction"`
	Tail  float64 `json:"tail"`
	Why   string  `json:"why"` // the main reasons, as a sentence
}

// compareRows orders rows by their tails, which decide the alerts.
func compareRows(a, b UnusualRow) int {
	return cmp.Or(cmp.Compare(a.Tail, b.Tail), cmp.Compare(b.Score, a.Score))
}

// Summary describes all rows that a Scanner or a job has counted.
type Summary struct {
	// Unusual lists the most unusual rows, the most unusual first.
	Unusual []UnusualRow

	rows, alerts int64
	reasons      map[jobs.AlertCause]int64
	log          incident.Log
	dropped      []incident.Incident // the most unusual of the incidents that log no longer has
}

// add adds the batch that step has just scored. positions holds the index of each of its rows in the input.
func (s *Summary) add(step *detector.Stepper, e *detector.AlertExplainer, positions []int64) {
	if s.reasons == nil {
		s.reasons = map[jobs.AlertCause]int64{}
	}
	for i, position := range positions {
		if step.IsAlert(i) {
			s.alerts++
			s.reasons[step.LargestCause(i)]++
		}
		u := UnusualRow{Row: position + 1, Score: step.Scores()[i], Tail: step.Tail(i)}
		if len(s.Unusual) < listed || compareRows(u, s.Unusual[listed-1]) < 0 {
			u.Why = detector.DescribeReasons(e.AppendReasonsJSON(nil, i), e.Key(i))
			s.Unusual = firstInOrder(append(s.Unusual, u), compareRows)
		}
	}
	for _, r := range e.IncidentRows() {
		r.Number += s.rows
		if dropped := s.log.Add(&r); dropped != nil {
			s.dropped = firstInOrder(append(s.dropped, *dropped), incident.Compare)
		}
	}
	s.rows += int64(len(positions))
}

// firstInOrder sorts all, and returns the entries that a Summary lists.
func firstInOrder[T any](all []T, compare func(a, b T) int) []T {
	slices.SortStableFunc(all, compare)
	return all[:min(len(all), listed)]
}

// Rows returns the number of rows.
func (s *Summary) Rows() int64 { return s.rows }

// Alerts returns the figures of all rows, for a job with the given budget.
func (s *Summary) Alerts(budget tidemill.OneIn) *jobs.AnomalyAlertStats {
	return &jobs.AnomalyAlertStats{
		Alerts: s.alerts, Rows: s.rows, Budget: budget, Reasons: progress.MostFrequentAlertReasons(s.reasons), AllAlerts: s.alerts, AllIncidents: s.log.Count,
	}
}

// Incidents returns the most unusual incidents, the most unusual first.
func (s *Summary) Incidents() []incident.Incident {
	return firstInOrder(append(s.log.Newest(), s.dropped...), incident.Compare)
}
