package tfs

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
)

// The lists of a column reach the server unchanged, whatever their lengths.
func TestListsKeepTheirLengths(t *testing.T) {
	d := &serving.Description{MaxRows: 10, Inputs: []serving.Field{{Name: "tags", Shape: []int64{-1, -1}}, {Name: "n", Shape: []int64{-1}}}}
	for _, c := range []struct {
		body, want string
		shape      []int64
	}{
		{`{"instances":[{"tags":["a","b"]},{"n":1},{"tags":[]},{"tags":["c"]}]}`, `[["a","b"],null,[],["c"]]`, []int64{4, 2}},
		{`{"instances":[{"tags":["a"]}]}`, `[["a"]]`, []int64{1, 1}},
		{`{"instances":[{"n":1}]}`, `[null]`, []int64{1, 0}},
		{`{"inputs":{"tags":[["a"],null,["b","c"]]}}`, `[["a"],null,["b","c"]]`, []int64{3, 2}},
	} {
		b, err := parseRequestBody([]byte(c.body), d)
		if err != nil {
			t.Fatal(err)
		}
		if in, _, err := b.predictInputs(d); err != nil || string(in[0].JSON) != c.want || !slices.Equal(in[0].Shape, c.shape) {
			t.Errorf("%s: %+v, %v", c.body, in, err)
		}
	}
}

func TestNamesInOtherLetters(t *testing.T) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	url, _, _ := start(t, rows)
	ask := func(body string) (int, string) {
		code, _, value := post(t, url+"/v1/models/m:predict", body)
		return code, string(value)
	}
	const rest = `"count":2,"city":"7","flag":true}`
	_, want := ask(`{"instances":[{"price":5,` + rest + `,{"price":9,` + rest + `]}`)
	if code, got := ask(`{"instances":[{"PRICE":5,` + rest + `,{"Price":9,` + rest + `]}`); code != http.StatusOK || got != want {
		t.Errorf("%d %s, want %s", code, got, want)
	}
	if code, got := ask(`{"inputs":{"PRICE":[5,9],"Count":[2,2],"city":["7","7"],"flag":[true,true]}}`); got != want {
		t.Errorf("by columns: %d %s, want %s", code, got, want)
	}
	if code, got := ask(`{"instances":[{"PRICE":5,"price":9,` + rest + `]}`); code != http.StatusBadRequest || !strings.Contains(got, "twice") {
		t.Errorf("two spellings in a row: %d %s", code, got)
	}
}
