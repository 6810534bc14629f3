package tableload

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file makes the columns of a log file keep the types that existing jobs and topics use for them; see
// file.Options.Existing.

// categoryColumns returns the columns that a job uses only as categories.
func categoryColumns(job *tidemill.Spec) (names []string) {
	for _, f := range job.Features {
		isOtherUse := func(g tidemill.FeatureSpec) bool {
			isCategory := (g.Hash != nil || g.Vocabulary != nil) && g.Part == "" && g.Bucketize == nil && g.Steps == nil
			return g.Column == f.Column && !isCategory
		}
		if !slices.ContainsFunc(job.Features, isOtherUse) {
			names = append(names, f.Column)
		}
	}
	return names
}

// KeepTypesOfTopic parses a log file again with the column types of the named topic, if that topic exists and has a
// different schema. It reports whether the table's schema has changed. The table must come from Open.
func (t *Table) KeepTypesOfTopic(ctx context.Context, stream source.Stream, name string) (changed bool, err error) {
	if !t.isLog {
		return false, nil
	}
	topic, err := stream.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil || info.Schema.Equal(t.schema) {
		return false, err
	}
	before := t.schema
	t.cfg.Read.AddExisting(info.Schema)
	t.cfg.Progress, t.places = nil, nil
	if err = t.firstPass(ctx, true); err == nil && !t.cfg.KeepOrder {
		err = t.orderForTraining(ctx)
	}
	return !before.Equal(t.schema), err
}
