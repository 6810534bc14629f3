//go:build unix

package fleet

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/proctest"
)

// checkJoinedTable copies the table customers with the statement of the guide, and trains a model that joins it. An update, a delete
// and a new row of that key must then reach the served prediction.
func checkJoinedTable(f *fleet, db *postgres, broker string, run func(args ...string) string) {
	t := f.t
	page, err := os.ReadFile("../../../../docs/guide/joins.md")
	if err != nil {
		t.Fatal(err)
	}
	copying := regexp.MustCompile("INSERT INTO customers [^`]*").FindString(string(page))
	run("submit", writeText(t, "copy.sql", strings.Replace(copying, "broker:9092", broker, 1)))
	orders := []string{"ts,customer,returned"}
	for i := range 2000 {
		customer, returned := 1+i%120, (i%2 == 0) != (i%23 == 0)
		if customer > 100 { // unknown customers return every other order
			returned = i/120%2 == 0
		}
		orders = append(orders, fmt.Sprintf("%s,%d,%v", time.Now().UTC().Format(time.RFC3339Nano), customer, returned))
	}
	run("produce", "orders", writeText(t, "orders.csv", orders...))
	run("submit", writeText(t, "returns.sql", `CREATE MODEL returns AS SELECT c.tier, o.returned AS label
		FROM orders o ASOF LEFT JOIN customers c ON c.id = o.customer AND o.ts >= c.changed`), "--until-end")
	f.finished("returns")

	request := e2e.OutputRequest{Addr: f.nodes["stream"].Info().HTTP, Model: "returns", Columns: map[string][]any{"customer": {"1"}}, Outputs: []string{"prediction", "c.tier"}}
	for _, step := range []struct {
		change      string
		tier        any
		least, most float64
	}{
		{"SELECT 1", "basic", 0.85, 1},
		{"UPDATE customers SET tier = 'gold' WHERE id = 1", "gold", 0, 0.15},
		{"DELETE FROM customers WHERE id = 1", nil, 0.15, 0.85},
		{"INSERT INTO customers VALUES (1, 'basic')", "basic", 0.85, 1},
	} {
		db.run("-c", step.change)
		began, prediction := time.Now(), 0.0
		proctest.Until(t, waitTimeout, "the effect of "+step.change, func() bool {
			got, err := request.Send(t.Context())
			if err != nil {
				return false
			}
			prediction, _ = got["prediction"][0].(float64)
			return got["c.tier"][0] == step.tier
		})
		t.Logf("%v after %s, the prediction is %.3f", time.Since(began).Round(time.Millisecond), step.change, prediction)
		if prediction < step.least || prediction > step.most {
			t.Errorf("want %v to %v", step.least, step.most)
		}
	}
}
