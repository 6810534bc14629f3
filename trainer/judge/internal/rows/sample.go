package rows

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
)

// Scoring a row costs more than training on it, so the judge scores only a sample of a fast stream. Windows, the
// detector of old events and the rule for stuck labels need consecutive rows, and still get all of them.
//
// # A fast stream is sampled
//
// Judging a row costs more than training on it. The judge therefore has an allowance of rows, which time restores at a fixed rate.
//
// The last 1,000 rows of a burst are all scored, because no later rows may come to show a change.
//
// Rejected:
//   - Skipping whole batches. They come by partition, so a pattern in their order could leave out some keys.
//
// Limits. The judge still reads every row and computes its windows. Evidence grows with time and no longer with the rate, so a fault on a
// fast stream costs more rows before it is rolled back.

const (
	// SampleAbove is the number of rows per second above which the judge scores a sample.
	SampleAbove = 5000
	// burstRows is the number of rows that are all scored after a pause, however fast they arrive.
	burstRows = 50_000
	// taperRows is the allowance below which rows are sampled, in proportion to it. The share then changes slowly, and
	// is about the same in all partitions.
	taperRows = 10_000
	// reportSampleFor is how long sampling is reported after it has ended.
	reportSampleFor = time.Minute
)

// sampler limits the rate of scored rows. Its zero value has the full allowance.
type sampler struct {
	used         float64 // the part of the allowance that time has not restored yet, in rows
	at           time.Time
	last         time.Time // when rows were last sampled
	seen, scored float64   // rows since sampling began; older ones count less
}

// nextSampleRate returns the share of the next n rows to score.
func (s *sampler) nextSampleRate(n int64, now time.Time) float64 {
	s.used = max(0, s.used-SampleAbove*now.Sub(s.at).Seconds())
	s.at = now
	share := min(1, max(0, burstRows+taperRows-s.used)/taperRows)
	s.used += share * float64(n)
	if share == 1 {
		return 1
	}
	if now.Sub(s.last) > reportSampleFor {
		s.seen, s.scored = 0, 0
	}
	if s.scored > burstRows {
		s.seen, s.scored = s.seen/2, s.scored/2
	}
	s.last, s.seen, s.scored = now, s.seen+float64(n), s.scored+share*float64(n)
	return share
}

// samplesUntil returns the time until which further rows may be sampled. It allows for batches that are already under way.
func (s *sampler) samplesUntil() time.Time {
	seconds := (s.used + taperRows - burstRows) / SampleAbove
	return s.at.Add(time.Duration(seconds * float64(time.Second)))
}

// describe returns a sentence about recent sampling, or "" if all rows were scored.
func (s *sampler) describe(now time.Time) string {
	if s.seen == 0 || now.Sub(s.last) > reportSampleFor {
		return ""
	}
	return fmt.Sprintf("the judge scores a sample of %.0f %% of the rows, because more than %d arrive per second", min(99, max(1, 100*s.scored/s.seen)), SampleAbove)
}

// budgetSampler limits the scored rows of a large model to its budget. Its zero value sets no limit.
type budgetSampler struct {
	whole int64 // number of rows that are all scored since the last version; 0 for no limit
	seen  int64 // number of rows since the last version
}

// nextSampleRate returns the share of the next n rows to score.
func (s *budgetSampler) nextSampleRate(n int64) float64 {
	s.seen += n
	if !s.isSampling() || n == 0 {
		return 1
	}
	beyond := float64(min(n, s.seen-s.whole))
	return 1 - (beyond-beyond/model.ScoreOneIn)/float64(n)
}

func (s *budgetSampler) isSampling() bool { return s.whole > 0 && s.seen > s.whole }

// StartBudget limits SampleRate until the next call: the next n rows may all be scored, and a share of the later ones. 0 sets
// no limit.
func (r *Reader) StartBudget(n int64) { r.budget = budgetSampler{whole: n} }

// InSample reports whether the row at an offset belongs to a sample of a given share of the rows. Multiples of the golden
// ratio are spread evenly, and unlike every n-th row they are not in step with any period of the data.
func InSample(offset int64, share float64) bool {
	const golden = 0x9e3779b97f4a7c15
	return float64(uint64(offset)*golden>>11) < share*(1<<53)
}

// SampleRate returns the share of a batch of new rows that the judge is to score. Call it once for each batch. If
// needsAll is true, only the budget of a large model limits the share.
func (r *Reader) SampleRate(b tidemill.Batch, needsAll bool) float64 {
	affordable := r.budget.nextSampleRate(b.Rows.NumRows())
	if r.bursts.endsBurst(b) || needsAll {
		return affordable
	}
	share := r.sampler.nextSampleRate(b.Rows.NumRows(), time.Now())
	r.bursts.setSamplingUntil(r.sampler.samplesUntil())
	return min(share, affordable)
}

// DescribeSampling returns a sentence about the judge's sample, or "" if it has recently scored all rows.
func (r *Reader) DescribeSampling() string {
	if r.budget.isSampling() {
		return fmt.Sprintf("the judge scores %d rows after each version and then a sample of one in %d, because the model is large", r.budget.whole, model.ScoreOneIn)
	}
	return r.sampler.describe(time.Now())
}

// SampleBatch returns the given share of the rows of b. The caller releases the result, and still owns b.
func SampleBatch(b tidemill.Batch, share float64) tidemill.Batch { return sampleBlocks(b, share, 1) }

// SampleBlocks is like SampleBatch, but keeps the rows together that the job's loss compares.
func (r *Reader) SampleBlocks(b tidemill.Batch, share float64) tidemill.Batch {
	return sampleBlocks(b, share, int64(r.Spec.LossBlock()))
}

func sampleBlocks(b tidemill.Batch, share float64, block int64) tidemill.Batch {
	if share >= 1 {
		b.Rows.Retain()
		return b
	}
	return FilterBatch(b, func(i int) bool { return InSample(b.Offset(i)/block, share) })
}

// LabelsOutsideSample returns the labels of those usable rows of b that are not in its sample, grouped by the number of sampled
// rows that precede them.
func (r *Reader) LabelsOutsideSample(b, sample tidemill.Batch) ([][]float32, error) {
	b.Rows.Retain()
	b = r.KeepUsableRows(b)
	defer b.Rows.Release()
	var in engine.Inputs
	if err := r.plan.Labels(&in, b.Rows); err != nil {
		return nil, err
	}
	n := int(sample.Rows.NumRows())
	groups, labels, first := make([][]float32, 0, n+1), make([]float32, 0, b.Rows.NumRows()), 0
	for i, label := range in.Labels[:b.Rows.NumRows()] {
		switch {
		case len(groups) < n && b.Offset(i) == sample.Offset(len(groups)):
			groups, first = append(groups, labels[first:]), len(labels)
		case len(in.Weights) == 0 || in.Weights[i] > 0:
			labels = append(labels, label)
		}
	}
	return append(groups, labels[first:]), nil
}
