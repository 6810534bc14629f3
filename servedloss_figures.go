package tidemill

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Figures returns the served loss, and then the metrics and the scaled error that come with it. at is the time of the measurement.
func (s *ServedLoss) Figures(at time.Time) []Figure {
	all := []Figure{s.lossFigure()}
	if s.Metrics != nil {
		for _, m := range s.Metrics.Values {
			all = append(all, m.figure(s.Metrics.Baseline))
		}
	}
	if s.Series != nil && s.Series.Series > 0 {
		all = append(all, s.Series.figure())
	}
	for i := range all {
		all[i].Version, all[i].At = s.Version, at
	}
	return all
}

func (s *ServedLoss) lossFigure() Figure {
	u := s.Unit()
	f := Figure{Name: FigureServedLoss, Title: "served " + u.Metric(), Unit: u.Metric(), Rows: s.Rows}
	if !s.AtDelay {
		f.Title += ", not at the label delay"
	}
	if s.Withheld != "" {
		f.Text, f.Basis = "–", s.String()
		return f
	}
	f.SetLosses(u.LossForDisplay(s.Loss), u.LossForDisplay(s.Baseline))
	f.Basis = s.Subject() + ", " + s.Basis()
	if certainty := s.Certainty(); certainty != "" {
		f.Basis += "; " + certainty
	}
	return f
}

// Subject names the predictors whose answers were measured.
func (s *ServedLoss) Subject() string {
	switch s.Of {
	case OfVersion:
		return fmt.Sprint("version ", s.Version)
	case OfConstant:
		return "the baseline"
	}
	return "the job's successive versions"
}

func (m *TaskMetric) figure(baseline string) Figure {
	f := Figure{
		Name: "served_" + m.Name, Title: m.Title, Unit: UnitShare, Value: new(m.Value), Baseline: new(m.Baseline), Rows: m.Rows,
		Text: FormatTaskMetric(m.Value), BaselineText: baseline + " " + FormatTaskMetric(m.Baseline),
		Basis: "on " + numtext.Count(m.Rows) + " of these rows",
	}
	if m.High > 0 {
		f.Basis += fmt.Sprintf("; 95 %% interval: %s to %s", FormatTaskMetric(m.Low), FormatTaskMetric(m.High))
	}
	return f
}

// FormatTaskMetric formats the value of a TaskMetric.
func FormatTaskMetric(x float64) string { return fmt.Sprintf("%.4f", x) }

// FormatScaledError formats a scaled error as a percentage.
func FormatScaledError(x float64) string { return fmt.Sprintf("%.1f %%", 100*x) }

func (s *SeriesErrors) figure() Figure {
	f := Figure{Name: FigureScaledError, Title: "scaled error", Unit: UnitShare, Rows: s.Rows}
	f.SetLosses(s.ScaledError, s.Baseline)
	f.Text, f.BaselineText = FormatScaledError(s.ScaledError), FormatScaledError(s.Baseline)
	f.Basis = fmt.Sprintf("the job's successive versions, as the mean of %s series, on %s rows", numtext.Count(s.Series), numtext.Count(s.Rows))
	if s.ZeroSeries > 0 {
		f.Basis += fmt.Sprintf("; RMSE %s on %s series with only zeros", numtext.Short(s.ZeroRMSE), numtext.Count(s.ZeroSeries))
	}
	return f
}

// Figure returns the loss of the slice, which is in the unit u.
func (s *Slice) Figure(u numtext.LossUnit) Figure {
	f := Figure{Name: FigureServedLoss, Title: s.Name(), Unit: u.Metric(), Rows: s.Rows}
	f.SetLosses(u.LossForDisplay(s.Loss), u.LossForDisplay(s.Baseline))
	return f
}
