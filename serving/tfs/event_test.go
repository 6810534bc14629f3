package tfs

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/serving"
)

// An event can be sent unchanged as a request. Members of nested objects map to the same columns as in the topic.
func TestEvents(t *testing.T) {
	d := &serving.Description{Inputs: []serving.Field{{Name: "user.plan"}, {Name: "user.address.country"}, {Name: "minutes"}, {Name: "photo"}}}
	for _, text := range []string{
		`{"user.plan": "paid", "user.address.country": "de", "minutes": 5, "photo": {"b64": "AA=="}}`,
		`{"user": {"plan": "paid", "address": {"country": "de", "street": null}, "tags": {}}, "minutes": 5, "photo": {"b64": "AA=="}}`,
		`{"user": {"plan": "paid", "address.country": "de"}, "minutes": 5, "photo": {"b64": "AA=="}}`,
	} {
		g := newColumnCollector(d, 1)
		if err := g.addRowObject(0, []byte(text)); err != nil {
			t.Fatal(err)
		}
		for at, want := range []string{`"paid"`, `"de"`, "5", `{"b64": "AA=="}`} {
			if g.values[at] == nil || string(g.values[at][0]) != want {
				t.Errorf("%s: %s is %s, want %s", text, g.names[at], g.values[at], want)
			}
		}
	}
	g := newColumnCollector(d, 1)
	if err := g.addRowObject(0, []byte(strings.Repeat(`{"a":`, 40)+"1"+strings.Repeat("}", 40))); err == nil {
		t.Error("an event of 40 objects in each other is taken")
	}
}
