package sim

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// lateTopic names a simulated topic of replayed dead letters, whose partitions are added to the running job. The rows
// of its partition k are in World.log[Partitions+k].
const lateTopic = "late"

// addPartitionLog adds a log with at least one row. It returns the log's number, and the offset at which the job starts reading
// it.
func (w *World) addPartitionLog(rows int) (log int, first int64) {
	rows = max(1, rows)
	w.log = append(w.log, w.generateRows(rows))
	w.broker.durable = append(w.broker.durable, int64(rows))
	return len(w.log) - 1, int64(w.rng.IntN(rows))
}

// addLateTopicPartition adds a partition of lateTopic to the job.
func (w *World) addLateTopicPartition(rows int) {
	log, first := w.addPartitionLog(rows)
	o := tidemill.Origin{Topic: lateTopic, Partition: log - w.cfg.Partitions, First: first}
	if w.cfg.Bounded {
		o.End = int64(len(w.log[log]))
	}
	w.requestAddPartitions([]tidemill.Origin{o})
}

// addTopicPartition adds a partition to the job's topic. It does nothing for a bounded job, which would not read the partition.
// Like the real trainer, it announces all partitions added so far each time, so that the job adds them in ascending
// order.
func (w *World) addTopicPartition(rows int) {
	if w.cfg.Bounded {
		return
	}
	log, first := w.addPartitionLog(rows)
	w.added = append(w.added, tidemill.Origin{Topic: topicName, Partition: len(w.topic), First: first})
	w.topic = append(w.topic, log)
	w.requestAddPartitions(w.added)
}

// requestAddPartitions asks the leader to add partitions to the job. It repeats the request until the job's record lists the last of
// these partitions.
func (w *World) requestAddPartitions(origins []tidemill.Origin) {
	if a := &w.records.asg; slices.ContainsFunc(a.Origins, origins[len(origins)-1].SameLog) || tidemill.JobOver(a.State) {
		return
	}
	w.clients.sendToLeader(w, trainercore.Event{Kind: trainercore.Grow, Origins: origins})
	w.scheduleAfter(rpcLimit, func() { w.requestAddPartitions(origins) })
}

// topicEndOffsets returns the end of each partition of the job's topic.
func (w *World) topicEndOffsets() tidemill.Cut {
	end := make(tidemill.Cut, len(w.topic))
	for p, log := range w.topic {
		end[p] = int64(len(w.log[log]))
	}
	return end
}

// logIndexOfPartition returns the number of the log that one of the job's partitions reads.
func (w *World) logIndexOfPartition(partition int) int {
	if partition < w.cfg.Partitions {
		return partition
	}
	o := w.records.asg.Origin(partition)
	if o.Topic == topicName {
		return w.topic[o.Partition]
	}
	return w.cfg.Partitions + o.Partition
}

// partitionLog returns the log of one of the job's partitions.
func (w *World) partitionLog(partition int) []uint64 { return w.log[w.logIndexOfPartition(partition)] }

// partitionStartOffset returns the offset at which the job starts reading one of its partitions.
func (w *World) partitionStartOffset(partition int) int64 {
	if partition < w.cfg.Partitions {
		return 0
	}
	return w.records.asg.Origin(partition).First
}

// partitionOrLaneStart returns the first offset of a unit of work in an assignment (see order.PartitionLaneMap). That is the start offset
// for a partition, and 0 for a lane, which is a share of the merged partitions.
func partitionOrLaneStart(a *tidemill.Assignment, part int) int64 {
	if p := order.NewPartitionLaneMap(a).Partition(part); p >= 0 {
		return a.Origin(p).First
	}
	return 0
}

// countRowsBelowOffsets returns how many of the job's rows lie below the given offsets.
func (w *World) countRowsBelowOffsets(cut tidemill.Cut) (n int64) {
	for p, next := range cut {
		n += next - w.partitionStartOffset(p)
	}
	return n
}
