package serving_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// oddValues holds JSON values that senders write, whatever the type of the column.
var oddValues = []string{
	`null`, `""`, `" "`, `"NA"`, `"null"`, `NaN`, `Infinity`, `{}`, `[]`, `{"x": null}`, `[null]`, `[{"x": 1}]`, `[[1, 2], [3]]`,
	`0`, `1`, `-0`, `2.0`, `2.5`, `1e2`, `"2"`, `"+2"`, `"2.0"`, `" 2.5 "`, `"1,234.50"`, `"50%"`, `"$3"`,
	`true`, `"true"`, `"TRUE"`, `"yes"`, `"pro"`, `"a\ud83d"`, `["a"]`, `["a", null]`, `[1]`, `["1"]`, `{"plan": null}`, `{"plan": 7}`, `{"plan": "pro", "age": []}`,
	`"2025-01-01"`, `"2025-01-01 10:00"`, `"2025-01-01T10:00:00+02:00"`, `"1 January 2025"`, `1735725600`, `1735725600000`, `1735725600.5`, `"1735725600"`,
}

// A request takes every event that the topic takes, and gives it the prediction of the row that the topic stores.
func TestEventsAreRequests(t *testing.T) {
	usual := [][2]string{{"price", "0.5"}, {"count", "3"}, {"city", `"Oslo"`}, {"flag", "true"}, {"tags", `["a", "b"]`}, {"user", `{"plan": "free"}`}, {"ts", `"2025-01-01T00:00:00Z"`}, {"y", "1"}, {"note", `"unused"`}}
	event := func(changes map[string]string) string {
		var members []string
		for _, m := range append(usual, [2]string{"fresh"}) {
			value, changed := changes[m[0]]
			if !changed {
				value = m[1]
			}
			if value != "" {
				members = append(members, fmt.Sprintf("%q: %s", m[0], value))
			}
		}
		return "{" + strings.Join(members, ", ") + "}"
	}
	spec := predicttest.Spec("m")
	spec.Features = append(spec.Features, tidemill.FeatureSpec{Name: "plan", Column: "user.plan", Hash: &tidemill.HashSpec{}},
		tidemill.FeatureSpec{Name: "tags", Column: "tags", MultiHot: &tidemill.MultiHot{}}, tidemill.FeatureSpec{Name: "hour", Column: "ts", Part: tidemill.PartHour})
	spec.Features = append(spec.Features, tidemill.FeatureSpec{Name: "id", Column: "count", Hash: &tidemill.HashSpec{}}, tidemill.FeatureSpec{Name: "sum", Column: "sum", Log1p: true})
	spec.Time.Column, spec.Columns = "ts", []tidemill.MemorySpec{{Name: "sum", Sum: "count", By: []string{"count"}, Within: 24 * time.Hour}}
	e := serveEvents(t, spec, event(nil))
	predict := func(instances ...string) ([]any, error) {
		out, err := e.post("/v1/models/m:predict", []byte(`{"instances": [`+strings.Join(instances, ",")+`]}`))
		if err != nil {
			return nil, err
		}
		return out["predictions"].([]any), nil
	}
	plain, err := predict(event(nil))
	if err != nil {
		t.Fatal(err)
	}
	accepted := 0
	for _, m := range append(usual, [2]string{"fresh"}) {
		for _, value := range append(oddValues, "") {
			text := event(map[string]string{m[0]: value})
			topic := newEventTopic(t, event(nil))
			if topic.append(text) != nil {
				continue
			}
			row := topic.read(1)
			if row.Schema().HasField(m[0]+".plan") && m[0] != "user" {
				continue // price.plan resembles the omitted price
			}
			accepted++
			stored := string(rows.AppendJSON(nil, row, 0))
			want, err := predict(stored)
			if err != nil {
				t.Fatalf("%s = %s: the stored row %s is refused: %v", m[0], value, stored, err)
			}
			for n := 1; n <= 2; n++ {
				if got, err := predict([]string{text, event(nil)}[:n]...); err != nil || !slices.Equal(got, slices.Concat(want, plain)[:n]) {
					t.Errorf("%s = %s, in a batch of %d: %v, %v; the stored rows get %v and %v", m[0], value, n, got, err, want, plain)
				}
			}
		}
	}
	if accepted < 150 {
		t.Errorf("the topic takes only %d events", accepted)
	}
	want, err := predict(event(map[string]string{"price": "null"}))
	if got, err2 := predict(event(map[string]string{"price": "", "fresh": "1", "user": `{"plan": "free", "age": 3}`})); err != nil || !slices.Equal(got, want) {
		t.Errorf("an event that omits an input and has new members: %v, %v; want %v, %v", got, err2, want, err)
	}
	for _, misnamed := range []string{strings.Replace(event(nil), "price", "prize", 1), strings.Replace(event(nil), "ts", "tz", 1), `{"event": ` + event(nil) + "}"} {
		if _, err := predict(misnamed); err == nil {
			t.Errorf("%s is taken", misnamed)
		}
	}
}
