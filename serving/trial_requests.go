package serving

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill/internal/net/tensor"
)

// A trial is a request with which someone tries or measures a model. It is answered like any other, but is no traffic: it is not
// counted, compared with the training rows, or logged.

type trialKey struct{}

// AsTrial returns a context whose requests are trials.
func AsTrial(ctx context.Context) context.Context { return context.WithValue(ctx, trialKey{}, true) }

func isTrial(ctx context.Context) bool {
	return ctx.Value(trialKey{}) != nil || len(metadata.ValueFromIncomingContext(ctx, tensor.TrialHeader)) > 0
}
