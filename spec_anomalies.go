package tidemill

import (
	"strconv"
	"time"
)

// AnomalySpec describes a job without a label. Such a job counts what its rows usually hold, and its prediction is a score
// of how unusual a row is.
type AnomalySpec struct {
	// By lists the columns of a key, such as the user. A row is then also compared with the earlier rows of its key.
	By     []string `json:"by,omitempty" yaml:"by"`
	Alerts OneIn    `json:"alerts,omitempty" yaml:"alerts"` // the budget: the share of a steady stream's rows that are alerts; default DefaultAlerts
	// Memory is the time or the number of rows in which the counts fade by half. The default is 30 days, or 100,000 rows
	// without a time column.
	Memory HalfLife `json:"memory,omitzero" yaml:"memory"`
}

// DefaultAlerts is the default of AnomalySpec.Alerts.
const DefaultAlerts OneIn = 1000

// HalfLife is a length of event time or a number of rows. At most one field is set.
type HalfLife struct {
	Time time.Duration `json:"time,omitempty"`
	Rows int64         `json:"rows,omitempty"`
}

// String returns the half-life in the syntax of a job file, such as 30d or 100000 rows.
func (h HalfLife) String() string {
	if h.Rows > 0 {
		return strconv.FormatInt(h.Rows, 10) + " rows"
	}
	return Span{Time: h.Time}.String()
}

// HasLabel reports whether the job predicts a label. Otherwise its Label has no column. It then has Anomalies and
// the type Regression, because a score is a number, or Recommend and the type Binary, because it predicts a probability.
func (s *Spec) HasLabel() bool { return s.Anomalies == nil && s.Recommend == nil }
