package trainer

import (
	"context"
	"time"

	"github.com/tidemill/tidemill/internal/input/duplicates"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A job's topic is checked for duplicates when it has grown by a quarter, and after copiesEvery if it has grown at all.
const copiesEvery = 5 * time.Minute

// duplicateRowCheck is the last check of a job's topic for duplicates.
type duplicateRowCheck struct {
	at      time.Time
	rows    int64 // the sum of the topic's end offsets
	notices []wire.Notice
}

// checkDuplicateRowsIfDue repeats the check for duplicates if it is due. It is called after new rows have arrived.
func (r *jobRunner) checkDuplicateRowsIfDue(ctx context.Context, last *duplicateRowCheck) error {
	if r.spec.Dedup.Column != "" || r.spec.Train.End != nil { // submit has already checked the rows of a bounded job
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	info, _, err := r.cachedTopicInfo(ctx)
	if err != nil || 4*info.Next.Rows() < 5*last.rows && time.Since(last.at) < copiesEvery {
		return err
	}
	last.at, last.rows = time.Now(), info.Next.Rows()
	topic, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, &r.spec.Stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	warning, err := duplicates.Check(ctx, topic, info)
	if err != nil {
		return err
	}
	last.notices = nil
	if warning != "" {
		last.notices = []wire.Notice{{Kind: wire.NoticeRepeats, What: warning}}
	}
	return nil
}
