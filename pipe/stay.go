package pipe

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill/internal/diskspace"
	"github.com/tidemill/tidemill/internal/join"
	"github.com/tidemill/tidemill/internal/windowed"
)

// stay is about how much of a topic waits for its labels. Of a topic that has yet to come up to its speed, all is 0.
type stay struct {
	rows, bytes float64 // bytes is 0 where nobody says what topics take
}

const (
	// asked is of how many partitions the times are looked at: rows are dealt evenly, about.
	asked = 16
	// tells is which part of the waiting time a topic has to hold for its rate to tell the whole.
	tells = 200
)

// stays returns how much waits once the pipe has come to the end of its topic, at the rate of the newest rows. It goes by the rows' own
// times, as the waiting does: those of files may have been appended within seconds.
func (s *settler) stays(ctx context.Context, parts []diskspace.Part) (all stay, err error) {
	info, err := s.from.Info(ctx)
	if err != nil {
		return stay{}, err
	}
	wait := s.l.Within.Milliseconds() + s.slack
	step := max(1, info.Partitions/asked)
	looked := 0
	for p := 0; p < info.Partitions; p += step {
		looked++
		first, end := info.First[p], info.Next[p]
		if end-first <= join.ClockRows {
			continue
		}
		now, err := s.clockAt(ctx, p, end-join.ClockRows, end)
		if err != nil {
			return stay{}, err
		}
		from, behind := first, end // the rows from behind on wait, and those before from do not
		for behind-from > join.ClockRows {
			mid := from + (behind-from)/2
			then, err := s.clockAt(ctx, p, mid, min(end, mid+join.ClockRows))
			if err != nil {
				return stay{}, err
			}
			if then < now-wait {
				from = mid
			} else {
				behind = mid
			}
		}
		oldest, err := s.clockAt(ctx, p, from, min(end, from+join.ClockRows))
		if err != nil {
			return stay{}, err
		}
		if now-oldest < wait/tells {
			continue
		}
		rows := float64(end-from) * float64(wait) / float64(now-oldest)
		all.rows += rows
		for _, part := range parts {
			if part.Topic == info.Name && part.Partition == p {
				all.bytes += rows * float64(part.Bytes) / float64(end-first)
			}
		}
	}
	share := float64(info.Partitions) / float64(max(looked, 1))
	return stay{all.rows * share, all.bytes * share}, nil
}

// clockAt returns the median time of some rows, or 0 if none has a time.
func (s *settler) clockAt(ctx context.Context, p int, from, end int64) (int64, error) {
	times, err := s.times(ctx, p, from, end)
	t, _ := join.Median(times)
	return t, err
}

// costs says how much disk it takes that rows wait for their labels.
func (s *submission) costs(ctx context.Context, l *settler) (string, error) {
	var parts []diskspace.Part
	if s.t.cfg.Parts != nil && s.spec.Stream.Kafka == nil {
		var err error
		if parts, err = s.t.cfg.Parts(ctx); err != nil {
			return "", err
		}
	}
	all, err := l.stays(ctx, parts)
	if err != nil {
		return "", err
	}
	var much []string
	if all.bytes >= 1 {
		much = append(much, diskspace.Size(int64(all.bytes)))
	}
	if all.rows >= 1 {
		much = append(much, fmt.Sprintf("%.0f rows", all.rows))
	}
	at := ""
	if len(much) > 0 {
		at = ": " + strings.Join(much, ", ") + " at the present rate"
	}
	return fmt.Sprintf("rows wait for their labels in the log, which keeps %s of topic %s%s", windowed.Span(l.l.Within+s.spec.Time.MaxOutOfOrder), s.info.Name, at), nil
}
