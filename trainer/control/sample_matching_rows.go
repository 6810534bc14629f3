package control

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A job whose where keeps few rows reads more of its topic for each sample, so that its settings are inferred from about
// as many rows as without a where.

const (
	// The search for sampleRows matching rows reads at most searchRows rows and searchCells cells.
	searchRows, searchCells = 4_000_000, 60_000_000
	// A larger sample reads no more than that search did, or else at most extraRows rows and labelCells cells.
	extraRows = 1_000_000
	// fewMatches is the number of matching rows below which a search that ends at its limit gets a note.
	fewMatches = 200
)

// whereSurvey records how many rows of a sample satisfy a job's where.
type whereSurvey struct {
	topic, where   string
	read, matching int64
}

// surveyWhere samples more and more rows until sampleRows of them satisfy the job's where. It returns nil if the job needs no
// larger samples.
func (j *inferredJob) surveyWhere(ctx context.Context, s *tidemill.Spec) (*whereSurvey, error) {
	if s.Where == "" {
		return nil, nil
	}
	if j.survey.topic != j.info.Name || j.survey.where != s.Where {
		found, err := j.searchMatchingRows(ctx, s)
		if err != nil {
			return nil, err
		}
		j.survey = found
	}
	if j.survey.read <= sampleRows && (j.unknownLabels == "" || j.survey.matching >= j.survey.read) {
		return nil, nil
	}
	return &j.survey, nil
}

func (j *inferredJob) searchMatchingRows(ctx context.Context, s *tidemill.Spec) (whereSurvey, error) {
	found := whereSurvey{topic: j.info.Name, where: s.Where}
	where := feature.NewRows(s, j.info.Schema)
	total := j.info.Next.Rows() - j.info.First.Rows()
	limit := min(total, j.rowsWithin(searchRows, searchCells))
	for n := min(limit, sampleRows); ; n = min(limit, n*min(16, 2+sampleRows/max(1, found.matching))) {
		found.read, found.matching = n, 0
		err := source.SampleRows(ctx, j.topic, j.info, j.sampleSize(n), func(_ int, rec arrow.RecordBatch) {
			kept := where.Filter(rec)
			found.matching += kept.NumRows()
			kept.Release()
		})
		switch {
		case err != nil, found.matching >= sampleRows, 2*found.matching >= n && n <= sampleRows, n == total:
			return found, err
		case n < limit:
			continue
		case found.matching < fewMatches:
			j.addUserNote(fmt.Sprintf("only %d of %d sampled rows satisfy where, so settings that are inferred may be poor; list the features, or copy these rows to a topic of their own with a pipe", found.matching, n))
		}
		return found, nil
	}
}

// rowsWithin returns the number of the topic's rows that is within both limits.
func (j *inferredJob) rowsWithin(maxRows, maxCells int64) int64 {
	return min(maxRows, maxCells/int64(max(1, j.info.Schema.NumFields())))
}

// sampleSize returns the size to ask for in order to sample n rows. A sample gives each partition an equal share, so one
// of all rows needs a larger size.
func (j *inferredJob) sampleSize(n int64) int64 {
	if total := j.info.Next.Rows() - j.info.First.Rows(); n >= total {
		return total * int64(j.info.Partitions)
	}
	return n
}

// samplePlan says how to read a sample.
type samplePlan struct {
	read int64 // number of the topic's rows to read
	// keep returns the rows of a batch that belong to the sample. The caller releases both.
	keep func(arrow.RecordBatch) arrow.RecordBatch
}

// planSample plans a sample of up to n rows. Under a narrow where, the sample has only matching rows. If spread is set, these are
// taken evenly from all that are read, and otherwise the first ones are taken.
func (j *inferredJob) planSample(ctx context.Context, s *tidemill.Spec, n int64, spread bool) (samplePlan, error) {
	s = j.withLabelRequired(s)
	survey, err := j.surveyWhere(ctx, s)
	if survey == nil {
		return plainSample(n), err
	}
	matching := max(1, survey.matching)
	read := min(max(survey.read, j.rowsWithin(extraRows, labelCells)), j.info.Next.Rows()-j.info.First.Rows())
	expected := n // of this many matches, n are taken
	if spread {
		read = min(read, max(survey.read, n*survey.read/matching))
		expected = max(n, matching*read/survey.read)
	}
	where := feature.NewRows(s, j.info.Schema)
	var seen, taken int64
	return samplePlan{j.sampleSize(read), func(rec arrow.RecordBatch) arrow.RecordBatch {
		kept := where.Filter(rec)
		defer kept.Release()
		var surplus []feature.BadRow
		for row := range int(kept.NumRows()) {
			seen++
			if taken < n && taken*expected < seen*n {
				taken++
			} else {
				surplus = append(surplus, feature.BadRow{Row: row})
			}
		}
		return feature.DropRows(kept, surplus)
	}}, nil
}

// planTrialSample is like planSample, for rows that a trial computes windows from. With updates.id, windows also count rows
// that do not satisfy where, so all rows are kept.
func (j *inferredJob) planTrialSample(ctx context.Context, s *tidemill.Spec, n int64, spread bool) (samplePlan, error) {
	if len(s.Updates.ID) > 0 {
		return plainSample(n), nil
	}
	return j.planSample(ctx, s, n, spread)
}

// plainSample plans a sample of n rows, whether or not they satisfy where.
func plainSample(n int64) samplePlan { return samplePlan{n, rows.Retained} }

// sampleEachPartition calls f with up to n rows from several places of each partition.
func (j *inferredJob) sampleEachPartition(ctx context.Context, n int64, f func(arrow.RecordBatch)) error {
	plan, err := j.planSample(ctx, j.doc.Spec, n, true)
	if err != nil {
		return err
	}
	return source.SampleFilteredRows(ctx, j.topic, j.info, plan.read, plan.keep, func(_ int, rec arrow.RecordBatch) { f(rec) })
}
