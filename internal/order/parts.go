package order

import "github.com/tidemill/tidemill"

// Parts maps a job's partitions to the parts of the training protocol. A part is the unit that a worker owns and that
// parameter servers keep a ledger for.
//
// Without lanes each partition is a part. With lanes the first parts are the lanes, which share all partitions of the
// job's topic, and a lane's offsets count its own rows. Partitions of other topics, which hold replayed dead letters,
// follow as parts of their own.
type Parts struct {
	Lanes int
	// Topic maps each partition of the job's topic to the job's own number for that partition. It is nil if the job has
	// no lanes.
	Topic []int
	// Others maps each part that follows the lanes to the job's number for the partition that the part reads.
	Others []int
}

// PartsOf returns the parts of a job in the generation of its assignment.
func PartsOf(a *tidemill.Assignment) Parts {
	s := Parts{Lanes: len(a.Lanes)}
	for p := range max(len(a.Cut), len(a.Origins)) {
		if s.Lanes > 0 && a.Origin(p).Topic == a.Spec.Stream.Topic {
			s.Topic = append(s.Topic, p) // the topic's partitions join a job in ascending order
		} else {
			s.Others = append(s.Others, p)
		}
	}
	return s
}

// Partition returns the job's partition that a part reads, or -1 for a lane.
func (s Parts) Partition(part int) int {
	switch {
	case s.Lanes == 0:
		return part
	case part < s.Lanes:
		return -1
	}
	return s.Others[part-s.Lanes]
}

// Offsets converts a cut indexed by part to a cut indexed by the job's partitions. topic is the topic's cut at the rank
// that the lanes have reached.
func (s Parts) Offsets(cut, topic tidemill.Cut) tidemill.Cut {
	if s.Lanes == 0 {
		return cut.Clone()
	}
	out := make(tidemill.Cut, len(s.Topic)+len(s.Others))
	for i, p := range s.Topic {
		out[p] = at(topic, i)
	}
	for i, p := range s.Others {
		out[p] = at(cut, s.Lanes+i)
	}
	return out
}

// Start returns the cut at which the generation of an assignment begins, indexed by part.
func Start(a *tidemill.Assignment) tidemill.Cut {
	cut := a.Lanes.Clone()
	for _, p := range PartsOf(a).Others {
		cut = append(cut, at(a.Cut, p))
	}
	return cut
}

// OfTopic converts a cut of the job to a cut indexed by the partitions of its topic.
func OfTopic(a *tidemill.Assignment, cut tidemill.Cut) tidemill.Cut {
	return cut.OfTopic(a.Spec.Stream.Topic, a.Spec.Stream.Topic, a.Origins)
}

// Merges reports whether a job needs a merged log to read a topic with the given number of partitions. A single
// partition with a single lane is read directly.
func Merges(t *tidemill.TrainSpec, partitions int) bool {
	return t.Lanes > 1 || t.Lanes == 1 && partitions > 1
}

// FirstLanes returns the offsets of a job's lanes when it begins to merge at the cut of its assignment, or nil if it does not merge.
// The offsets of all lanes add up to the rank, and the first rank is the sum of the topic's offsets.
func FirstLanes(a *tidemill.Assignment) tidemill.Cut {
	topic := OfTopic(a, a.Cut)
	if !Merges(&a.Spec.Train, len(topic)) {
		return nil
	}
	lanes := make(tidemill.Cut, a.Spec.Train.Lanes)
	lanes[0] = topic.Rows()
	return lanes
}

// FirstRank returns the rank of the first row that a job trains on. For a job that continues an earlier one, it is the
// first row of that earlier job.
func FirstRank(a *tidemill.Assignment) int64 {
	first := tidemill.Cut(a.Spec.Stream.Offsets).Clone()
	copy(first, OfTopic(a, a.Spec.Train.Begun))
	return first.Rows()
}

// EndRank returns the rank at which a bounded job ends.
func EndRank(a *tidemill.Assignment) int64 { return OfTopic(a, a.Spec.Train.End).Rows() }

// MergeOf returns the configuration for merging a job's topic, starting at the cut from.
func MergeOf(a *tidemill.Assignment, from tidemill.Cut) MergeConfig {
	t := &a.Spec.Train
	cfg := MergeConfig{From: from, Stops: []tidemill.Cut{OfTopic(a, t.Begun), t.Backlog}, Begin: a.Spec.Stream.Offsets, Backlog: t.Backlog}
	if t.End != nil {
		cfg.Stops, cfg.Bounded = append(cfg.Stops, OfTopic(a, t.End)), true
	}
	return cfg
}
