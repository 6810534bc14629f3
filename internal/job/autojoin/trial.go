package autojoin

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
)

const (
	trialRows    = 20_000 // the approximate number of sampled events on which a model is trained to test a join
	minTrialRows = 200    // with fewer events than this, training cannot show whether a join helps
	fewEvents    = 5000   // with at most this many events, keeping a joined table needs stronger evidence that it lowers the loss
	// tolerableLoss is the largest relative increase in the loss on the sample (0.5 %) at which a joined table may still be kept, for
	// example because it could help on the full data.
	tolerableLoss = 0.005
	// largeGain is a relative reduction of the loss (3 %). A table that gains at least this much needs less statistical evidence to be
	// kept.
	largeGain = 0.03
)

// joinedSample returns the sample of the events with the columns of the given look-ups added. The caller releases the
// result.
func (c *Chooser) joinedSample(lookups []tidemill.Lookup, tables []*lookup.Table) (arrow.RecordBatch, error) {
	joined, _, err := lookup.NewJoiner(lookups, c.unjoinedEventSchema).Join(tables, lookup.Events{Rows: c.eventSample})
	return joined, err
}

// score trains a model on the sample of the events, with the joined columns of a choice added, and returns its predictions and losses. It
// returns nil if the job has no usable label or too few rows.
func (c *Chooser) score(ctx context.Context, choice *Choice) (*autospec.Scores, error) {
	if !c.unjoinedEventSchema.HasField(c.job.Label.Column) {
		return nil, nil
	}
	joined, err := c.joinedSample(choice.Lookups, choice.LookupTables)
	if err != nil {
		return nil, err
	}
	defer joined.Release()
	// Add a column of nulls, because a job needs at least one feature, and the events may have only ignored key columns.
	empty := array.MakeArrayOfNull(memory.DefaultAllocator, arrow.PrimitiveTypes.Float64, int(joined.NumRows()))
	defer empty.Release()
	schema := arrow.NewSchema(append(joined.Schema().Fields(), arrow.Field{Name: "(empty)", Type: empty.DataType(), Nullable: true}), nil)
	log := []arrow.RecordBatch{array.NewRecordBatch(schema, append(slices.Clip(joined.Columns()), empty), joined.NumRows())}
	defer log[0].Release()

	s := &tidemill.Spec{Model: "trial", Label: c.job.Label, Time: tidemill.TimeSpec{Zone: c.job.Time.Zone}}
	s.Architecture.Kind, s.Label.Delay = tidemill.Auto, tidemill.Delay{Forever: true}
	s.Ignore = slices.Concat(c.ignoredColumns, lookup.NonFeatureColumns(choice.Lookups))
	s.Ignore = slices.DeleteFunc(s.Ignore, func(name string) bool { return !schema.HasField(name) })
	if autospec.InferSettings(s, schema, autospec.TopicRowSample{log}, nil) != nil {
		return nil, nil // skip the training; submitting the job reports the error later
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

// gainOver measures how much some joined columns help, by comparing training runs without and with them on the same sample. gain is
// the relative reduction of the loss. sure is the reduction divided by its standard error. The first quarter of the rows is left out,
// because a new column raises the loss until the model has learned it.
func gainOver(without, with *autospec.Scores) (gain, sure float64) {
	return autospec.LossReductionFrom(len(without.Losses)/4, without.Losses, with.Losses)
}

// helps reports whether the columns of a table are worth keeping.
func (c *Chooser) helps(choice *Choice) bool {
	if choice.scoresOnSample == c.scoresOnSample {
		return false
	}
	gain, _ := gainOver(c.scoresOnSample, choice.scoresOnSample)
	// Keep the table if the sample is inconclusive, which happens in two cases. In the first, there are more events than the sample
	// holds, and the table did little or no harm. In the second, the job fills gaps in time series with rows that the sample lacks.
	isUndecided := (c.eventCount > trialRows && gain > -tolerableLoss) || c.job.Series.Missing == tidemill.MissingIsZero
	return c.lowersLoss(choice) || isUndecided
}

// lowersLoss reports whether the columns of a choice significantly lower the loss on the sample, compared with the tables joined before.
func (c *Chooser) lowersLoss(choice *Choice) bool {
	gain, sure := gainOver(c.scoresOnSample, choice.scoresOnSample)
	// needed is the number of standard errors by which the loss must fall. The default is 2, because one in six tables of pure noise
	// lowers the loss by one standard error. One standard error is enough if the gain is large or there are many events. It is also
	// enough for aggregates, which have already passed a significance test.
	needed := 2.0
	if choice.TableKind == Details || gain >= largeGain || c.eventCount > fewEvents {
		needed = 1
	}
	// Also measure the gain over all rows, including the earliest. A table's columns help most while the model has seen few events of a
	// key, and that happens again with every new key.
	_, sureFromStart := autospec.LossReductionFrom(0, c.scoresOnSample.Losses, choice.scoresOnSample.Losses)
	return sure >= needed || (sureFromStart >= needed && gain > -tolerableLoss)
}

// selectAggregates ranks the candidate aggregates, and trains on the sample with more and more of the top-ranked ones. Whenever a
// larger set lowers the loss enough, it updates choice to include that set.
func (c *Chooser) selectAggregates(ctx context.Context, t *tableSample, choice *Choice, candidates [][]tidemill.Lookup) error {
	s := &stepwiseRanker{modelScores: choice.scoresOnSample}
	for _, ofValue := range candidates {
		table, err := t.LoadForLookup(ctx, &ofValue[0])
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
		if tried.scoresOnSample, err = c.score(ctx, &tried); err != nil {
			return err
		}
		gain, sure := gainOver(choice.scoresOnSample, tried.scoresOnSample)
		if (sure >= 0.5 && gain >= 0.002) || (choice.scoresOnSample == c.scoresOnSample && c.lowersLoss(&tried)) {
			*choice = tried
		}
	}
	return nil
}
