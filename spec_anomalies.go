package tidemill

import (
	"strconv"
	"time"
)

// AnomalySpec describes a job without a label. Such a job counts what its rows usually hold, and its prediction is a score
// of how unusual a row is.
type AnomalySpec struct {
	// columns of a key, such as the user. A job with [`anomalies`](docs/guide/anomalies.md) has no `label`; `anomalies: true` takes all
	// defaults. It has one lane, no staleness and one order of rows
	//
	// A row is then also compared with the earlier rows of its key.
	By []string `json:"by,omitempty" yaml:"by"`
	// the budget: the share of a steady stream's rows that are alerts. Default: `1 in 1000`
	Alerts OneIn `json:"alerts,omitempty" yaml:"alerts"`
	// event time or rows in which counts halve; never fewer than 10,000 rows. Default: `30d`; without a time column `100000 rows`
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
