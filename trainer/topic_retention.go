package trainer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/trainer/core"
)

// This file manages the logs that the job reads, and their retention. Versions are evaluated on the job's own topic.
// Rows of other topics are only trained on.

// topicPartitionCount returns how many partitions of its topic the job reads.
func (r *jobRunner) topicPartitionCount() int {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	n := max(len(r.asg.Cut), len(r.asg.Origins))
	topic := r.spec.Stream.Topic
	return max(len(make(tidemill.Cut, n).OfTopic(topic, topic, r.asg.Origins)), 1)
}

// toTopicCut converts a cut of the job to one that is indexed by the partitions of its topic.
func (r *jobRunner) toTopicCut(cut tidemill.Cut, origins []tidemill.Origin) tidemill.Cut {
	return cut.OfTopic(r.spec.Stream.Topic, r.spec.Stream.Topic, origins)
}

// updateRetention informs the streams of the rows that they must retain: the untrained rows after the newest cut, the rows on
// which versions still have to be evaluated, and the bad rows that are not in the dead-letter topic yet.
func (o *versionMaker) updateRetention(ctx context.Context) {
	if o.all == nil || o.untilRetentionUpdate() > 0 {
		return
	}
	o.retained = time.Now()
	if time.Since(o.resentAt) > resendEvery {
		o.sentCuts, o.resentAt = map[string]tidemill.Cut{}, o.retained
	}
	if s, _ := jobrecord.ReadJudgeLeaseState(ctx, o.r.t.cfg.Sessions, o.model); s != nil {
		o.needed = s.From
		o.unseen = slices.DeleteFunc(o.unseen, func(u unevaluatedVersion) bool { return u.version <= s.Seen })
	} else {
		o.r.t.notifyJudge(o.model) // the model has no judge, so request one
	}
	o.unchanged = len(o.unseen) == 0 // while versions await the judge, the rows that it needs will soon change, so the next check comes soon
	own := o.r.spec.Stream.Topic
	all := o.all.Clone()
	o.r.dead.capCutAtPendingBadRows(all)
	o.unchanged = o.unchanged && slices.Equal(all, o.all) // the same holds while bad rows await their dead letters
	for topic := range o.r.inputTopics() {
		cut := all.OfTopic(topic, own, o.r.partitionSources())
		if topic == own {
			capCutOffsets(cut, o.needed)
			for _, u := range o.unseen {
				capCutOffsets(cut, u.cut)
			}
		}
		was, sent := o.sentCuts[topic]
		if sent && slices.Equal(was, cut) {
			continue
		}
		if !sent && topic != own {
			// A submit holds only the job's own topic. The call fails if the first rows are gone, and they then need no record.
			_ = o.r.retainRows(ctx, topic, o.r.firstOffsetsIn(topic))
		}
		o.unchanged = false
		if err := o.r.retainRows(ctx, topic, cut); err == nil {
			o.sentCuts[topic] = cut
		} else if ctx.Err() == nil {
			o.log.Warn("cannot update the topic's retention", "topic", topic, "err", err)
		}
	}
}

// untilRetentionUpdate returns the time until the next update of the streams' retention.
func (o *versionMaker) untilRetentionUpdate() time.Duration {
	if o.all == nil { // there is no snapshot yet
		return idleEvery
	}
	every := max(time.Second, time.Duration(len(o.all))*partitionShare)
	if o.unchanged {
		every = idleEvery
	}
	return every - time.Since(o.retained)
}

const (
	// partitionShare is the pause between retention updates, per partition of the job. The cost of an update grows with
	// the number of partitions.
	partitionShare = 10 * time.Millisecond
	// resendEvery is how often retention cuts are sent again even if they have not changed.
	resendEvery = 10 * time.Minute
)

// capCutOffsets reduces each offset of the first cut to at most the corresponding offset of the second.
func capCutOffsets(cut, least tidemill.Cut) {
	for p := range min(len(cut), len(least)) {
		cut[p] = min(cut[p], least[p])
	}
}

// releaseAllTopicRetention tells the streams how far the job has trained, and then that it needs no more rows. A stream remembers the
// last cut that a job reported, and deletes only rows below that cut when space is short.
func (r *jobRunner) releaseAllTopicRetention(ctx context.Context) {
	_, last, err := snapshot.LatestRecordNumber(ctx, r.chain)
	if err != nil || last != nil && last.Lineage != r.line {
		last = nil // without the last snapshot's cut, the stream just keeps more rows
	}
	for topic := range r.inputTopics() {
		if err := r.releaseTopicRetention(ctx, topic, last); err != nil && ctx.Err() == nil {
			r.log.Warn("cannot release the job's retention hold on the topic", "topic", topic, "err", err)
		}
	}
}

// releaseTopicRetention does the work of jobRunner.releaseAllTopicRetention for one topic. last is the job's last snapshot, or nil.
func (r *jobRunner) releaseTopicRetention(ctx context.Context, topic string, last *snapshot.Manifest) error {
	t, err := source.OpenJobTopic(ctx, r.t.cfg.Source, &r.spec.Stream, topic)
	if err != nil {
		return err
	}
	defer t.Close()
	if last == nil {
		return t.Retain(ctx, r.job, nil)
	}
	own := r.spec.Stream.Topic
	r.t.mu.Lock()
	identity := r.asg.Identity
	r.t.mu.Unlock()
	if topic != own {
		identity = ""
	}
	return source.Release(ctx, t, r.job, identity, last.Cut.OfTopic(topic, own, last.Origins))
}

func (r *jobRunner) retainRows(ctx context.Context, topic string, cut tidemill.Cut) error {
	t, err := source.OpenJobTopic(ctx, r.t.cfg.Source, &r.spec.Stream, topic)
	if err != nil {
		return err
	}
	defer t.Close()
	return t.Retain(ctx, r.job, cut)
}

// firstOffsetsIn returns the offsets at which the job began to read a topic other than its own.
func (r *jobRunner) firstOffsetsIn(topic string) tidemill.Cut {
	origins := r.partitionSources()
	first := make(tidemill.Cut, len(origins))
	for p, o := range origins {
		first[p] = o.First
	}
	return first.OfTopic(topic, r.spec.Stream.Topic, origins)
}

// inputTopics returns the topics that the job reads.
func (r *jobRunner) inputTopics() map[string]bool {
	out := map[string]bool{r.spec.Stream.Topic: true}
	for _, o := range r.partitionSources() {
		if o.Topic != "" {
			out[o.Topic] = true
		}
	}
	return out
}

// partitionSources returns Assignment.Origins as last written. It must not be changed.
func (r *jobRunner) partitionSources() []tidemill.Origin {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	return r.asg.Origins
}

// watchForNewPartitions adds the topic's new partitions to the job, until ctx ends. A bounded job reads only the partitions that
// existed at submit.
func (r *jobRunner) watchForNewPartitions(ctx context.Context) {
	if r.spec.Train.End != nil {
		return
	}
	wait, seen := time.Second, r.activity.count()
	for {
		r.activity.sleepUntilNextPoll(ctx, seen, wait, idleEvery)
		if ctx.Err() != nil {
			return
		}
		var origins []tidemill.Origin
		var err error
		origins, seen, err = r.findAddedPartitions(ctx)
		if err != nil {
			if ctx.Err() == nil {
				r.log.Debug("cannot read the topic's partitions", "err", err)
			}
			continue
		}
		if len(origins) > 0 {
			r.log.Info("partitions were added to the topic", "topic", r.spec.Stream.Topic, "partitions", len(origins))
			r.postEvent(ctx.Done(), core.Event{Kind: core.Grow, Origins: origins})
		}
		wait = partitionPollInterval(r.topicPartitionCount())
	}
}

// partitionPollInterval returns how often a topic is asked for new partitions. The request costs a little for each partition.
func partitionPollInterval(partitions int) time.Duration {
	return max(time.Second, time.Duration(partitions)*50*time.Millisecond)
}

// findAddedPartitions returns the partitions of the topic that the job does not read yet. seen is as for cachedTopicInfo.
func (r *jobRunner) findAddedPartitions(ctx context.Context) (origins []tidemill.Origin, seen int64, err error) {
	info, seen, err := r.cachedTopicInfo(ctx)
	if err != nil {
		return nil, seen, err
	}
	r.t.mu.Lock()
	identity := r.asg.Identity
	r.t.mu.Unlock()
	if info.Identity != identity {
		return nil, seen, fmt.Errorf("topic %q was deleted and created again: %w", info.Name, tidemill.ErrInvalid)
	}
	return r.sourcesOfNewPartitions(info, r.topicPartitionCount()), seen, nil
}

// sourcesOfNewPartitions returns the partitions of the job's topic that are not known yet, given the number of known ones.
func (r *jobRunner) sourcesOfNewPartitions(info source.Info, known int) (out []tidemill.Origin) {
	for p := known; p < info.Partitions; p++ {
		out = append(out, tidemill.Origin{Topic: r.spec.Stream.Topic, Partition: p, First: info.First[p]})
	}
	return out
}
