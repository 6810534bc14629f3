package pipe

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// failing is a stream whose topic m returns the queued errors before it behaves normally.
type failing struct {
	source.Stream
	mu                 sync.Mutex
	open, reader, info []error // a nil entry lets one call through
}

func (s *failing) next(q *[]error) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(*q) > 0 {
		err, *q = (*q)[0], (*q)[1:]
	}
	return err
}

func (s *failing) Open(ctx context.Context, name string) (source.Topic, error) {
	t, err := s.Stream.Open(ctx, name)
	if err != nil || name != "m" {
		return t, err
	}
	if err := s.next(&s.open); err != nil {
		t.Close()
		return nil, err
	}
	return failingTopic{t, s}, nil
}

type failingTopic struct {
	source.Topic
	s *failing
}

func (t failingTopic) Info(ctx context.Context) (source.Info, error) {
	if err := t.s.next(&t.s.info); err != nil {
		return source.Info{}, err
	}
	return t.Topic.Info(ctx)
}

func (t failingTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	if err := t.s.next(&t.s.reader); err != nil {
		return nil, err
	}
	return t.Topic.Reader(ctx, p, offset)
}

// settled returns the state of the pipe "copy" after ten minutes of synctest's fake time.
func (w *world) settled(p *Pipes) string {
	w.Helper()
	<-time.After(10 * time.Minute)
	st, err := p.Get(w.Context(), "copy")
	if err != nil {
		w.Fatal(err)
	}
	return st.State
}

func TestTransientErrorsStopNoPipe(t *testing.T) {
	all := []error{
		tidemill.ErrFenced, tidemill.ErrConflict, tidemill.ErrNotReady, tidemill.ErrUnavailable, tidemill.ErrFull, context.Canceled, context.DeadlineExceeded, os.ErrDeadlineExceeded,
		fmt.Errorf("%w: %w", tidemill.ErrUnavailable, tidemill.ErrExists),
	}
	for name, s := range map[string]*failing{
		"open": {open: all}, "read": {reader: all}, "info": {info: all},
		"rows are gone while the stream is silent": {reader: []error{tidemill.ErrNotFound}, info: []error{nil, tidemill.ErrUnavailable}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.fill(1, 3)
				w.submit("INSERT INTO copy WITH (train.until_end = TRUE) SELECT n FROM m")
				s.Stream, w.cfg.Source = w.stream, s
				p, _ := w.join("a")
				if state := w.settled(p); state != tidemill.JobFinished || !slices.Equal(w.numbers("copy")[0], []int64{0, 1, 2}) {
					t.Errorf("the pipe is %s with rows %v", state, w.numbers("copy"))
				}
				if n := len(s.open) + len(s.reader) + len(s.info); n > 0 {
					t.Errorf("%d errors were not injected", n)
				}
			})
		})
	}
}

func TestResumeFailedPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(1, 3)
		w.submit("INSERT INTO copy SELECT * FROM m")
		p, _ := w.join("a")
		set := func(name, state string) error { return p.Set(t.Context(), name, state, "") }
		must := func(name, state string) {
			t.Helper()
			if err := set(name, state); err != nil {
				t.Fatal(err)
			}
			w.settled(p)
		}
		w.settled(p)
		must("copy", tidemill.JobFailed)
		w.fill(1, 2)
		w.submit("INSERT INTO m WITH (name = 'back') SELECT * FROM copy WHERE n < 0")
		if err := set("copy", tidemill.JobRunning); err == nil || !strings.Contains(err.Error(), "back to m") {
			t.Errorf("a pipe that closes a cycle is resumed: %v", err)
		}
		must("back", tidemill.JobCancelled)
		if err := set("back", tidemill.JobRunning); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("a cancelled pipe is resumed: %v", err)
		}
		must("copy", tidemill.JobRunning)
		if got := w.numbers("copy")[0]; !slices.Equal(got, []int64{0, 1, 2, 3, 4}) {
			t.Errorf("rows %v after resume", got)
		}

		if err := w.stream.Delete(t.Context(), "m"); err != nil {
			t.Fatal(err)
		}
		w.settled(p)
		w.fill(1, 1)
		if err := set("copy", tidemill.JobRunning); err == nil || !strings.Contains(err.Error(), "made again") || w.settled(p) != tidemill.JobFailed {
			t.Errorf("a pipe whose topic was made again is resumed: %v", err)
		}
	})
}
