package tidemill

import "strconv"

// A Slice measures the served answers on the newest rows that have one value in a column. Losses are as in ServedLoss.
type Slice struct {
	Column string `json:"column,omitempty"` // "" for all rows
	// Value is data of the topic, which only its readers may see. It is "" for the rows without a value.
	Value    string  `json:"value,omitempty"`
	Rows     int64   `json:"rows"`
	Loss     float64 `json:"loss"`
	Baseline float64 `json:"baseline_loss"`
	// Positives is the number of rows of the positive class. It is nil unless the label is binary.
	Positives *int64 `json:"positives,omitempty"`
	Means
	// Verdict names the contenders that the slice keeps from serving, such as "worse with rival b".
	Verdict string `json:"verdict,omitempty"`
}

// Name returns the slice's condition, such as country = "jp".
func (s *Slice) Name() string {
	switch {
	case s.Column == "":
		return "all rows"
	case s.Value == "":
		return s.Column + " is missing"
	}
	return s.Column + " = " + strconv.Quote(s.Value)
}

// Means compares the mean prediction on some rows with their mean label. The fields are nil for a multiclass label.
type Means struct {
	MeanPrediction *float64 `json:"mean_prediction,omitempty"`
	MeanLabel      *float64 `json:"mean_label,omitempty"`
	// PredictedOverObserved is the ratio of the two, and 1 for a calibrated model. It is nil unless the mean label is positive.
	PredictedOverObserved *float64 `json:"predicted_over_observed,omitempty"`
}

// MeanSums holds the weighted sums from which Means are computed.
type MeanSums struct {
	Weight    float64 `json:"weight,omitempty"`
	Predicted float64 `json:"predicted,omitempty"`
	Observed  float64 `json:"observed,omitempty"`
}

// Add adds a row.
func (s *MeanSums) Add(weight, prediction, label float64) {
	s.Merge(MeanSums{weight, weight * prediction, weight * label})
}

// Merge adds the rows of other sums.
func (s *MeanSums) Merge(o MeanSums) {
	s.Weight, s.Predicted, s.Observed = s.Weight+o.Weight, s.Predicted+o.Predicted, s.Observed+o.Observed
}

// Means returns the means, after adding the label's offset to both.
func (s *MeanSums) Means(offset float64) (m Means) {
	if s.Weight <= 0 {
		return m
	}
	predicted, observed := s.Predicted/s.Weight+offset, s.Observed/s.Weight+offset
	m.MeanPrediction, m.MeanLabel = &predicted, &observed
	if observed > 0 {
		m.PredictedOverObserved = new(predicted / observed)
	}
	return m
}
