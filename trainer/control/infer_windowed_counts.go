package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// addWindowedCounts adds windowed counts per key to a job whose features were inferred for architecture auto. It does so only
// if the topic has a time column and repeating keys, and the counts lower the loss in a trial.
func (j *inferredJob) addWindowedCounts(ctx context.Context, s *tidemill.Spec) error {
	svc, info := j.svc, j.info
	if s.Remembers() || s.Train.Lanes > 1 || !autospec.HasTimeColumn(s) {
		return nil
	}
	log, err := j.readFirstTopicRows(ctx, s, maxTrialRows(s))
	defer rows.ReleaseAll(log)
	if err != nil {
		return err
	}
	keys, err := autospec.FindCandidateKeys(s, info.Schema, log)
	if err != nil || len(keys.All) == 0 {
		return err
	}
	if err := svc.dropUnservableWindowKeys(ctx, s, keys, info.Schema); err != nil {
		return err
	}
	helpful, gain, err := keys.SelectLossReducingKeys(ctx, s, info.Schema, log)
	if err != nil || len(helpful) == 0 {
		return err
	}
	with := autospec.WithWindowedCounts(s, keys.Time, helpful)
	s.Time.Column, s.Columns, s.Features = with.Time.Column, with.Columns, with.Features
	var names []string
	for _, k := range helpful {
		for _, m := range k.Columns() {
			names = append(names, m.Name)
			s.Choice.Columns = append(s.Choice.Columns, tidemill.ColumnUse{Name: m.Name, As: tidemill.AsCount, Why: fmt.Sprintf("rows with the same %s within %s", k.Column, windowed.Span(m.Within))})
		}
	}
	u := numtext.LossUnit{Regression: s.Label.Type == tidemill.Regression}
	s.Choice.Notes = append(s.Choice.Notes, fmt.Sprintf("added windowed counts of earlier rows (%s), which lowered the %s by %.0f %%. Predictions count the rows that are in the topic at the time of the request, so append events as they happen",
		strings.Join(names, " and "), u.Name(), 100*u.Gain(gain)))
	return nil
}

// dropUnservableWindowKeys removes the key columns for which serving replicas could not compute windowed counts. If replicas
// read their events from a topic other than the job's, that topic must have the key and time columns with the same
// types.
func (svc *Service) dropUnservableWindowKeys(ctx context.Context, s *tidemill.Spec, keys *autospec.Keys, schema *arrow.Schema) error {
	pipes, err := svc.listPipes(ctx)
	if err != nil {
		return err
	}
	followed := false // whether pipes lead from the followed topic to the job's
	keys.All = slices.DeleteFunc(keys.All, func(k autospec.Key) bool {
		steps, err := route.FindPipes(autospec.WithWindowedCounts(s, keys.Time, []autospec.Key{k}), schema, pipes)
		followed = followed || len(steps) > 0
		return err != nil
	})
	if followed || s.Stream.Follow == "" {
		return nil
	}
	events := s.Stream
	events.Topic = s.Stream.Follow
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &events)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	has := func(column string) bool {
		own, there := schema.FieldIndices(column), info.Schema.FieldIndices(column)
		return len(there) > 0 && arrow.TypeEqual(schema.Field(own[0]).Type, info.Schema.Field(there[0]).Type)
	}
	keys.All = slices.DeleteFunc(keys.All, func(k autospec.Key) bool { return !has(keys.Time) || !has(k.Column) })
	return nil
}
