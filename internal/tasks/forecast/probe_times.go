package forecast

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
)

// A binary search by time would lose series in a topic that lists one series after another, or one file after another. A
// partition is therefore probed at growing distances from both ends, and is read whole unless its times rise.

const (
	// smallTopicRows is the number of offsets up to which a topic is read whole, without probes.
	smallTopicRows = 100_000
	// firstProbeRows is the distance of the nearest probes from the ends of a partition.
	firstProbeRows = 256
)

// timeProbe is the median event time of the rows that begin at an offset.
type timeProbe struct{ offset, ms int64 }

type topicProbes struct {
	first tidemill.Cut
	// byPartition has the probes in the order of their offsets. A partition that must be read whole has none.
	byPartition [][]timeProbe
}

// probeTimes probes a topic. A partition is in time order if no probe is more than slack milliseconds older than an
// earlier one.
func probeTimes(ctx context.Context, topic *follow.JobTopic, clock *feature.Clock, slack int64) (*topicProbes, error) {
	info := topic.Info
	t := &topicProbes{first: info.First, byPartition: make([][]timeProbe, len(info.First))}
	if info.Next.Rows()-info.First.Rows() <= smallTopicRows {
		return t, nil
	}
	for p, end := range info.Next {
		newest := int64(feature.NoTime)
		for _, offset := range probeOffsets(info.First[p], end) {
			ms, known, err := topic.MedianEventTimeAt(ctx, clock, p, offset, end)
			if err != nil {
				return nil, err
			}
			if !known || ms+slack < newest {
				t.byPartition[p] = nil
				break
			}
			newest = max(newest, ms)
			t.byPartition[p] = append(t.byPartition[p], timeProbe{offset, newest})
		}
	}
	return t, nil
}

// probeOffsets returns the offsets to probe in [first, end), in ascending order.
func probeOffsets(first, end int64) []int64 {
	offsets := []int64{first, (first + end) / 2}
	for distance := int64(firstProbeRows); distance < (end-first)/2; distance += distance / 2 {
		offsets = append(offsets, first+distance, end-distance)
	}
	slices.Sort(offsets)
	return offsets
}

// newest returns the newest probed time, or 0 if there is none.
func (t *topicProbes) newest() (ms int64) {
	for _, probes := range t.byPartition {
		if len(probes) > 0 {
			ms = max(ms, probes[len(probes)-1].ms)
		}
	}
	return ms
}

// cutBefore returns a cut that precedes the rows from the given time on.
func (t *topicProbes) cutBefore(ms int64) tidemill.Cut {
	cut := t.first.Clone()
	for p, probes := range t.byPartition {
		for _, probe := range probes {
			if probe.ms < ms {
				cut[p] = probe.offset
			}
		}
	}
	return cut
}
