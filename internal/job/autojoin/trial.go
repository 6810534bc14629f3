package autojoin

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/edition"
)

const (
	trialRows    = 20_000
	minTrialRows = 400 // a trial on fewer events is inconclusive
)

// joinedSample returns the sample of the events with the columns of the tables so far, and of one more. The caller releases the rows.
func (c *Chooser) joinedSample(lookups []tidemill.Lookup, tables []*lookup.Table) (arrow.RecordBatch, error) {
	joined, _, err := lookup.NewJoiner(lookups, c.own).Join(tables, lookup.Events{Rows: c.sample})
	return joined, err
}

// score trains on the sample with the columns of a choice. It returns nil if the job cannot have trials.
func (c *Chooser) score(ctx context.Context, choice *Choice) (*autospec.Scores, error) {
	if !c.own.HasField(c.job.Label.Column) || !edition.TableKinds.In(cmp.Or(c.job.Rules, tidemill.RulesNow)) {
		return nil, nil
	}
	joined, err := c.joinedSample(choice.Lookups, choice.Tables)
	if err != nil {
		return nil, err
	}
	defer joined.Release()
	// A job needs a feature, and the events may have only keys that it ignores.
	empty := array.MakeArrayOfNull(memory.DefaultAllocator, arrow.PrimitiveTypes.Float64, int(joined.NumRows()))
	defer empty.Release()
	schema := arrow.NewSchema(append(joined.Schema().Fields(), arrow.Field{Name: "(empty)", Type: empty.DataType(), Nullable: true}), nil)
	log := []arrow.RecordBatch{array.NewRecordBatch(schema, append(slices.Clip(joined.Columns()), empty), joined.NumRows())}
	defer log[0].Release()

	s := &tidemill.Spec{Model: "trial", Label: c.job.Label, Time: tidemill.TimeSpec{Zone: c.job.Time.Zone}, Rules: tidemill.RulesNow}
	s.Architecture.Kind, s.Label.Delay = tidemill.Auto, tidemill.Delay{Forever: true}
	s.Ignore = slices.Concat(c.ignored, lookup.NonFeatureColumns(choice.Lookups))
	s.Ignore = slices.DeleteFunc(s.Ignore, func(name string) bool { return !schema.HasField(name) })
	if autospec.InferSettings(s, schema, autospec.TopicRowSample{log}, nil) != nil {
		return nil, nil // the job's own submit reports an unusable label
	}
	c.labelType = s.Label.Type
	if joined.NumRows() < minTrialRows {
		return nil, nil
	}
	spec.ApplyDefaults(s)
	scores, err := autospec.Score(ctx, s, schema, log)
	if err != nil || len(scores.Targets) == 0 || len(scores.Targets[0]) < minTrialRows {
		return nil, err
	}
	return scores, nil
}

// gainOver returns the share by which a trial has a lower loss than another, and that gain in standard errors. It omits the first
// quarter of the rows, on which every further column is a burden.
func gainOver(without, with *autospec.Scores) (gain, sure float64) {
	return autospec.LossReductionFrom(len(without.Losses)/4, without.Losses, with.Losses)
}

// helps reports whether the columns of a table are worth keeping.
func (c *Chooser) helps(choice *Choice) bool {
	if choice.scores == c.scores {
		return false
	}
	gain, sure := gainOver(c.scores, choice.scores)
	// Attributes of a frequent key help only until the key itself has been learned, but they do so again for each new key.
	_, sureFromStart := autospec.LossReductionFrom(0, c.scores.Losses, choice.scores.Losses)
	// A weak table may help a model that trains on many more rows than the sample has. Nor does the sample have the rows of 0.
	isUndecided := (c.total > 2*trialRows && gain > -0.005) || c.job.Series.Missing != ""
	return max(sure, sureFromStart) >= 1 || isUndecided
}

// selectAggregates adds to a choice the aggregates that lower its loss.
func (c *Chooser) selectAggregates(ctx context.Context, t *tableSample, choice *Choice, candidates [][]tidemill.Lookup) error {
	s := &screen{scores: choice.scores}
	for _, ofValue := range candidates {
		table, err := t.Load(ctx, &ofValue[0])
		if err != nil {
			return err
		}
		joined, err := c.joinedSample(ofValue, slices.Repeat([]*lookup.Table{table}, len(ofValue)))
		if err != nil {
			return err
		}
		for _, l := range ofValue {
			s.add(numbersOf(joined.Column(joined.Schema().FieldIndices(l.Name)[0])))
		}
		joined.Release()
	}
	all, ranking := slices.Concat(candidates...), s.ranking()
	tried := *choice
	for i, at := range ranking {
		err := tried.add(ctx, t, all[at])
		if err != nil {
			return err
		}
		if n := i + 1; n < len(ranking) && !slices.Contains([]int{1, 2, 3, 4, 6, 8, 12}, n) {
			continue
		}
		if tried.scores, err = c.score(ctx, &tried); err != nil {
			return err
		}
		gain, sure := gainOver(choice.scores, tried.scores)
		fmt.Fprintln(os.Stderr, "DEBUG", i+1, all[at].Name, gain, sure)
		if sure >= 1 && gain >= 0.001 {
			*choice = tried
		}
	}
	return nil
}
