package upgrade

import "github.com/tidemill/tidemill"

// ForTraining returns the former meanings that stay when training goes on from the state of s, by a conversion or a warm start.
// A warm start converts or recomputes what the other fields describe.
func ForTraining(s *tidemill.Spec) tidemill.Former {
	was := s.Former
	kept := tidemill.Former{AnomalyState: was.AnomalyState, RetainByCount: was.RetainByCount}
	if s.Series.On() {
		kept.OneSeriesScale = was.OneSeriesScale
	}
	return kept
}
