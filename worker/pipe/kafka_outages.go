package pipe

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// This file reports a pipe's outages of Kafka, and keeps the pipes after it from taking an outage for a time without rows.

// kafkaTopics returns the topics in Kafka that the pipe reads.
func (r *Reads) kafkaTopics() []*tidemill.StreamSpec {
	all := []*tidemill.StreamSpec{&r.Stream}
	if r.Labels != nil {
		all = append(all, r.Labels.stream())
	}
	for i := range r.ModelTopics {
		all = append(all, &r.ModelTopics[i])
	}
	return slices.DeleteFunc(all, func(s *tidemill.StreamSpec) bool { return s.Kafka == nil })
}

// reportOutages publishes in the pipe's status whether a topic in Kafka cannot be read, until ctx ends.
func (r *pipeRunner) reportOutages(ctx context.Context, spec *tidemill.StreamSpec) {
	var topic source.Topic
	describe := func(ctx context.Context) (source.Info, error) {
		if topic == nil {
			opened, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, spec)
			if err != nil {
				return source.Info{}, err
			}
			topic = opened
		}
		return topic.Info(ctx)
	}
	var missed tidemill.Cut // the topic's end when it could be read again; nil unless the pipe is catching up after an outage
	for out, more := false, true; more; more = retry.Sleep(ctx, source.ProbeEvery) {
		info, err := source.Probe(ctx, describe)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			if !out {
				r.log.Warn("a topic in Kafka cannot be read", "topic", spec.Topic, "err", err)
			}
			out, missed = true, nil
			r.setOutage(spec.Topic, fmt.Sprintf("topic %s in Kafka cannot be read: %s", spec.Topic, errtext.StripErrorKinds(err.Error())))
		case out:
			if missed == nil {
				missed = info.Next
			}
			what := ""
			if out = r.hasUnreadSourceRows(spec, missed); out {
				what = fmt.Sprintf("topic %s in Kafka has had an outage, and the pipe has not caught up yet", spec.Topic)
			}
			r.setOutage(spec.Topic, what)
		}
	}
	if topic != nil {
		topic.Close()
	}
}

// hasUnreadSourceRows reports whether spec is the pipe's source, and the pipe has not read it up to end. Rows that wait for their
// labels do not count.
func (r *pipeRunner) hasUnreadSourceRows(spec *tidemill.StreamSpec, end tidemill.Cut) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return spec == &r.rec.Reads.Stream && r.rec.Reads.Labels == nil && !hasReached(r.cut, end)
}

// hasReached reports whether cut is at or after end in all partitions.
func hasReached(cut, end tidemill.Cut) bool { return cut.Max(end).Rows() == cut.Rows() }

// setOutage publishes why the pipe lacks rows of a topic. An empty reason ends the outage.
func (r *pipeRunner) setOutage(topic, reason string) {
	r.mu.Lock()
	if r.outages == nil {
		r.outages = map[string]string{}
	}
	r.outages[topic] = reason
	if reason == "" {
		delete(r.outages, topic)
	}
	r.mu.Unlock()
	r.publishStatus()
}

// upstreamPollEvery is the interval at which awaitUpstreamPipes looks at the statuses in memory.
const upstreamPollEvery = 50 * time.Millisecond

// awaitUpstreamPipes waits until a topic of the cluster's stream has all rows that pipes bring to it from Kafka, as of the call. A
// pipe calls it before it concludes anything from the absence of a row. It returns at once if no such pipe fills the topic.
// fromKafka is true if one does, or if the topic is in Kafka itself.
func (r *pipeRunner) awaitUpstreamPipes(ctx context.Context, s *tidemill.StreamSpec) (fromKafka bool, err error) {
	if s.Kafka != nil {
		return true, nil
	}
	all, err := r.t.awaitStatuses(ctx, func([]wire.PipeStatus) bool { return true })
	upstream := route.UpstreamPipes([]string{s.Topic}, all)
	if !slices.ContainsFunc(upstream, func(p *wire.PipeStatus) bool { return p.Step.Kafka != nil }) {
		return false, err
	}
	for _, p := range upstream {
		if p.Name == r.rec.Name || p.State == tidemill.JobCancelled {
			continue
		}
		var end tidemill.Cut
		if p.Labels == "" { // a label join never reaches the end of its source
			if end, err = r.writtenEnd(ctx, &tidemill.StreamSpec{Topic: p.Topic, Kafka: p.Step.Kafka}); err != nil { // the cause is not wrapped, because it must not end this pipe
				return true, fmt.Errorf("the source of pipe %s: %v: %w", p.Name, err, tidemill.ErrUnavailable)
			}
		}
		isBehind := func(now wire.PipeStatus) bool {
			ended := now.State == tidemill.JobFinished || now.State == tidemill.JobCancelled
			return now.Name == p.Name && now.Submitted.Equal(p.Submitted) && !ended && (now.Outage != "" || !hasReached(now.Cut, end))
		}
		if _, err := r.t.awaitStatuses(ctx, func(all []wire.PipeStatus) bool { return !slices.ContainsFunc(all, isBehind) }); err != nil {
			return true, err
		}
	}
	return true, nil
}

// writtenEnd returns the end of a topic, including the rows behind open transactions.
func (r *pipeRunner) writtenEnd(ctx context.Context, spec *tidemill.StreamSpec) (tidemill.Cut, error) {
	topic, err := source.OpenSpecTopic(ctx, r.t.cfg.Source, spec)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	if t, ok := topic.(source.TransactionalTopic); ok {
		return t.WrittenEnd(ctx)
	}
	info, err := topic.Info(ctx)
	return info.Next, err
}

// awaitStatuses returns the statuses of all pipes, once they are known and meet a condition.
func (t *Pipes) awaitStatuses(ctx context.Context, condition func([]wire.PipeStatus) bool) ([]wire.PipeStatus, error) {
	for {
		if all := t.statuses.Load(); all != nil && condition(*all) {
			return *all, nil
		}
		if !retry.Sleep(ctx, upstreamPollEvery) {
			return nil, ctx.Err()
		}
	}
}
