package autospec

import (
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/trial"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file chooses the features of each key for a job whose labels arrive late. Unlike the other trials, it spans several label
// delays, and scores rows that come one delay after the last row trained on. A progressive loss would reward a key's id for labels
// that clients do not have.
//
// # Features for late labels
//
// The trials of counts and earlier labels use a progressive loss on few rows. That rewards a key's id for labels which clients lack, and on
// a busy topic no label is old enough. A job whose label delay is a duration therefore gets a further trial.
//
// Rejected:
//   - Accepting gains of 1 % at two standard errors. They did not hold on later rows.
//   - Logarithms of a number and of its mean, in place of their ratio. They gave less than half of its gain.
//
// Limits. If the keys are sampled, each is tried without the windows of the others. The trial runs only at a submit, and not for a delay in
// rows or for several lanes.

const (
	// minLateDelays is the shortest span of rows, in delays: one fills the windows, one lies between training and scoring, and
	// the rest is for those two.
	minLateDelays = 2.5
	// The trial reads lateDelays delays, or lateRows rows if those reach further. It ends after endingRows rows in a row that are later.
	lateDelays, lateRows, endingRows = 6, 100_000, 100
	// A key's sample has at most keySampleRows rows and keySampleBytes bytes.
	keySampleRows, keySampleBytes = 1 << 19, 64 << 20
)

// A LateLabelTrial collects a sample for each key from the first rows of a topic, and then chooses the keys' features.
type LateLabelTrial struct {
	spec   *tidemill.Spec
	schema *arrow.Schema
	clock  string // name of the event-time column
	keys   []*keySample

	delay, first int64   // the label delay, and the time of the first rows, in milliseconds
	read, later  int     // number of rows so far, and of the newest of them that are beyond lateDelays
	newest       []int64 // times of the last rows
}

// NewLateLabelTrial returns the trial for a job whose label delay is a duration. head holds the first rows of its topic. The result is nil
// if they have no key or no time. The caller releases it.
func NewLateLabelTrial(s *tidemill.Spec, schema *arrow.Schema, head []arrow.RecordBatch) (*LateLabelTrial, error) {
	clock, times := findSortedTimeColumn(s, schema, head)
	if len(times) < minCountRows {
		return nil, nil
	}
	keys, err := categoricalKeys(s, schema, head, times)
	keys = slices.DeleteFunc(keys, func(k labelAggregateKey) bool { return k.values < MinKeyValues })
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	slices.SortStableFunc(keys, func(a, b labelAggregateKey) int { return b.values - a.values })
	size := 1
	for _, rec := range head {
		size += rows.Size(rec)
	}
	t := &LateLabelTrial{spec: s, schema: schema, clock: clock, delay: s.Label.Delay.Time.Milliseconds(), first: medianTime(times[:endingRows])}
	for _, k := range keys[:min(len(keys), MaxKeys)] {
		t.keys = append(t.keys, &keySample{column: k.column, limit: min(keySampleRows, int(keySampleBytes*int64(len(times))/int64(size)))})
	}
	return t, nil
}

func medianTime(times []int64) int64 { return slices.Sorted(slices.Values(times))[len(times)/2] }

// Release frees the samples.
func (t *LateLabelTrial) Release() {
	for _, k := range t.keys {
		rows.ReleaseAll(k.batches)
	}
}

func (t *LateLabelTrial) times(rec arrow.RecordBatch) []int64 {
	return feature.ColumnToUnixMillis(nil, rec.Column(rec.Schema().FieldIndices(t.clock)[0]))
}

// Add adds the next rows of the topic, and reports whether the trial needs more. The caller still owns rec.
func (t *LateLabelTrial) Add(rec arrow.RecordBatch) (more bool, err error) {
	times, n := t.times(rec), 0
	for ; n < len(times) && t.later < endingRows; n++ {
		t.read++
		t.later++
		if t.read <= lateRows || times[n] < t.first+lateDelays*t.delay {
			t.later = 0
		}
	}
	t.newest = append(t.newest, times[:n]...)
	t.newest = t.newest[max(0, len(t.newest)-endingRows):]
	needed := rec.NewSlice(0, int64(n))
	defer needed.Release()
	for _, k := range t.keys {
		if err := k.add(needed); err != nil {
			return false, err
		}
	}
	return t.later < endingRows, nil
}

// Lacks returns the event time up to which the trial needs rows, and whether the added rows end before it.
func (t *LateLabelTrial) Lacks() (until time.Time, lacks bool) {
	end := t.first + int64(minLateDelays*float64(t.delay))
	return time.UnixMilli(end).UTC(), len(t.newest) == 0 || medianTime(t.newest) < end
}

// Choose returns the features that lower the loss at the label delay. canServe reports whether replicas can compute the windows of a spec.
func (t *LateLabelTrial) Choose(ctx context.Context, canServe func(*tidemill.Spec) bool) (KeyFeatures, error) {
	chosen := KeyFeatures{Time: t.clock}
	together := 1 // a sample of one key's values lacks most rows of the others' values
	if t.keys[0].isWhole() {
		together = len(t.keys)
	}
	for keys := range slices.Chunk(t.keys, together) {
		more, err := t.search(ctx, KeyFeatures{Time: t.clock, Replaced: chosen.Replaced}, keys, canServe)
		if err != nil {
			return KeyFeatures{}, err
		}
		gain := 1 - (1-chosen.Gain)*(1-more.Gain)
		chosen.Replaced = nil // the search has them too
		chosen = chosen.with(more)
		chosen.Gain = gain
	}
	return chosen, nil
}

// search improves a choice by the candidates of keys whose samples have the same rows.
func (t *LateLabelTrial) search(ctx context.Context, start KeyFeatures, keys []*keySample, canServe func(*tidemill.Spec) bool) (KeyFeatures, error) {
	if err := keys[0].freeDroppedRows(); err != nil {
		return start, err
	}
	var times []int64
	for _, rec := range keys[0].batches {
		times = append(times, t.times(rec)...)
	}
	var candidates []KeyFeatures
	all := KeyFeatures{Time: t.clock}
	for _, k := range keys {
		values, gap := k.repeats(times)
		if len(times) < minRowsPerValue*values {
			continue
		}
		own := candidateKeyFeatures(t.spec, t.schema, k.column, gap)
		own.Ratios = slices.DeleteFunc(own.Ratios, func(r Ratio) bool {
			return !canServe((&KeyFeatures{Time: t.clock, Ratios: []Ratio{r}}).AddToSpec(t.spec))
		})
		candidates = append(candidates, own)
		all = all.with(own)
	}
	if len(candidates) == 0 {
		return start, nil
	}
	// The first delay is left out, because its rows have no labels in their windows. A third of the remaining time is scored.
	last := medianTime(t.newest)
	scoredFrom := last - (last-t.first-2*t.delay)/3
	holdout, err := newDelayedHoldout(ctx, all.AddToSpec(t.spec), t.schema, keys[0].batches, times, holdoutPeriods{t.first + t.delay, scoredFrom - t.delay, scoredFrom})
	if err != nil || holdout.rows == nil {
		return start, err
	}
	defer holdout.rows.Release()
	search := trial.NewSearch(start, trial.Speculative, func(f KeyFeatures) trial.Model { return holdout.model(f.AddToSpec(t.spec)) })
	for _, additions := range keyFeatureSteps(candidates) {
		var options []KeyFeatures
		for _, addition := range additions {
			if option := new(search.Best()).with(addition); len(option.AddToSpec(t.spec).Features) > 0 {
				options = append(options, option)
			}
		}
		if err := search.Try(ctx, options...); err != nil {
			return start, err
		}
	}
	best := search.Best()
	best.Gain = search.Gain()
	return best, nil
}

// keyFeatureSteps returns the alternative additions of each step of a search: the ids and the earlier labels of all keys, and then their
// ratios.
func keyFeatureSteps(keys []KeyFeatures) (steps [][]KeyFeatures) {
	for _, k := range keys {
		// The id comes last, so it must prove its worth beside the windows. A job trusts it more than a model of the sample does.
		steps = append(steps, []KeyFeatures{{Replaced: k.Replaced}, {Labels: k.Labels, Replaced: k.Replaced}, {Labels: k.Labels}})
	}
	for kind := range ratioKinds * maxRatios { // each kind of ratio of a number is taken for at most one key
		var options []KeyFeatures
		for _, k := range keys {
			if at := slices.IndexFunc(k.Ratios, func(r Ratio) bool { return r.kind == kind }); at >= 0 {
				options = append(options, KeyFeatures{Ratios: k.Ratios[at : at+1]})
			}
		}
		steps = append(steps, options)
	}
	return steps
}
