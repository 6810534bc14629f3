package versions_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
)

// A repeated request with the same idempotency key adds no rows.
func Example_appendRows() {
	const rows = `[{"card": "c9", "amount": 12.5}, {"card": "c4", "amount": 80.0}]`
	for range 2 {
		req, err := http.NewRequestWithContext(context.Background(), http.MethodPost, "http://"+httpAddress+"/v1/topics/payments/rows", strings.NewReader(rows))
		if err != nil {
			panic(err)
		}
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", "order-1841")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			panic(err)
		}
		var answer struct{ Rows, Skipped int }
		err = json.NewDecoder(resp.Body).Decode(&answer)
		resp.Body.Close()
		fmt.Println(resp.Status, answer.Rows, answer.Skipped, err)
	}
	// Output:
	// 200 OK 2 0 <nil>
	// 200 OK 0 2 <nil>
}

func Example_submitAndWatch() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	conn, err := grpc.NewClient(rpcAddress, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	client := api.NewClient(conn, "alice")

	job := `
model: clicks
stream: {topic: clicks}
label: {column: clicked}
features: [{column: user}, {column: price}]
architecture: {kind: auto}
`
	if _, err := client.Submit(ctx, &jobs.Submission{YAML: []byte(job), File: "clicks.yaml", UntilEnd: true}); err != nil {
		panic(err)
	}
	var last jobs.Status
	err = client.Watch(ctx, "clicks", func(st jobs.Status) (enough bool, err error) {
		last = st
		return tidemill.JobOver(st.State), nil
	})
	fmt.Println(last.State, last.Examples, err)

	_, err = client.Get(ctx, "views")
	fmt.Println(errors.Is(err, tidemill.ErrNotFound))
	// Output:
	// finished 300 <nil>
	// true
}
