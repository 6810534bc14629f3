package main

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/dev/launch"
)

// compareAnswer sends the form's row as a client would. Neither the form nor evaluate may have counted as traffic before.
func (c *figuresCheck) compareAnswer(n *launch.ChildNode, model string, v *modelView) {
	if !strings.Contains(v.Facts, "\n0 answered in total") {
		c.Errorf("trials count as traffic: %q", v.Facts)
	}
	row, _ := json.Marshal(v.Row)
	var answer struct{ Predictions []any }
	if err := c.request(n, http.MethodPost, "/v1/models/"+model+":predict", `{"instances":[`+string(row)+`]}`, &answer); err != nil {
		c.Fatal(err)
	}
	want := answer.Predictions[0]
	if outputs, ok := want.(map[string]any); ok {
		want = outputs["prediction"]
		if probabilities, ok := outputs["probabilities"].([]any); ok {
			want = probabilities[0]
		}
	}
	shown := regexp.MustCompile(`: (-?[\d.]+)( %)?`).FindStringSubmatch(v.Answer)
	number, isNumber := want.(float64)
	if shown == nil || !isNumber {
		c.Fatalf("the form answers %q, and a request %v", v.Answer, want)
	}
	if shown[2] != "" {
		number *= 100
	}
	if got, _ := strconv.ParseFloat(shown[1], 64); math.Abs(got-number) > 0.006*math.Abs(number) {
		c.Errorf("the form answers %q, and a request %v", v.Answer, want)
	}
}

// request sends a trial to a node, and decodes its answer.
func (c *figuresCheck) request(n *launch.ChildNode, method, path, body string, answer any) error {
	r, err := http.NewRequestWithContext(c.Context(), method, "http://"+n.Info().HTTP+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Close = true
	r.Header.Set("Tidemill-Trial", "true")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(answer)
}
