package pipe

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file reads the label topic of a join to its true end, and checks that the labels name the source's rows.

// readLabels reads the label topic up to the end in info.
func (s *labelJoiner) readLabels(ctx context.Context, info source.Info) error {
	for len(s.next) < info.Partitions {
		s.next = append(s.next, 0)
	}
	for p, end := range info.Next {
		if s.next[p] < info.First[p] {
			s.mu.Lock()
			s.join.LoseLabels(p, time.Now().UnixMilli())
			s.mu.Unlock()
			s.next[p] = info.First[p]
		}
		for b, err := range source.Scan(ctx, s.topic, p, tidemill.Range{First: s.next[p], Next: end}, chunkRows) {
			if err == nil {
				err = s.addLabelBatch(p, b)
			}
			if err != nil {
				return err
			}
		}
		s.next[p] = max(s.next[p], end) // the last offsets may hold no row
	}
	return nil
}

// addLabelBatch passes a batch from partition p of the label topic to the join.
func (s *labelJoiner) addLabelBatch(p int, b tidemill.Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest, err := s.feed.Add(p, b, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	s.next[p] = b.Range.Next
	s.ages.add(p, b.Range.Next, []int64{latest}, s.l.Within.Milliseconds()/labelMarks)
	return nil
}

// checkKeys compares the labels that have been read with the source rows up to the end in info.
func (s *labelJoiner) checkKeys(ctx context.Context, info source.Info) error {
	if s.keys.Own {
		return nil
	}
	s.checked = s.checked.Max(info.First)
	for p, end := range info.Next {
		for b, err := range source.Scan(ctx, s.keyed, p, tidemill.Range{First: s.checked[p], Next: end}, chunkRows) {
			if err != nil {
				return err
			}
			key, times, err := s.keysAndTimes(b.Rows)
			if err == nil {
				err = s.keys.AddEvents(key, times)
			}
			if err != nil {
				return err
			}
			s.checked[p] = b.Range.Next
		}
	}
	return s.feed.Check()
}

// describe returns a topic's Info. A slow answer counts as an outage, because Info waits for a broker that is starting.
func (s *labelJoiner) describe(ctx context.Context, topic source.Topic) (source.Info, error) {
	began := time.Now()
	info, err := topic.Info(ctx)
	s.failed = s.failed || time.Since(began) > slowAnswer
	return info, err
}

// awaitLabelTopicEnd describes the label topic once it has all labels that have been sent so far.
func (s *labelJoiner) awaitLabelTopicEnd(ctx context.Context) (_ source.Info, err error) {
	for waited := false; ; waited = true {
		fromKafka := false
		if s.awaitUpstream != nil {
			if fromKafka, err = s.awaitUpstream(ctx); err != nil {
				return source.Info{}, err
			}
		}
		info, err := s.describeLabels(ctx)
		if err != nil || !fromKafka || !s.failed || waited {
			return info, err
		}
		retry.Sleep(ctx, producersReconnectWithin)
	}
}

// describeLabels is like describe for the label topic, and waits for the transactions that are open in it.
func (s *labelJoiner) describeLabels(ctx context.Context) (source.Info, error) {
	began, waited := time.Now(), false
	info, err := source.AwaitCommitted(ctx, s.topic, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		waited = true
		if time.Since(began) > longTransaction {
			s.held = fmt.Sprintf("a producer has left a transaction open in topic %s, so rows wait: their labels may be behind it", s.l.Topic)
		}
	})
	s.failed = s.failed || (!waited && time.Since(began) > slowAnswer)
	return info, err
}
