package produce

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file saves the round trips of the usual request. Such a request is small and new, and has well-formed rows with the
// columns of a topic that this process has appended to before.

// maxUsualBody is the size of the largest usual request, in bytes. For a larger one the round trips matter little, and a
// second decoding would cost more.
const maxUsualBody = 64 << 10

// errNeedsCurrentTopic means that a request is not a usual one. None of its rows has been stored.
var errNeedsCurrentTopic = errors.New("the request needs the topic's current description")

// appendUsualRequest appends a request without reading the topic's description. If done is false, the topic has none of the
// request's rows from this call, and res is unchanged.
func appendUsualRequest(ctx context.Context, stream source.Stream, cfg Config, req *Request, res *RequestResult) (done bool, err error) {
	opener, ok := stream.(source.RequestOpener)
	if !ok || len(req.Body) > maxUsualBody {
		return false, nil
	}
	topic, info, ok := opener.OpenForRequest(ctx, cfg.Topic)
	if !ok {
		return false, nil
	}
	defer topic.Close()
	if source.CheckSamePartitionCount(cfg.Topic, info.Partitions, cfg.Partitions) != nil {
		return false, nil
	}
	own := RequestResult{Result: Result{Topic: cfg.Topic, Next: make(tidemill.Cut, info.Partitions)}}
	r := newRequestRunner(stream, cfg, req, &own)
	r.topic, r.info, r.recent = topic, info, true
	err = r.appendRequest(ctx, req, &own)
	if errors.Is(err, errNeedsCurrentTopic) || errors.Is(err, tidemill.ErrNotFound) { // a deleted topic is created again
		return false, nil
	}
	*res = own
	return true, err
}

// fitsUnchangedTopic reports whether all rows of the request can be appended to a topic with the given schema.
func (d *decodedRequest) fitsUnchangedTopic(schema *arrow.Schema) bool {
	return len(d.letters) == 0 && len(d.chunks) > 0 && rows.Same(d.schema, schema)
}
