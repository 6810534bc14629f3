package control

import (
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/jobs"
)

// figuresOf returns Status.Figures. servedAt is the time at which st.Served was measured.
func figuresOf(st *jobs.Status, s *tidemill.Spec, servedAt time.Time) (all []tidemill.Figure) {
	if st.Served != nil {
		all = st.Served.Figures(servedAt)
	}
	var trained tidemill.Figure
	switch {
	case st.Alerts != nil:
		trained = st.Alerts.Figure()
		trained.Version = st.Champion
	case st.Recent.Examples > 0:
		trained = st.Recent.Figure(progress.LossUnit(s))
		// A model that aims at another loss may well lose by this one, and only the gate fits the baseline of a graph's own loss.
		if progress.LossUnit(s) != engine.LossUnit(s) || s.Architecture.GraphLoss != nil {
			trained.Baseline, trained.Gain, trained.BaselineText, trained.Against, trained.Verdict = nil, nil, "", "", ""
		}
	default:
		return all
	}
	if st.Examples == st.SnapshotExamples {
		trained.At = st.SnapshotAt
	}
	return append(all, trained)
}
