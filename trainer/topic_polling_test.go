package trainer

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// activity.pause returns at the next event, and after the idle interval if there is none.
func TestPauseEndsAtActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s jobPollTimer
		rested := func(seen int64, active time.Duration) time.Duration {
			began := time.Now()
			if active > 0 {
				go func() {
					retry.Sleep(t.Context(), active)
					s.increment()
				}()
			}
			s.sleepUntilNextPoll(t.Context(), seen, time.Second, time.Minute)
			return time.Since(began)
		}
		if got := rested(0, 0); got != time.Minute {
			t.Errorf("nothing happened, and it rested for %v", got)
		}
		if got := rested(0, 10*time.Second); got != 10*time.Second {
			t.Errorf("something happened after 10 s, and it rested for %v", got)
		}
		if got := rested(0, 0); got != time.Second {
			t.Errorf("something had happened since, and it rested for %v", got)
		}
		if got := rested(s.count(), 100*time.Millisecond); got != time.Second {
			t.Errorf("something happened soon, and it rested for %v", got)
		}
	})
}

// asked is a stream that counts its requests.
type asked struct {
	*mem.Stream
	opened atomic.Int64
}

func (s *asked) Open(ctx context.Context, topic string) (source.Topic, error) {
	s.opened.Add(1)
	return s.Stream.Open(ctx, topic)
}

// An idle job sends almost no requests to its stream.
func TestIdleJobsAskSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := &asked{Stream: mem.New(mem.Config{})}
		defer stream.Close()
		_, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
		must(t, err)
		a := ended(t, b, tidemill.JobRunning)
		a.Spec.Train.Snapshot.Time = 10 * time.Second
		_, stop := leads(t, Config{Bucket: b, Source: stream}, a)
		defer stop()
		retry.Sleep(t.Context(), time.Minute)
		before := stream.opened.Load()
		retry.Sleep(t.Context(), 10*time.Minute)
		if n := stream.opened.Load() - before; n == 0 || n > 130 {
			t.Errorf("the stream was asked %d times within ten minutes", n)
		}
	})
}

// A job notices new partitions within seconds of an event, even if its cached description of the topic is only a
// moment older than they are.
func TestNewPartitionsDoNotWaitForTheIdlePoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := mem.New(mem.Config{})
		defer stream.Close()
		topic, err := stream.Create(t.Context(), "m", 1, predicttest.Schema())
		must(t, err)
		defer topic.Close()
		info, err := topic.Info(t.Context())
		must(t, err)
		a := ended(t, b, tidemill.JobRunning)
		a.Identity, a.Spec.Train.Snapshot.Time = info.Identity, 10*time.Second
		var log bytes.Buffer
		tr, stop := leads(t, Config{Bucket: b, Source: stream, Logger: slog.New(slog.NewTextHandler(&log, nil))}, a)
		retry.Sleep(t.Context(), 30*time.Second)
		tr.mu.Lock()
		r := tr.runs["m"]
		tr.mu.Unlock()

		<-r.infoCache.turn
		r.infoCache.at = time.Now() // as if another poller had just fetched the description
		r.infoCache.turn <- struct{}{}
		must(t, topic.Grow(t.Context(), 2))
		r.activity.increment()
		retry.Sleep(t.Context(), 3*time.Second)
		stop()
		if !bytes.Contains(log.Bytes(), []byte("partitions were added")) {
			t.Errorf("the new partition was not noticed within three seconds:\n%s", &log)
		}
	})
}
