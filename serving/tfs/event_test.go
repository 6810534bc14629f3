package tfs

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/serving"
)

// An event can be sent unchanged as a request. Members of nested objects map to the same columns as in the topic.
func TestEvents(t *testing.T) {
	d := &serving.Description{MaxRows: 1, Inputs: []serving.Field{{Name: "user.plan"}, {Name: "user.address.country"}, {Name: "minutes"}, {Name: "photo"}}}
	for _, text := range []string{
		`{"user.plan": "paid", "user.address.country": "de", "minutes": 5, "photo": {"b64": "AA=="}}`,
		`{"user": {"plan": "paid", "address": {"country": "de", "street": null}, "tags": {}}, "minutes": 5, "photo": {"b64": "AA=="}}`,
		`{"user": {"plan": "paid", "address.country": "de"}, "minutes": 5, "photo": {"b64": "AA=="}}`,
	} {
		inputs, err := readInputs([]byte(`{"instances":[`+text+`]}`), d, "predict")
		if err != nil {
			t.Fatal(err)
		}
		for at, want := range []string{`["paid"]`, `["de"]`, "[5]", "\x01\x00\x00\x00\x00"} {
			if got := string(inputs[at].JSON) + string(inputs[at].Raw); got != want {
				t.Errorf("%s: %s is %q, want %q", text, inputs[at].Name, got, want)
			}
		}
	}
	deep := `{"instances":[` + strings.Repeat(`{"a":`, 40) + "1" + strings.Repeat("}", 40) + `]}`
	if _, err := readInputs([]byte(deep), d, "predict"); err == nil {
		t.Error("an event of 40 objects in each other is taken")
	}
}
