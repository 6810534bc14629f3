package tfs

import (
	"reflect"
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

// A list of objects gives one list per member, with null for an object that lacks the member.
func TestListsOfObjects(t *testing.T) {
	list := []int64{-1, -1}
	d := &serving.Description{MaxRows: 3, Inputs: []serving.Field{{Name: "items.sku", Shape: list}, {Name: "items.size.w", Shape: list}}}
	read := func(rows string) []serving.Input {
		inputs, err := readInputs([]byte(`{"instances":[`+rows+`]}`), d, "predict")
		if err != nil {
			t.Fatal(err)
		}
		return inputs[:len(d.Inputs)]
	}
	got := read(`{"items": [{"sku": "a", "size": {"w": 2}}, {"sku": "b"}]}, {"items": []}, {"items": [{"sku": "c"}]}`)
	want := read(`{"items.sku":["a","b"],"items.size.w":[2,null]},{"items.sku":[],"items.size.w":[]},{"items.sku":["c"],"items.size.w":[null]}`)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("inputs\n%+v, want\n%+v", got, want)
	}
}
