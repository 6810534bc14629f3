package nats

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// This file divides the server's storage among partitions, which reserve space before they write.

// initialReservationBytes returns the number of bytes that each partition of a new topic reserves. Partitions can grow later,
// so together they take at most a quarter of the free space. This margin also keeps concurrently created partitions
// from exceeding the server's limit. Beyond that limit, the server refuses even to reduce a reservation.
func (s *Stream) initialReservationBytes(ctx context.Context, topic string, partitions int64) int64 {
	want := min(firstReserve, maxTopicReserve/partitions)
	share := func() int64 {
		ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
		defer cancel()
		info, err := s.js.AccountInfo(ctx)
		if err != nil || info.Limits.MaxStore <= 0 {
			return want // the limit is unknown; the server refuses the reservation if it is too large
		}
		return min(want, (info.Limits.MaxStore-int64(info.ReservedStore))/4/partitions)
	}
	got := share()
	if got < want && s.reclaimReservedSpace(ctx) {
		got = share()
	}
	if got < minReserve && strings.HasSuffix(topic, deadLetterSuffix) {
		return 1 // even a full stream has this space, and its node then grants more, because a job's rows wait for their dead letters
	}
	return max(minReserve, got)
}

// ReleaseReservedBytes releases about the given number of bytes of unused reservations, or all of them if there are fewer. Each
// partition gives up the same fraction, but keeps the bytes that protected returns for its topic. ReleaseReservedBytes reports
// whether any reservation was reduced.
func (s *Stream) ReleaseReservedBytes(ctx context.Context, bytes int64, protected func(topic string) int64) (bool, error) {
	parts, err := s.PartitionUsage(ctx)
	if err != nil {
		return false, err
	}
	_, unused := reservedBytes(parts)
	return s.shrinkReservations(ctx, parts, max(0, 1-float64(bytes)/float64(max(1, unused))), protected)
}

// GrantReservations raises the reservations of partitions. If allow is not nil, it is called before each grant, and raises the
// server's limit by that many bytes. The appends of this process cannot take that space.
func (s *Stream) GrantReservations(ctx context.Context, grants []diskspace.Grant, allow func(bytes int64) error) error {
	if len(grants) == 0 {
		return nil
	}
	unlock, err := s.lockReservations(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	var failed error
	for _, g := range grants {
		st, err := s.js.Stream(ctx, streamName(g.Topic, g.Partition))
		if err == nil && allow != nil {
			err = allow(g.Bytes)
		}
		if err == nil && st.CachedInfo().Config.MaxBytes > 0 {
			cfg := st.CachedInfo().Config
			cfg.MaxBytes += g.Bytes
			_, err = s.js.UpdateStream(ctx, cfg)
		}
		if !errors.Is(err, jetstream.ErrStreamNotFound) {
			failed = cmp.Or(failed, wrapError(err, "reserve space for topic %q", g.Topic))
		}
	}
	return failed
}

// lockReservations keeps the other goroutines of this process from raising a reservation, until unlock is called.
func (s *Stream) lockReservations(ctx context.Context) (unlock func(), err error) {
	select {
	case s.reserving <- struct{}{}:
		return func() { <-s.reserving }, nil
	case <-ctx.Done():
		return nil, wrapError(ctx.Err(), "reserve space")
	}
}

// reclaimReservedSpace is called when a partition cannot get enough space. If most of the reserved space is unused, it releases half
// of the unused space. It reports whether the caller should retry. The node's periodic disk check is not enough: topics
// can be created between two checks, and an external server is not checked at all.
func (s *Stream) reclaimReservedSpace(ctx context.Context) bool {
	if s.cfg.MaxPartitionBytes != 0 {
		return false
	}
	some, _, _ := s.reclaims.Do("", func() (any, error) {
		ctx, cancel := s.withRetryTimeout(ctx)
		defer cancel()
		parts, err := s.PartitionUsage(ctx)
		if used, unused := reservedBytes(parts); err != nil || unused <= used {
			return false, err
		}
		return s.shrinkReservations(ctx, parts, 0.5, func(string) int64 { return 0 })
	})
	return some == true // errors are ignored, because the caller reports the original lack of space
}

// reservedBytes returns the number of reserved bytes that hold rows, and the number that are unused.
func reservedBytes(parts []diskspace.Part) (used, unused int64) {
	for _, at := range parts {
		used += at.Bytes
		unused += max(0, at.Reserved-at.Bytes)
	}
	return used, unused
}

// shrinkReservations shrinks each partition's unused reservation to the given fraction of its size, but not below the bytes
// that protected returns for its topic. It reports whether any reservation was reduced.
func (s *Stream) shrinkReservations(ctx context.Context, parts []diskspace.Part, keep float64, protected func(topic string) int64) (some bool, err error) {
	for _, at := range parts {
		unused, least := at.Reserved-at.Bytes, max(minReserve, protected(at.Topic))
		if unused <= least {
			continue
		}
		st, err := s.js.Stream(ctx, streamName(at.Topic, at.Partition))
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return some, wrapError(err, "reduce the reserved space of topic %q", at.Topic)
		}
		cfg := st.CachedInfo().Config
		// A concurrent append that hits the lower limit grows the reservation again.
		cfg.MaxBytes = int64(st.CachedInfo().State.Bytes) + max(least, int64(keep*float64(unused)))
		if _, err := s.js.UpdateStream(ctx, cfg); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return some, wrapError(err, "reduce the reserved space of topic %q", at.Topic)
		}
		some = true
	}
	return some, nil
}
