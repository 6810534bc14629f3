package nats_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// Retention drops no rows while a backup holds them. It resumes when the hold ends, in whichever way.
func TestBackupHold(t *testing.T) {
	for name, end := range map[string]func(context.Context, *nats.Stream) error{
		"released": func(ctx context.Context, s *nats.Stream) error { return s.ResumeRetention(ctx, "b") },
		"expired": func(ctx context.Context, s *nats.Stream) error {
			return s.SuspendRetention(ctx, "b", time.Nanosecond, nil)
		},
		"copied": func(ctx context.Context, s *nats.Stream) error {
			return s.SuspendRetention(ctx, "b", time.Hour, []string{nats.StreamName("old", 0)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			s := stream(t, connect(t, start(t, broker.Config{MaxStore: 4 << 20})), nats.Config{})
			next := fill(t, s, "old")
			old, err := s.Open(ctx, "old")
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(s.SuspendRetention(ctx, "b", time.Hour, nil), readRange(t, old, "job", 0, next), old.Retain(ctx, "job", nil)); err != nil {
				t.Fatal(err)
			}
			if n, err := s.DropRowsToFreeSpace(ctx, 1<<20, false); n != 0 || err != nil {
				t.Fatalf("%d bytes were dropped during the hold: %v", n, err)
			}
			if in, err := old.Info(ctx); err != nil || in.First[0] != 0 {
				t.Fatalf("the topic begins at %v during the hold: %v", in.First, err)
			}
			if err := end(ctx, s); err != nil {
				t.Fatal(err)
			}
			if n, err := s.DropRowsToFreeSpace(ctx, 1<<20, false); n < 1<<20 || err != nil {
				t.Fatalf("%d bytes were dropped after the hold: %v", n, err)
			}
		})
	}
}
