package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/diskspace"
)

// This file shares the server's store among partitions, which reserve room before they write.

// firstReservation returns what each partition of a new topic reserves. Partitions grow into more, so together they take at most a
// quarter of what is left. That also keeps them from passing the server's limit, which partitions that are made at the same time can:
// beyond it the server lets nobody give anything back.
func (s *Stream) firstReservation(ctx context.Context, partitions int64) int64 {
	want := min(firstReserve, mostReserved/partitions)
	share := func() int64 {
		ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
		defer cancel()
		info, err := s.js.AccountInfo(ctx)
		if err != nil || info.Limits.MaxStore <= 0 {
			return want // the server says so if that is too much
		}
		return min(want, (info.Limits.MaxStore-int64(info.ReservedStore))/4/partitions)
	}
	got := share()
	if got < want && s.reclaim(ctx) {
		got = share()
	}
	return max(minReserve, got)
}

// Settle takes back about so many bytes, or all there are, of what partitions have reserved and do not use, from each the
// same part. It reports whether there were any.
func (s *Stream) Settle(ctx context.Context, bytes int64) (bool, error) {
	parts, err := s.Parts(ctx)
	if err != nil {
		return false, err
	}
	_, unused := reservations(parts)
	return s.settle(ctx, parts, max(0, 1-float64(bytes)/float64(max(1, unused))))
}

// reclaim is for a partition that finds too little room: where most of what is reserved is unused, it takes half of that back, and
// reports whether asking again is worth it. Topics can be made faster than a node looks at its disk, and nobody looks at an outside server.
func (s *Stream) reclaim(ctx context.Context) bool {
	if s.cfg.MaxPartitionBytes != 0 {
		return false
	}
	some, _, _ := s.reclaims.Do("", func() (any, error) {
		ctx, cancel := s.patience(ctx)
		defer cancel()
		parts, err := s.Parts(ctx)
		if used, unused := reservations(parts); err != nil || unused <= used {
			return false, err
		}
		return s.settle(ctx, parts, 0.5)
	})
	return some == true // whatever went wrong, the lack of room is what the caller has to hear of
}

// reservations returns how many of the bytes that partitions have reserved hold rows, and how many do not.
func reservations(parts []diskspace.Part) (used, unused int64) {
	for _, at := range parts {
		used += at.Bytes
		unused += max(0, at.Reserved-at.Bytes)
	}
	return used, unused
}

// settle leaves each partition the share keep of its unused reservation. It reports whether any gave something back.
func (s *Stream) settle(ctx context.Context, parts []diskspace.Part, keep float64) (some bool, err error) {
	for _, at := range parts {
		unused := at.Reserved - at.Bytes
		if unused <= minReserve {
			continue
		}
		st, err := s.js.Stream(ctx, streamName(at.Topic, at.Partition))
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return some, wrap(err, "settle topic %q", at.Topic)
		}
		cfg := st.CachedInfo().Config
		// Who appends meanwhile finds too little, and asks for more.
		cfg.MaxBytes = int64(st.CachedInfo().State.Bytes) + max(minReserve, int64(keep*float64(unused)))
		if _, err := s.js.UpdateStream(ctx, cfg); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return some, wrap(err, "settle topic %q", at.Topic)
		}
		some = true
	}
	return some, nil
}
