package source

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
)

// BehindWait is the timeout for fetching the topics' end offsets for a job's status.
const BehindWait = 2 * time.Second

// UntrainedRowCounts returns the number of rows after cut in each of a job's partitions, which is the job's training backlog. It
// calls info to get each topic's end offsets, and returns nil if that fails.
func UntrainedRowCounts(ctx context.Context, a *tidemill.Assignment, cut tidemill.Cut, info func(ctx context.Context, topic string) (Info, error)) []int64 {
	ctx, cancel := context.WithTimeout(ctx, BehindWait)
	defer cancel()
	ends := map[string]tidemill.Cut{}
	out := make([]int64, len(cut))
	for p, next := range cut {
		o := a.Origin(p)
		if _, asked := ends[o.Topic]; !asked {
			i, err := info(ctx, o.Topic)
			if err != nil {
				return nil
			}
			ends[o.Topic] = i.Next
		}
		if o.Partition >= len(ends[o.Topic]) {
			continue
		}
		end := ends[o.Topic][o.Partition]
		if o.End > 0 {
			end = min(end, o.End)
		}
		out[p] = max(0, end-next)
	}
	return out
}

// JobTopicInfo returns the Info of one of the topics that a job reads.
func JobTopicInfo(ctx context.Context, s Stream, a *tidemill.Assignment, name string) (Info, error) {
	if name == a.Spec.Stream.Topic {
		return SpecTopicInfo(ctx, s, &a.Spec.Stream)
	}
	return SpecTopicInfo(ctx, s, &tidemill.StreamSpec{Topic: name})
}

// SpecTopicInfo returns the Info of the topic that OpenSpecTopic opens.
func SpecTopicInfo(ctx context.Context, s Stream, spec *tidemill.StreamSpec) (Info, error) {
	topic, err := OpenSpecTopic(ctx, s, spec)
	if err != nil {
		return Info{}, err
	}
	defer topic.Close()
	return topic.Info(ctx)
}
