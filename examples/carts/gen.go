//go:build ignore

// Gen plays a shop. It posts 200 carts a second to a node, and posts an order for some of them up to three seconds later.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"time"
)

func main() {
	node := flag.String("node", "http://localhost:8501", "URL of the node")
	length := flag.Duration("for", time.Minute, "how long to run")
	flag.Parse()
	if err := run(*node, *length); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(node string, length time.Duration) error {
	const pause, cartsPerTick, latestOrder = 100 * time.Millisecond, 20, 30
	start, ticker := time.Now(), time.NewTicker(pause)
	defer ticker.Stop()
	due := map[int][]string{} // the carts that are ordered at each tick
	for tick := 0; time.Since(start) < length; tick++ {
		<-ticker.C
		now, key := time.Now().UTC().Format(time.RFC3339Nano), fmt.Sprintf("%x-%d", start.Unix(), tick)
		var carts, orders []byte
		for i := range cartsPerTick {
			id, total := fmt.Sprintf("%s-%d", key, i), 200*rand.Float64()
			carts = fmt.Appendf(carts, `{"id": %q, "ts": %q, "user": "u%d", "total": %.2f}`+"\n", id, now, rand.IntN(500), total)
			if 200*rand.Float64() > total {
				at := tick + rand.IntN(latestOrder)
				due[at] = append(due[at], id)
			}
		}
		for _, id := range due[tick] {
			orders = fmt.Appendf(orders, `{"cart": %q, "ts": %q}`+"\n", id, now)
		}
		delete(due, tick)

		if err := post(node+"/v1/topics/carts/rows", key, carts); err != nil {
			return err
		}
		if err := post(node+"/v1/topics/orders/rows", key, orders); err != nil {
			return err
		}
	}
	return nil
}

// post appends rows to a topic, unless there are none.
func post(url, key string, rows []byte) error {
	if rows == nil {
		return nil
	}
	req, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(rows))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-ndjson")
	req.Header.Set("Idempotency-Key", key)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}
