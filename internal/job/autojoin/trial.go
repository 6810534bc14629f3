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
	"github.com/tidemill/tidemill/internal/job/trial"
)

const (
	trialRows    = 20_000 // the approximate number of sampled events on which a model is trained to test a join
	minTrialRows = 200    // with fewer events than this, training cannot show whether a join helps
	fewEvents    = 5000   // with at most this many events, keeping a joined table needs stronger evidence that it lowers the loss
	// tolerableLoss is the largest relative increase in the loss on the sample (0.5 %) at which a joined table may still be kept, for
	// example because it could help on the full data.
	tolerableLoss = 0.005
)

// joinedSample returns the sample of the events with the columns of the given look-ups added. The caller releases the
// result.
func (c *Chooser) joinedSample(lookups []tidemill.Lookup, tables []*lookup.Table) (arrow.RecordBatch, error) {
	joined, _, err := lookup.NewJoiner(lookups, c.unjoinedEventSchema).Join(tables, lookup.Events{Rows: c.eventSample})
	return joined, err
}

// score trains a model on the sample of the events, with the joined columns of a choice added, and returns its predictions and losses. It
// returns nil if the job has no usable label or too few rows.
func (c *Chooser) score(ctx context.Context, choice *Choice) (*trial.Scores, error) {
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
	scores, err := trial.Sample{Schema: schema, Batches: log}.Score(ctx, s)
	if err != nil || len(scores.Targets) == 0 || len(scores.Targets[0]) < minTrialRows {
		return nil, err
	}
	scores.From = len(scores.Losses) / 4 // the samples of joins are often small
	return scores, nil
}

// helps reports whether the columns of a table are worth keeping.
func (c *Chooser) helps(choice *Choice) bool {
	if choice.scoresOnSample == c.scoresOnSample {
		return false
	}
	gain := trial.Compare(c.scoresOnSample, choice.scoresOnSample).Share
	// Keep the table if the sample is inconclusive, which happens in two cases. In the first, there are more events than the sample
	// holds, and the table did little or no harm. In the second, the job fills gaps in time series with rows that the sample lacks.
	isUndecided := (c.eventCount > trialRows && gain > -tolerableLoss) || c.job.Series.Missing == tidemill.MissingIsZero
	return c.lowersLoss(choice) || isUndecided
}

// lowersLoss reports whether the columns of a choice significantly lower the loss on the sample, compared with the tables joined before.
func (c *Chooser) lowersLoss(choice *Choice) bool {
	prior := trial.Plausible
	if choice.TableKind == Details || c.eventCount > fewEvents {
		prior = trial.Supported
	}
	// Also measure the gain over all rows, including the earliest. A table's columns help most while the model has seen few events of a
	// key, and that happens again with every new key.
	later, all := trial.Compare(c.scoresOnSample, choice.scoresOnSample), trial.CompareFrom(0, c.scoresOnSample, choice.scoresOnSample)
	return later.IsSignificant(prior) || (all.IsSignificant(prior) && later.Share > -tolerableLoss)
}

// selectAggregates ranks the candidate aggregates, and trains on the sample with more and more of the top-ranked ones. Whenever a
// larger set lowers the loss enough, it updates choice to include that set.
func (c *Chooser) selectAggregates(ctx context.Context, t *tableSample, choice *Choice, candidates [][]tidemill.Lookup) error {
	s := &trial.Ranker{Scores: choice.scoresOnSample}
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
			s.Add(numbersOf(joined.Column(joined.Schema().FieldIndices(l.Name)[0])))
		}
		joined.Release()
	}
	all, ranking := slices.Concat(candidates...), s.Ranking()
	tried := *choice
	search := trial.NewSearch(new(tried), trial.Supported, scoredModel)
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
		if choice.scoresOnSample == c.scoresOnSample && c.lowersLoss(&tried) {
			search = trial.NewSearch(new(tried), trial.Supported, scoredModel)
		} else if err := search.Try(ctx, new(tried)); err != nil {
			return err
		}
		*choice = *search.Best()
	}
	return nil
}

func scoredModel(c *Choice) trial.Model { return trial.Known(c.scoresOnSample) }
