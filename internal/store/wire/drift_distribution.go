package wire

// DriftBeforeAndAfter compares a drifting column's values before its alarm with those of the rows that raised the alarm.
type DriftBeforeAndAfter struct {
	Column string   `json:"column"` // name of the drifting column; "" if the loss has drifted
	Bins   []string `json:"bins"`   // names of the bins: ranges of numbers, frequent values, or "(missing)"
	// Reference and Recent are the shares of rows in each bin.
	Reference  []float64 `json:"reference"`
	Recent     []float64 `json:"recent"`
	RecentRows int       `json:"recent_rows"`
}
