package follow

import (
	"context"
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/input/windowed"
)

// Coverage describes the rows before the position at which RestoreFollower has left f. Call it before f reads.
func (f *WindowFollower) Coverage(ctx context.Context) (windowed.Coverage, error) {
	l, c := f.log, windowed.FullCoverage()
	clock := l.EventTimeReader(f.plan)
	if clock == nil {
		return c, nil
	}
	var latest []int64
	begins := int64(math.MaxInt64)
	for p := range min(len(f.Next), l.Info.Partitions) {
		first, next := l.Info.First[p], min(f.Next[p], l.Info.Next[p])
		oldest, err := l.eventTimesAt(ctx, clock, p, first, l.Info.Next[p])
		if err != nil {
			return c, err
		}
		before, err := l.eventTimesAt(ctx, clock, p, max(first, next-clockRows), next)
		if err != nil {
			return c, err
		}
		latest = append(latest, before...)
		if first > 0 {
			begins = c.Begins
		}
		if len(oldest) == 0 {
			continue
		}
		begins = min(begins, oldest[0])
		if next > 0 && !f.restored {
			c.Unread = max(c.Unread, oldest[0], windowed.PresentTime(before))
		}
	}
	slices.Sort(latest)
	c.Present = windowed.PresentTime(latest[max(0, len(latest)-clockRows):])
	if f.restored {
		c.Expired, c.Restored = c.Present, math.MaxInt64
		if len(latest) > 0 {
			c.Restored = latest[len(latest)-1]
		}
	}
	if l.history != nil {
		c.Present = max(c.Present, l.history.Until-1)
		if f.restored {
			c.Expired = c.Present
		} else {
			c.Unread = max(c.Unread, f.historySince)
		}
	} else if begins != math.MaxInt64 {
		c.Begins = begins
	}
	return c, nil
}
