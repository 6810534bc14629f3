package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file completes a job without a label at submit, and adds its alerts to its status.

// stepRows is the number of the topic's first rows from which the steps of numbers are chosen.
const stepRows = 500

// chooseAnomalyFeatures completes the features of a job without a label, whether its file lists them or not.
func (j *pendingJob) chooseAnomalyFeatures(ctx context.Context) error {
	if _, err := j.doc.Columns(j.info.Schema); err != nil {
		return err
	}
	if !j.doc.Open() { // errors in the file come first
		if err := j.doc.CheckColumns(j.info.Schema); err != nil {
			return err
		}
	}
	return j.doc.Fill(func(s *tidemill.Spec) error {
		var was *tidemill.Spec
		if j.origin != nil && !j.origin.Spec.HasLabel() {
			was = &j.origin.Spec
		}
		if s.Features == nil && was != nil {
			s.Features, s.Ignore, s.Choice = was.Features, nil, was.Choice
			s.Time.Column = cmp.Or(s.Time.Column, was.Time.Column)
			inheritDerivedColumns(s, was)
			return nil
		}
		sample, err := j.sampleForFeatureInference(ctx)
		defer sample.Release()
		if err != nil {
			return err
		}
		sorted := func(column string) (bool, error) {
			timed := *s
			timed.Time.Column = column
			name, err := merged.Column(ctx, &timed, j.topic, j.info)
			return name != "", err
		}
		if err := autospec.ChooseAnomalyFeatures(s, j.info.Schema, sample, sorted); err != nil {
			return locateErrorAtSpecKey(j.doc, "anomalies", err)
		}
		if was != nil {
			autospec.CopyNumericTransforms(s, was)
		}
		return j.chooseAnomalyTransforms(ctx, s)
	})
}

// chooseAnomalyTransforms gives steps to the numbers that have none.
func (j *pendingJob) chooseAnomalyTransforms(ctx context.Context, s *tidemill.Spec) error {
	if spec.Check(s, j.info.Schema) != nil { // Fill or a later step reports the errors, with their places
		return nil
	}
	log, err := readFirstTopicRows(ctx, s, j.topic, j.info, stepRows)
	defer rows.ReleaseAll(log)
	if err != nil {
		return err
	}
	notes, err := autospec.ChooseNumericTransforms(s, j.info.Schema, log, stepRows)
	if s.Choice != nil {
		s.Choice.Notes = append(s.Choice.Notes, notes...)
	} else {
		j.out.Notes = append(j.out.Notes, notes...)
	}
	return err
}

// addAnomalyAlerts adds the rate of alerts and its notices to the status of a job without a label.
func (st *Status) addAnomalyAlerts(s *tidemill.Spec) {
	st.Alerts, st.Notices = st.Validation.RecentAnomalyAlerts(s), slices.Clone(st.Notices)
	if what := st.Alerts.HighRateWarning(); what != "" {
		st.Notices = append(st.Notices, wire.Notice{Kind: wire.NoticeAlerts, What: what})
	}
	if st.Alerts.Full {
		what := fmt.Sprintf("a table has reached train.max_rows, which is %d, so new values and keys are not counted and add nothing to scores", s.Train.MaxRows)
		st.Notices = append(st.Notices, wire.Notice{Kind: wire.NoticeFull, What: what})
	}
}
