package pipe

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// slowTopic answers Info after a delay.
type slowTopic struct {
	source.Topic
	delay time.Duration
}

func (s slowTopic) Info(ctx context.Context) (source.Info, error) {
	retry.Sleep(ctx, s.delay)
	return source.Info{}, nil
}

// A join that had to wait for a starting broker also waits for the labels that producers have buffered.
func TestSlowBrokerCountsAsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]time.Duration{0: 0, 3 * time.Second: 6*time.Second + producersReconnectWithin} {
			s := &labelJoiner{topic: slowTopic{delay: delay}, awaitUpstream: func(context.Context) (bool, error) { return true, nil }}
			began := time.Now()
			if _, err := s.awaitLabelTopicEnd(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("answers after %v: waited %v, %v", delay, time.Since(began), err)
			}
		}
	})
}
