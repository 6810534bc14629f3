package control

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/quality/evidence"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// This file decides how many of the early versions of a long backlog are left out. They can cost more than all of its training.

const (
	// longBacklog is the number of rows from which a backlog is long.
	longBacklog = 100_000
	// fullTests is the number of tests, each with enough evidence, that the gate gets in a long backlog. The last begins a tenth
	// before the end, so that a bad end does not decide.
	fullTests = 3
	// These tests are at least 1/testSpacingShare of the backlog apart, so that a short bad stretch spoils only one.
	testSpacingShare = 50
	// To estimate the evidence in one tenth, a submit reads at most surveyRows rows and surveyCells cells.
	surveyRows, surveyCells = 50_000, 2_000_000
)

// isLongBacklog reports whether the backlog is long. The arguments are as for skippedTenths.
func isLongBacklog(labelled *tidemill.Spec, tenths []int64) bool {
	return len(tenths) > 1 && tenths[len(tenths)-1]-tidemill.Cut(labelled.Stream.Offsets).Rows() >= longBacklog
}

// skippedTenths returns how many of the first versions the gate can do without. tenths holds their positions. labelled is the result of
// specFromFirstLabels. longest is the estimated number of offsets in the longest test of the other versions.
func (j *placedJob) skippedTenths(ctx context.Context, labelled *tidemill.Spec, tenths []int64) (skipped int, longest int64, err error) {
	if !isLongBacklog(labelled, tenths) {
		return 0, 0, nil
	}
	plan, _, err := model.CompileFeaturesAndWindows(labelled, j.info.Schema)
	if err != nil {
		return 0, 0, err
	}
	want, backlog := evidence.ForTest(labelled, jobrecord.DefaultProofRows), j.backlogRanges(labelled)
	tests := 0.0
	for k := len(tenths) - 2; k > 0; k-- {
		following := make([]tidemill.Range, len(backlog))
		for p, r := range backlog {
			following[p] = tidemill.Range{First: r.First + (r.Next-r.First)*int64(k+1)/10, Next: r.First + (r.Next-r.First)*int64(k+2)/10}
		}
		_, found, err := evidence.Search(ctx, j.topic, plan, following, want, j.rowsWithin(surveyRows, surveyCells))
		if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
			break
		} else if err != nil {
			return 0, 0, err
		}
		longest = max(longest, found.OffsetsFor(want))
		tested := min(evidence.Offsets(following), evidence.MaxTestOffsets)
		tests += min(1, found.Share(want)*float64(tested)/float64(max(1, found.Offsets)))
		if tests >= fullTests {
			return k, longest, nil
		}
	}
	return 0, 0, nil
}

// cutsCloseTogether moves the first of the last fullTests tests towards the last one. Fewer parameters then change between their versions.
// longest is the length of a test, which may have to be continued.
func cutsCloseTogether(tenths []int64, longest int64) []int64 {
	cuts := slices.Clone(tenths[len(tenths)-1-fullTests:])
	tenth := cuts[fullTests] - cuts[fullTests-1]
	gap := min(tenth, max(10*tenth/testSpacingShare, longest*int64(len(tenths)-1)/fullTests))
	for k := fullTests - 2; k >= 0; k-- {
		cuts[k] = cuts[k+1] - gap
	}
	return cuts
}

// backlogRanges returns the offsets of the existing rows that a job with the spec s trains on, by partition.
func (j *placedJob) backlogRanges(s *tidemill.Spec) []tidemill.Range {
	ranges := make([]tidemill.Range, len(j.info.Next))
	for p, next := range j.info.Next {
		first := j.info.First[p]
		if p < len(s.Stream.Offsets) {
			first = max(first, s.Stream.Offsets[p])
		}
		if p < len(s.Train.End) {
			next = min(next, s.Train.End[p])
		}
		ranges[p] = tidemill.Range{First: first, Next: max(first, next)}
	}
	return ranges
}
