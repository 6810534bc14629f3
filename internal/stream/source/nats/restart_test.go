package nats_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// A server that is shutting down refuses requests with an out-of-space error. Clients that create topics meanwhile must
// wait for the restart instead of reporting a full stream.
func TestRestartIsNotFull(t *testing.T) {
	testrun.SkipUnlessSlow(t, "the server restarts eight times")
	cfg := broker.Config{Dir: t.TempDir(), Listen: brokertest.FreeAddress(t)}
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx := within(t, time.Minute)
	var producers sync.WaitGroup
	over := make(chan struct{})
	made := make(chan struct{}, 1)
	for p := range 6 {
		s := stream(t, dial(t, b.URL()), nats.Config{AttemptTimeout: 2 * time.Second})
		producers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-over:
					return
				default:
				}
				top, err := s.Create(ctx, fmt.Sprintf("t%d-%d", p, i), 1, ids(1).Schema())
				if err == nil {
					_, err = top.Append(ctx, 0, ids(1), "")
				}
				if errors.Is(err, tidemill.ErrFull) {
					t.Errorf("producer %d: %v", p, err)
					return
				}
				select {
				case made <- struct{}{}:
				default:
				}
			}
		})
	}
	for range 8 {
		<-made
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		if b, err = broker.Start(cfg); err != nil {
			t.Fatal(err)
		}
	}
	close(over)
	producers.Wait()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
}
