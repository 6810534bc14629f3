package cli_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

func TestOnlyLongCommandsWaitOutAStall(t *testing.T) {
	stall := rpc.FromStatus(rpc.ToStatus(fmt.Errorf("the stream does not answer: %w", tidemill.ErrUnavailable)))
	synctest.Test(t, func(t *testing.T) {
		for _, waits := range []bool{false, true} {
			results := []error{stall, stall, nil}
			_, err := connect.CallWithRetry(t.Context(), &connect.Cluster{WaitsOutStalls: waits}, func(context.Context) (int, error) {
				next := results[0]
				results = results[1:]
				return 0, next
			})
			if (err == nil) != waits {
				t.Errorf("with WaitsOutStalls %t: %v", waits, err)
			}
		}
	})
}
