package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file is the second producer of Chaos. It sends the first rows of the counting job's file to a topic of their own, each in
// an HTTP request with an idempotency key. Every try goes to a random node.

const (
	eventsTopic  = "events"
	eventsShare  = 8 // the topic gets one eighth of the rows
	eventCallers = 8 // number of requests that are sent at the same moment, so that they can share a message
	// eventTimeout is short, so that many requests are repeated while their first try is still under way.
	eventTimeout = time.Second
)

// singleEventProducer sends rows one by one.
type singleEventProducer struct {
	fleet  *fleet
	client *http.Client
	header string
	lines  []string
	// mayLose is set once the stream has been replaced by a backup, which lacks some acknowledged rows.
	mayLose atomic.Bool
	sent    errgroup.Group
}

// eventCount returns the number of rows that are sent as single events.
func (c *chaosRun) eventCount() int { return max(1, c.rows/eventsShare) }

// startSingleEvents sends the events in the background, spread over the time of the faults.
func (c *chaosRun) startSingleEvents(ctx context.Context) error {
	text, err := os.ReadFile(c.file)
	if err != nil {
		return err
	}
	lines := strings.Split(string(text), "\n")
	p := &singleEventProducer{fleet: c.fleet, client: &http.Client{Transport: &http.Transport{}, Timeout: eventTimeout}, header: lines[0], lines: lines[1 : 1+c.eventCount()]}
	c.singleEvents = p
	p.sent.Go(func() error {
		_, err := p.sendAll(ctx, c.cfg.Lasts*eventCallers/time.Duration(len(p.lines)))
		return err
	})
	return nil
}

// sendAll sends every event until it is acknowledged, with a pause after each eventCallers events. It returns the number of events
// that were not stored before.
func (p *singleEventProducer) sendAll(ctx context.Context, pause time.Duration) (int64, error) {
	defer p.client.CloseIdleConnections()
	var added atomic.Int64
	var g errgroup.Group
	g.SetLimit(eventCallers)
	began := time.Now()
	for i := range p.lines {
		if !retry.Sleep(ctx, time.Until(began.Add(time.Duration(i/eventCallers)*pause))) {
			break
		}
		g.Go(func() error {
			n, err := p.send(ctx, i)
			added.Add(n)
			return err
		})
	}
	err := errors.Join(g.Wait(), ctx.Err())
	return added.Load(), err
}

// send repeats event i until a node acknowledges it, and returns the number of rows that the last try has stored.
func (p *singleEventProducer) send(ctx context.Context, i int) (int64, error) {
	for {
		_, info, _ := p.fleet.nodes[rand.IntN(len(p.fleet.nodes))].process()
		url := fmt.Sprintf("http://%s/v1/topics/%s/rows?partitions=2", info.HTTP, eventsTopic)
		res, err := postRequest(ctx, p.client, url, "text/csv", strconv.Itoa(i), strings.NewReader(p.header+"\n"+p.lines[i]+"\n"))
		if err == nil {
			return res.Rows, nil
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return 0, fmt.Errorf("event %d is not stored: %w", i, err)
		}
	}
}

// finish waits until all events are acknowledged, and then repeats them. That must store nothing, unless a backup was restored.
func (p *singleEventProducer) finish(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- p.sent.Wait() }()
	select {
	case err := <-done:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return fmt.Errorf("the single events were not all acknowledged: %w", ctx.Err())
	}
	added, err := p.sendAll(ctx, 0)
	if err == nil && added > 0 && !p.mayLose.Load() {
		return fmt.Errorf("%d acknowledged events were stored when they were repeated: %w", added, tidemill.ErrCorrupt)
	}
	return err
}
