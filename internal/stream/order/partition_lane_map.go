package order

import "github.com/tidemill/tidemill"

// PartitionLaneMap maps a job's partitions to its parts. A part is the unit of work in the training protocol: one worker owns it,
// and parameter servers track which of its batches they have applied.
//
// In a job without lanes, each partition is a part. Otherwise the first parts are the lanes, each of which trains a
// share of the rows from all partitions of the job's topic. A lane's offsets count its own rows. Partitions of other
// topics, which hold replayed dead letters, follow as parts of their own.
type PartitionLaneMap struct {
	Lanes int
	// Topic maps each partition of the job's topic to the job's own number for that partition. It is nil if the job has
	// no lanes.
	Topic []int
	// Others describes the parts that are not lanes. For each, in order, it holds the job's number for the partition
	// that the part reads.
	Others []int
}

// NewPartitionLaneMap returns the mapping between a job's partitions and its units of work (parts), as of the given assignment.
func NewPartitionLaneMap(a *tidemill.Assignment) PartitionLaneMap {
	s := PartitionLaneMap{Lanes: len(a.Lanes)}
	for p := range max(len(a.Cut), len(a.Origins)) {
		if s.Lanes > 0 && a.Origin(p).Topic == a.Spec.Stream.Topic {
			s.Topic = append(s.Topic, p) // the topic's partitions join a job in ascending order
		} else {
			s.Others = append(s.Others, p)
		}
	}
	return s
}

// Partition returns the job's number for the partition that a part reads. It returns -1 if the part is a lane, which
// reads from all partitions of the topic.
func (s PartitionLaneMap) Partition(part int) int {
	switch {
	case s.Lanes == 0:
		return part
	case part < s.Lanes:
		return -1
	}
	return s.Others[part-s.Lanes]
}

// Offsets converts a job's progress from one offset per part to one offset per partition of the job. A lane's offset
// does not identify offsets in the topic, so the argument topic supplies those that the lanes have reached together.
func (s PartitionLaneMap) Offsets(cut, topic tidemill.Cut) tidemill.Cut {
	if s.Lanes == 0 {
		return cut.Clone()
	}
	out := make(tidemill.Cut, len(s.Topic)+len(s.Others))
	for i, p := range s.Topic {
		out[p] = offsetInCut(topic, i)
	}
	for i, p := range s.Others {
		out[p] = offsetInCut(cut, s.Lanes+i)
	}
	return out
}

// Start returns, for each part of a job, the offset at which training starts under the given assignment.
func Start(a *tidemill.Assignment) tidemill.Cut {
	cut := a.Lanes.Clone()
	for _, p := range NewPartitionLaneMap(a).Others {
		cut = append(cut, offsetInCut(a.Cut, p))
	}
	return cut
}

// ToTopicOffsets converts offsets that are indexed by the job's partition numbers to offsets indexed by the partitions of the
// job's topic.
func ToTopicOffsets(a *tidemill.Assignment, cut tidemill.Cut) tidemill.Cut {
	return cut.OfTopic(a.Spec.Stream.Topic, a.Spec.Stream.Topic, a.Origins)
}

// NeedsMergedLog reports whether a job needs a merged log to read a topic with the given number of partitions. A single
// partition with a single lane is read directly.
func NeedsMergedLog(t *tidemill.TrainSpec, partitions int) bool {
	return t.Lanes > 1 || t.Lanes == 1 && partitions > 1
}

// InitialLaneOffsets returns the initial offset of each lane, for a job that starts merging partitions at the offsets in its
// assignment. It returns nil if the job does not merge. The lanes' offsets always add up to the position in the merged
// log, which starts at the sum of the topic's offsets.
func InitialLaneOffsets(a *tidemill.Assignment) tidemill.Cut {
	topic := ToTopicOffsets(a, a.Cut)
	if !NeedsMergedLog(&a.Spec.Train, len(topic)) {
		return nil
	}
	lanes := make(tidemill.Cut, a.Spec.Train.Lanes)
	lanes[0] = topic.Rows()
	return lanes
}

// JobFirstRank returns the position in the merged log of the first row that a job trains on. For a job that continues an
// earlier one, that is the first row of the earlier job.
func JobFirstRank(a *tidemill.Assignment) int64 {
	first := tidemill.Cut(a.Spec.Stream.Offsets).Clone()
	copy(first, ToTopicOffsets(a, a.Spec.Train.Begun))
	return first.Rows()
}

// JobEndRank returns the position in the merged log at which a bounded job ends.
func JobEndRank(a *tidemill.Assignment) int64 { return ToTopicOffsets(a, a.Spec.Train.End).Rows() }

// MergeConfigFor returns the configuration for merging a job's topic, starting at the cut from.
func MergeConfigFor(a *tidemill.Assignment, from tidemill.Cut) MergeConfig {
	t := &a.Spec.Train
	cfg := MergeConfig{From: from, Stops: []tidemill.Cut{ToTopicOffsets(a, t.Begun), t.Backlog}, Begin: a.Spec.Stream.Offsets, Backlog: t.Backlog}
	if t.End != nil {
		cfg.Stops, cfg.Bounded = append(cfg.Stops, ToTopicOffsets(a, t.End)), true
	}
	return cfg
}
