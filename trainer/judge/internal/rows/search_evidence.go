package rows

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evidence"
)

// SearchEvidence calls evidence.Search on the judged topic. If the topic cannot be read, the result is that for rows with enough
// evidence, and reading those rows reports the error.
func (r *Reader) SearchEvidence(ctx context.Context, ranges []tidemill.Range, want evidence.Count, limit int64) (int64, evidence.Count) {
	if !r.IsTopicUsable() || evidence.Offsets(evidence.Heads(ranges, want.Offsets)) == evidence.Offsets(ranges) {
		return want.Offsets, want
	}
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return want.Offsets, want
	}
	defer topic.Close()
	n, found, err := evidence.Search(ctx, topic, r.plan, clipToRetained(ranges, &info), want, min(limit, evidence.MaxTestOffsets))
	if err != nil {
		return want.Offsets, want
	}
	return n, found
}
