package joinfiles

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/rowset"
)

// Check tests j by joining the given events with its tables, and appends any findings for the user to fs.Notes. It returns an
// error if a join looks wrong, typically because no event has a matching row in the table; see [lookup.Survey.Findings]. If j is
// nil, Check does nothing.
func (fs *Files) Check(ctx context.Context, j *Join, events rowset.Set) error {
	if j == nil {
		return nil
	}
	survey := j.Survey()
	err := events.Scan(ctx, func(rows arrow.RecordBatch) error {
		survey.Add(rows)
		return nil
	})
	if err != nil {
		return err
	}
	for i := range j.Lookups {
		notes, err := survey.Findings(i)
		if f := fs.FileFor(&j.Lookups[i]); err != nil && f != nil {
			err = fmt.Errorf("--join %s: %w", f.Path, err)
		}
		if err != nil {
			return err
		}
		for _, note := range notes {
			if !slices.Contains(fs.Notes, note) {
				fs.Notes = append(fs.Notes, note)
			}
		}
	}
	return nil
}
