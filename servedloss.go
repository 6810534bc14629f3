package tidemill

import (
	"encoding/json"
	"fmt"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Values of ServedLoss.Of.
const (
	OfVersions = "versions" // the loss is that of the job's successive versions, each on the rows that followed it
	OfVersion  = "version"  // the loss is that of the serving version alone
	OfConstant = "constant" // no version serves, so the loss is the baseline's
)

// ServedLoss is a model's headline figure: the mean loss of the served predictions on rows that they were not trained on, and the
// constant baseline's loss on the same rows. Losses are those of the job's architecture: by default log loss, or half the squared error.
type ServedLoss struct {
	Loss     float64 `json:"loss"`
	Baseline float64 `json:"baseline_loss"`
	Rows     int64   `json:"rows"`
	Version  int64   `json:"version"` // the serving version; 0 if none serves
	Of       string  `json:"of"`
	// VersionsLoss is the loss of the job's trained versions. It is set while the constant baseline serves in their
	// place.
	VersionsLoss float64 `json:"versions_loss,omitempty"`
	// Delay is the job's label.delay in the syntax of a job file. AtDelay is false if the rows were scored less than
	// that delay after training; clients may then see a higher loss.
	Delay   string `json:"delay"`
	AtDelay bool   `json:"at_delay"`
	// Regression is true if the losses are half the squared error. String shows them as the RMSE.
	Regression bool `json:"regression,omitempty"`
	// Name names the loss if it is neither log loss nor squared error, such as "focal loss".
	Name string `json:"name,omitempty"`
	// Positives is the number of the rows that are positive. It is nil unless the label is binary.
	Positives *int64 `json:"positives,omitempty"`
	// Accuracy is the share of the rows whose most probable class was their label. It is nil unless a version of a classifier serves.
	Accuracy *float64 `json:"accuracy,omitempty"`
	// RatioLow and RatioHigh are the 95 % confidence interval of Ratio, or of the same ratio for VersionsLoss if that is set. Both are 0
	// if it is unknown.
	RatioLow  float64 `json:"ratio_low,omitempty"`
	RatioHigh float64 `json:"ratio_high,omitempty"`
	// Withheld, unless it is empty, says why the rows are too few for a figure. All losses are then 0, and the JSON object has none.
	Withheld string `json:"withheld,omitempty"`
	// Slices measures the served answers on all rows, and then on each large slice of gate.slices. The judge's RPCs omit it.
	Slices []Slice `json:"slices,omitempty"`
	// Series measures the versions of a job with series, whether they serve or not. The judge's RPCs omit it.
	Series *SeriesErrors `json:"series,omitempty"`
	// Metrics measures the served answers on a sample of the newest rows, if the job's task has metrics of its own.
	Metrics *TaskMetrics `json:"metrics,omitempty"`
}

// MarshalJSON implements json.Marshaler. It adds the result of String as "text".
func (s ServedLoss) MarshalJSON() ([]byte, error) {
	type fields ServedLoss
	out := struct {
		Loss     *float64 `json:"loss,omitempty"`
		Baseline *float64 `json:"baseline_loss,omitempty"`
		fields
		Text string `json:"text"`
	}{fields: fields(s), Text: s.String()}
	if s.Withheld == "" || s.Loss != 0 {
		out.Loss, out.Baseline = &s.Loss, &s.Baseline
	}
	return json.Marshal(out)
}

// Unit returns the unit in which the losses are shown.
func (s *ServedLoss) Unit() numtext.LossUnit {
	return numtext.LossUnit{Regression: s.Regression, Other: s.Name}
}

// HasLosses reports whether s is a figure that is not withheld. s may be nil.
func (s *ServedLoss) HasLosses() bool { return s != nil && s.Withheld == "" }

// Ratio returns Loss as a share of Baseline. It is 1 if the baseline makes no error.
func (s *ServedLoss) Ratio() float64 {
	if s.Baseline <= 0 {
		return 1
	}
	return s.Loss / s.Baseline
}

// Basis describes the rows on which the losses were measured.
func (s *ServedLoss) Basis() string {
	rows := "on " + numtext.Count(s.Rows) + " unseen rows"
	switch {
	case !s.AtDelay:
		return rows + " soon after training, not at the label delay of " + s.Delay
	case s.Delay == Delay{Forever: true}.String():
		return rows + ", without learning their labels"
	case s.Delay == Delay{}.String():
		return rows
	}
	return rows + ", at the label delay of " + s.Delay
}

// Certainty describes the interval of the ratio and the number of positive rows. It returns "" if the interval is unknown.
func (s *ServedLoss) Certainty() string {
	if s.RatioHigh == 0 {
		return ""
	}
	u, whose := s.Unit(), "the"
	if s.Of == OfConstant {
		whose = "their"
	}
	text := fmt.Sprintf("95 %% interval of %s ratio: %.3f to %.3f", whose, u.LossRatioForDisplay(s.RatioLow), u.LossRatioForDisplay(s.RatioHigh))
	switch {
	case s.Positives == nil:
		return text
	case *s.Positives > s.Rows/2:
		text += ", from " + numtext.Count(s.Rows-*s.Positives) + " negatives and "
	default:
		text += ", from "
	}
	return text + numtext.Count(*s.Positives) + " positives"
}

// WithCertainty returns String and Certainty as one text.
func (s *ServedLoss) WithCertainty() string {
	if certainty := s.Certainty(); certainty != "" {
		return s.String() + "; " + certainty
	}
	return s.String()
}

// String returns the figure as all commands print it.
func (s *ServedLoss) String() string {
	if s.Withheld != "" {
		return "not known yet: " + s.Withheld
	}
	u := s.Unit()
	if s.Of == OfConstant {
		return fmt.Sprintf("%s %s %s; the baseline serves, and the job's versions would have had %s", u.Name(), numtext.Short(u.LossForDisplay(s.Loss)), s.Basis(), numtext.Short(u.LossForDisplay(s.VersionsLoss)))
	}
	f := s.lossFigure()
	return fmt.Sprintf("%s %s, baseline %s (ratio %.3f), %s", u.Name(), f.Text, f.BaselineText, u.LossRatioForDisplay(s.Ratio()), s.Basis())
}
