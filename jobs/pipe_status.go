package jobs

// PipeStatus holds the fields of Status that apply only to pipes.
type PipeStatus struct {
	Into    string `json:"into"`             // topic that the pipe writes to
	Labels  string `json:"labels,omitempty"` // topic in which the rows' labels arrive later
	Written int64  `json:"written"`          // approximate number of rows written to Into
	// Versions maps each model to the version that currently scores the rows. 0 means the constant baseline.
	Versions map[string]int64 `json:"versions,omitempty"`
	// Waiting counts the rows whose labels may still arrive. OddLabels counts the labels that had no effect, by reason:
	// "early", "outside" their row's interval, "late" (after the row was settled), "lone" (without a row), "untimed" or "unreadable".
	Waiting   int64            `json:"waiting,omitempty"`
	OddLabels map[string]int64 `json:"odd_labels,omitempty"`
	// NotNumbers is the approximate number of values per column that are missing because the computed result was not a
	// number or the input could not be parsed.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut is the approximate number of rows that were not written, by reason: outage, young, ahead, late, untimed,
	// repeat, history or dropped. Status.Bad counts the rows that were filtered out or could not be read.
	LeftOut map[string]int64 `json:"left_out,omitempty"`
	// Joins holds the status of each table or stream that the pipe joins.
	Joins []JoinStatus `json:"joins,omitempty"`
}

// LabelJoinStatus describes a pipe that adds the labels to a job's rows. The counts are those of PipeStatus.
type LabelJoinStatus struct {
	Pipe      string           `json:"pipe"` // name of the pipe
	State     string           `json:"state"`
	Topic     string           `json:"topic"`  // topic with the unlabelled rows
	Labels    string           `json:"labels"` // topic with the labels
	Written   int64            `json:"written"`
	Waiting   int64            `json:"waiting"`
	LeftOut   map[string]int64 `json:"left_out,omitempty"`
	OddLabels map[string]int64 `json:"odd_labels,omitempty"`
}

// JoinStatus describes one look-up of a pipe. Its counts are approximate, like PipeStatus.Written.
type JoinStatus struct {
	Name  string `json:"name"` // the table's alias, or the aggregate's name
	Topic string `json:"topic"`
	Keys  int64  `json:"keys,omitempty"`
	Bytes int64  `json:"bytes,omitempty"` // estimated memory of the table
	// NewestMillis is the latest time of a row, in Unix milliseconds, or 0. Unusable counts the rows without a key or a time.
	NewestMillis int64 `json:"newest_millis,omitempty"`
	Unusable     int64 `json:"unusable,omitempty"`
	// These fields count events, as in lookup.Counts.
	Found        int64 `json:"found,omitempty"`
	TooEarly     int64 `json:"too_early,omitempty"`
	Unknown      int64 `json:"unknown,omitempty"`
	SameTime     int64 `json:"same_time,omitempty"`
	Missed       int64 `json:"missed,omitempty"`
	LatestMillis int64 `json:"latest_millis,omitempty"`
}

// Events returns the number of events that were joined.
func (s *JoinStatus) Events() int64 { return s.Found + s.TooEarly + s.Unknown }
