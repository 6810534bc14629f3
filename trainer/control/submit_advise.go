package control

import (
	"context"
	"slices"
)

// advise returns the notes on settings that are valid, and that the user may still want to change. It changes nothing.
func (j *placedJob) advise(ctx context.Context) ([]string, error) {
	coverage, err := j.noteStoredRowCoverage(ctx)
	if err != nil {
		return nil, err
	}
	idle, err := j.warnOfIdleCores(ctx)
	if err != nil {
		return nil, err
	}
	ofModel := []string{j.noteColumnsNotLookedUp(), j.warnOfLostQuantiles(ctx), j.warnOfLostOutputs(ctx), j.warnOfRowsSeenBeforeExport()}
	notes := slices.Concat(ofModel, coverage, j.warnOfLargeRounds(), []string{idle})
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" }), nil
}
