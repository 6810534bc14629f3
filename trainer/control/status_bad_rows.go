package control

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// fillBadRowStatus fills in st.Bad, except for the counts. If the stream is unreachable, it reports that in Trouble instead of
// failing.
func (svc *Service) fillBadRowStatus(ctx context.Context, st *jobs.Status, a *tidemill.Assignment, live *wire.JobLive) {
	b := &st.Bad
	b.Max, b.Accepted = a.Spec.Train.MaxBadRows, a.Pardon.Bad
	if !a.Pardon.MaxBadRows.IsZero() {
		b.Max = a.Pardon.MaxBadRows
	}
	if live != nil {
		b.Waiting, b.Trouble = live.DeadWaiting, live.DeadTrouble
	}
	if st.BadRows == 0 {
		return
	}
	info, err := svc.deadLetterTopicInfo(ctx, a.Job)
	switch {
	case err == nil:
		b.Topic, b.Letters = info.Name, info.Next.Rows()
	case !errors.Is(err, tidemill.ErrNotFound):
		b.Trouble = err.Error()
	}
}

// deadLetterTopicInfo describes a job's dead-letter topic. It returns tidemill.ErrNotFound if the topic does not exist yet.
func (svc *Service) deadLetterTopicInfo(ctx context.Context, job string) (source.Info, error) {
	topic, err := svc.cfg.Source.Open(ctx, deadletter.TopicName(job))
	if err != nil {
		return source.Info{}, err
	}
	defer topic.Close()
	return topic.Info(ctx)
}
