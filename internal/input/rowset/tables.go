package rowset

import (
	"context"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/lookup"
)

// joinTables adds the columns of the joined tables to the rows. A request without a time gets the newest values, and any other such row
// matches no row with a time.
func (p *Prepared) joinTables() error {
	lookups, events := p.Tables.Lookups, p.Set
	if len(lookups) == 0 {
		return nil
	}
	tables, err := p.Tables.Sync()
	for i := 0; i < len(lookups) && err == nil; i++ {
		p.Schema, err = lookup.Extend(p.Schema, &lookups[i], tables[i].Schema())
	}
	var now time.Time
	if p.Use == Requests {
		now = time.Now()
	}
	joiner := lookup.NewJoiner(lookups, events.Schema)
	p.Scan = func(ctx context.Context, f Visitor) error {
		counts := make([]lookup.Counts, len(lookups))
		err := events.Scan(ctx, func(batch arrow.RecordBatch) error {
			joined, _, err := joiner.Join(tables, lookup.Events{Rows: batch, Now: now}) // the tables have their whole history
			if err != nil {
				return err
			}
			defer joined.Release()
			for i := range counts {
				counts[i].Add(joiner.Counts[i])
			}
			return f(joined)
		})
		if err == nil && p.Use == Requests {
			p.noteUnmatchedRequests(counts)
		}
		return err
	}
	return err
}

// noteUnmatchedRequests adds a note for each table in which some requests found no row. For an aggregate it is enough that one request
// did, because many keys have no rows to aggregate.
func (p *Prepared) noteUnmatchedRequests(counts []lookup.Counts) {
	noted := map[string]bool{}
	for i, c := range counts {
		l := &p.Tables.Lookups[i]
		usual := c.Found == c.Events() || (l.Aggregate != nil && c.Found > 0)
		if !usual && !noted[l.Topic] {
			noted[l.Topic] = true
			p.Report.AddNote("%d of %d rows find no row in table %s by %s, and are predicted without it", c.Events()-c.Found, c.Events(), l.Topic, strings.Join(l.By, ", "))
		}
	}
}
