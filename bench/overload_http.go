package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// jsonRequester returns a function that sends requests over HTTP with JSON tensors. Decoding such a request takes
// longer than the prediction.
func jsonRequester(addr, model string, rows []arrow.RecordBatch) (a requestFunc, done func(), err error) {
	var bodies [][]byte
	for _, rec := range rows {
		b, err := encodeInferRequestJSON(rec)
		if err != nil {
			return nil, nil, err
		}
		bodies = append(bodies, b)
	}
	t := &http.Transport{MaxIdleConnsPerHost: 1 << 10}
	client, url := &http.Client{Transport: t}, "http://"+addr+"/v2/models/"+model+"/infer"
	return func(ctx context.Context, i int) (int64, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(bodies[i%len(bodies)]))
		if err != nil {
			return 0, err
		}
		if deadline, ok := ctx.Deadline(); ok { // pass the deadline to the server, as gRPC clients and Envoy do
			req.Header.Set("X-Envoy-Expected-Rq-Timeout-Ms", strconv.FormatInt(max(1, time.Until(deadline).Milliseconds()), 10))
		}
		resp, err := client.Do(req)
		if err != nil {
			if ctx.Err() != nil {
				return 0, &rpc.Error{Code: codes.DeadlineExceeded, Message: err.Error()}
			}
			// a server that refuses a request does not read its body, so sending can fail
			return 0, &rpc.Error{Code: codes.Unavailable, Message: err.Error()}
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		switch {
		case ctx.Err() != nil || resp.StatusCode == http.StatusGatewayTimeout:
			return 0, &rpc.Error{Code: codes.DeadlineExceeded, Message: resp.Status}
		case resp.StatusCode == http.StatusServiceUnavailable:
			ms, _ := strconv.Atoi(resp.Header.Get("Retry-After-Ms"))
			return 0, &rpc.Error{Code: codes.Unavailable, Message: resp.Status, Again: time.Duration(ms) * time.Millisecond}
		case err != nil:
			return 0, err
		case resp.StatusCode != http.StatusOK:
			return 0, fmt.Errorf("the server answers %s: %.200s: %w", resp.Status, text, tidemill.ErrInvalid)
		}
		var answer struct {
			Version string `json:"model_version"`
		}
		if err := json.Unmarshal(text, &answer); err != nil {
			return 0, fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)
		}
		return strconv.ParseInt(answer.Version, 10, 64)
	}, t.CloseIdleConnections, nil
}
