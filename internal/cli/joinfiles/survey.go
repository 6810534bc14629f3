package joinfiles

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
)

// Rows returns events with the joined columns.
func (j *Join) Rows(events rowset.Set) rowset.Set {
	if j == nil {
		return events
	}
	return events.Map(j.Schema, j.Apply)
}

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

// Requests adds the joined columns to rows that are to be predicted. A row's key may be missing from a table. After a scan, notef
// is called once for each table in which some rows found no match.
func (j *Join) Requests(requests rowset.Set, notef func(format string, args ...any)) rowset.Set {
	if j == nil {
		return requests
	}
	noted := map[string]bool{} // the tables for which notef has been called, by topic name
	return rowset.Set{Name: requests.Name, Schema: j.Schema, Scan: func(ctx context.Context, f rowset.Visitor) error {
		counts := make([]lookup.Counts, len(j.Lookups))
		err := j.Rows(requests).Scan(ctx, func(joined arrow.RecordBatch) error {
			for i := range counts {
				counts[i].Add(j.joiner.Counts[i])
			}
			return f(joined)
		})
		for i, c := range counts {
			l := &j.Lookups[i]
			// No warning is needed if every request found a row in the table. If the join aggregates, it is enough that one request
			// did, because it is normal for many keys to have no rows to aggregate.
			usual := c.Found == c.Events() || (l.Aggregate != nil && c.Found > 0)
			if err == nil && !usual && !noted[l.Topic] {
				noted[l.Topic] = true
				notef("%d of %d rows find no row in table %s by %s, and are predicted without it", c.Events()-c.Found, c.Events(), l.Topic, strings.Join(l.By, ", "))
			}
		}
		return err
	}}
}
