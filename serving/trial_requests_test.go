package serving

import (
	"context"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/tensor"
)

// A trial gets the answer of any other request, and leaves no trace in the model's traffic, whether it is valid or not.
func TestTrialsAreNoTraffic(t *testing.T) {
	w := start(t, Config{})
	w.publish("m", 1)
	rows := predicttest.Rows(3, 1)
	defer rows.Release()
	ask := func(ctx context.Context) {
		t.Helper()
		if a, err := w.server.Call(ctx, typed("m", rows)); err != nil || a.Rows != 3 {
			t.Fatalf("%+v, %v", a, err)
		}
		if _, err := w.server.Call(ctx, &Call{Model: "m", Protocol: "test"}); err == nil {
			t.Fatal("a request without inputs is answered")
		}
	}
	ask(AsTrial(t.Context()))
	ask(metadata.NewIncomingContext(t.Context(), metadata.Pairs(tensor.TrialHeader, "1")))
	if got := w.server.Traffic("m"); got != (Traffic{}) {
		t.Errorf("after trials: %+v", got)
	}
	ask(t.Context())
	if got := w.server.Traffic("m"); got.Answered != 1 || got.Wrong != 1 || got.Rows != 3 {
		t.Errorf("after requests of a client: %+v", got)
	}
}
