package tidemill

// TaskMetrics holds the measures of quality that only one task has, such as the hit rate of recommendations.
type TaskMetrics struct {
	Baseline string       `json:"baseline"` // name of the task's baseline
	Values   []TaskMetric `json:"values"`
}

// A TaskMetric is one measure of a model's answers, and of the baseline's answers to the same rows.
type TaskMetric struct {
	Name     string  `json:"name"`  // identifies the metric for programs, such as hit_rate_at_10
	Title    string  `json:"title"` // its name for readers
	Rows     int64   `json:"rows"`  // number of rows that it was measured on
	Value    float64 `json:"value"`
	Baseline float64 `json:"baseline"`
	// Low and High are the 95 % confidence interval of Value. Both are 0 if it is unknown.
	Low  float64 `json:"low,omitempty"`
	High float64 `json:"high,omitempty"`
}
