package refusals

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
)

func TestCausesOfErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{nil, ""},
		{context.Canceled, ""},
		{tidemill.Invalid("%s", "", strings.Repeat("é", 5000)), Malformed},
		{httpbody.TooLargeError(1), TooLarge},
		{status.Error(codes.ResourceExhausted, "larger than max"), TooLarge},
		{tidemill.ErrFull, Full},
		{tidemill.ErrDenied, Denied},
		{status.Error(codes.Unauthenticated, "no token"), Denied},
		{tidemill.ErrExists, Conflict},
		{tidemill.ErrUnavailable, Unavailable},
		{context.DeadlineExceeded, Unavailable},
	} {
		if got, ok := OfError("t", c.err, 0, time.Now()); got.Cause != c.want || ok != (c.want != "") || len(got.Reason) > maxReasonBytes+3 {
			t.Errorf("%.40v: %+v, %v, want %q", c.err, got, ok, c.want)
		}
	}
}

func TestDeniedSendersDoNotDisplaceOtherCounts(t *testing.T) {
	at := time.Unix(0, 0)
	list := Add(nil, New("t", Malformed, "new", 5, at.Add(1)), New("t", Malformed, "old", 2, at))
	for i := range 2 * maxCounts {
		list = Add(list, New(fmt.Sprint("x", i), Denied, "", 0, at.Add(time.Hour)))
	}
	if got := OfTopic(list, "t"); len(list) != maxCounts || len(got) != 1 || got[0].Appends != 2 || got[0].Rows != 7 || got[0].Reason != "new" {
		t.Errorf("%d counts, with %+v", len(list), got)
	}
}

// flakyStore fails its first writes.
type flakyStore struct {
	failures int
	list     []Count
}

func (s *flakyStore) Refusals(context.Context) ([]Count, error) { return s.list, nil }

func (s *flakyStore) AddRefusals(_ context.Context, counts []Count) error {
	if s.failures > 0 {
		s.failures--
		return tidemill.ErrUnavailable
	}
	s.list = Add(s.list, counts...)
	return nil
}

func TestCountsOutlastAnOutageAndAShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := NewRecorder(), &flakyStore{failures: 3}
		ctx, stop := context.WithCancel(t.Context())
		go r.Run(ctx, store, slog.New(slog.DiscardHandler))
		r.Add(New("t", Unavailable, "", 1, time.Now()))
		<-time.After(time.Minute)
		r.Add(New("t", Unavailable, "", 1, time.Now()))
		synctest.Wait()
		r.Add(New("t", Unavailable, "", 1, time.Now()))
		stop()
		synctest.Wait()
		if len(store.list) != 1 || store.list[0].Appends != 3 {
			t.Errorf("stored %+v", store.list)
		}
	})
}
