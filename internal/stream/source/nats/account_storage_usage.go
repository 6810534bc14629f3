package nats

import (
	"context"
	"fmt"
)

// Fill returns the bytes that the connection's account stores and its limit, both summed over replicas. A server does
// not report its own limit to clients. If the account has no limit, Fill therefore assumes perServer bytes for each
// replica.
func (s *Stream) Fill(ctx context.Context, perServer int64) (stored, bound int64, err error) {
	info, err := s.js.AccountInfo(ctx)
	if err != nil {
		return 0, 0, wrapError(err, "read the stream's storage usage")
	}
	n, err := s.ReplicationFactor(ctx)
	if err != nil {
		return 0, 0, err
	}
	replicas := int64(n)
	stored, bound = int64(info.Store), info.Limits.MaxStore
	if tier, ok := info.Tiers[fmt.Sprintf("R%d", replicas)]; ok { // a tier's limit applies to each replica
		stored, bound = int64(tier.Store), tier.Limits.MaxStore*replicas
	}
	if bound <= 0 {
		bound = perServer * replicas
	}
	return stored, bound, nil
}
