package pipe

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const (
	// A row waits beyond its interval for proof that the label topic was working. That takes two of the join's ticks, which are at most
	// 1/proofDivisor of the interval together.
	proofDivisor = 288
	// pauseAllowance is the pause of a pipe that the suggested retention covers.
	pauseAllowance = 7 * 24 * time.Hour
)

// checkRetention refuses a label join whose topics in Kafka delete records too early. A row waits in the source topic until its label
// is final, and a pipe that restarts reads the labels of all waiting rows again. Both topics must therefore cover the wait.
func (s *submission) checkRetention(ctx context.Context, l *sql.DelayedLabel, labels source.Topic) error {
	events := s.from
	if s.joined != nil {
		events = s.joined.Topic
	}
	wait := l.Within + s.spec.Time.MaxOutOfOrder
	needed := wait + l.Within/proofDivisor
	var tooShort, unknown []string
	for i, name := range []string{s.info.Name, l.Topic} {
		topic, ok := []source.Topic{events, labels}[i].(source.ExpiringTopic)
		if !ok {
			continue
		}
		switch retention, known, err := topic.Retention(ctx); {
		case err != nil:
			return err
		case !known:
			unknown = append(unknown, "topic "+name)
		case retention < needed:
			tooShort = append(tooShort, fmt.Sprintf("topic %s for only %s", name, windowed.Span(retention)))
		}
	}
	if len(tooShort) > 0 {
		what := fmt.Sprintf("rows wait more than %s for their labels, and Kafka keeps %s (retention.ms): records would expire before they are joined",
			windowed.Span(wait), strings.Join(slices.Compact(tooShort), " and "))
		remedy := fmt.Sprintf("set retention.ms to %d, which also covers a pause of %s; or shorten the interval; or copy the records into the cluster with a pipe, and join the copy",
			(needed + pauseAllowance).Milliseconds(), windowed.Span(pauseAllowance))
		return s.stmt.ErrorAtDelayedLabel(l, what, remedy)
	}
	if len(unknown) > 0 {
		s.notes = append(s.notes, fmt.Sprintf("Kafka does not show the retention.ms of %s to this login; check that it is more than %d",
			strings.Join(slices.Compact(unknown), " and "), needed.Milliseconds()))
	}
	return nil
}
