package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/serving/modelfile"
)

// nextRequests returns a request for the step after the history in each series.
func (c *taskCell) nextRequests() []shopRow {
	rows := c.requests()
	for i := range rows {
		rows[i].time = rows[0].time
	}
	return rows
}

func checkPredictNext(c *taskCell) {
	plan := tempTextFile(c.T, "plan.csv", shopCSV(c.nextRequests()))
	if c.refuses(task.Horizon, "predict", c.name, "--next", "1", "--file", plan) {
		return
	}
	got := c.cluster.results(c.T, "predict", c.name, "--next", "1", "--file", plan, "--stale")
	byShop := map[any]rowAnswer{}
	for _, a := range got {
		byShop[a["shop"]] = a
	}
	for i, r := range c.nextRequests() {
		got[i] = byShop[r.inputs()["shop"]]
	}
	c.wantSame(got, c.predict(c.name, plan))

	for want, args := range map[string][]string{
		"not in its topic: price":  {c.name, "--next", "1"},
		"has no row for shop s0":   {c.name, "--next", "2", "--file", plan},
		"that is 7 of the 8 steps": {c.name, "--next", "8", "--file", plan},
		"not a number of steps":    {c.name, "--next", "0"},
		"has no topic":             {c.export(), "--next", "1", "--file", plan},
	} {
		_, err := c.cluster.run(c.T, append([]string{"predict"}, args...)...)
		c.wantError(err, want)
	}
}

func (c *taskCell) wantError(err error, text string) {
	c.Helper()
	c.refused++
	if !strings.Contains(strings.Join(strings.Fields(fmt.Sprint(err)), " "), text) {
		c.Errorf("the error is %v, want one with %q", err, text)
	}
}

// A forecast refuses a row that omits an input, where the other tasks take a missing value or the present. All take a null.
func checkOmittedInputs(c *taskCell) {
	whole := c.requests()[0].inputs()
	for _, column := range []string{"price", "ts"} {
		omitting, null := map[string]any{}, map[string]any{}
		var typed, typedWhole []string
		for name, value := range whole {
			typedWhole = append(typedWhole, name+"="+value)
			null[name] = nil
			if name != column {
				omitting[name], null[name] = value, value
				typed = append(typed, name+"="+value)
			}
		}
		instances := func(rows ...any) error {
			return c.post("/v1/models/"+c.name+":predict", map[string]any{"instances": rows, "stale": true}, new(any))
		}
		rowFlags := func(rows ...string) error {
			_, err := c.cluster.run(c.T, "predict", c.name, "--stale", "--row", rows[0], "--row", rows[1])
			return err
		}
		asJSON := func(row any) string {
			text, _ := json.Marshal(row)
			return string(text)
		}
		for entrance, err := range map[string]error{
			"the only instance": instances(omitting),
			"one instance":      instances(whole, omitting),
			"one --row":         rowFlags(strings.Join(typedWhole, ","), strings.Join(typed, ",")),
			"one JSON object":   rowFlags(asJSON(whole), asJSON(omitting)),
		} {
			if c.task.Has(task.Horizon) && column != "ts" { // the time defaults to the present
				c.wantError(err, "a forecast needs the key and the planned columns")
			} else if err != nil {
				c.Errorf("%s without %s: %v", entrance, column, err)
			}
		}
		if err := instances(whole, null); err != nil {
			c.Errorf("a null in %s: %v", column, err)
		}
		c.answered++
	}
	if c.task.Has(task.Horizon) {
		checkOmittedInputInGo(c)
	}
}

func checkOmittedInputInGo(c *taskCell) {
	m, err := modelfile.Load(c.Context(), c.export())
	if err != nil {
		c.Fatal(err)
	}
	defer m.Close()
	first := modelfile.Row{"ts": "2024-01-01T00:00:00Z", "shop": "s0", "price": 2.5, "y": 3.0}
	_, err = m.Replay(c.Context(), first, modelfile.Row{"ts": "2024-01-02T00:00:00Z", "shop": "s0"})
	c.wantError(err, tidemill.Invalid(`row 1 omits "price"`, task.OmittedInputAdvice).Error())
}

// The page finds a series of a forecast, and has nothing to draw for another task.
func checkPageOfSeries(c *taskCell) {
	req, err := http.NewRequestWithContext(c.Context(), http.MethodGet, "http://"+c.cluster.Info().HTTP+"/page/series/"+c.name+"?find=s1", nil)
	if err != nil {
		c.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		c.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	found := strings.Contains(string(body), "Forecast of y for shop s1") && strings.Contains(string(body), "planned columns: price")
	if resp.StatusCode != http.StatusOK || found != c.task.Has(task.Horizon) || !found && len(body) > 0 {
		c.Errorf("%s: %.400s", resp.Status, body)
	}
	c.answered++
}
