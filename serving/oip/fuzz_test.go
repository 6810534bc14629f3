package oip

import (
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
)

func FuzzJSON(f *testing.F) {
	for _, s := range []string{
		`{"id":"7","inputs":[{"name":"price","shape":[1],"datatype":"FP64","data":[1.5]}],"outputs":[{"name":"prediction"}]}`,
		`{"inputs":[{"name":"c","shape":[1,2],"datatype":"BYTES","data":[["a","\ud83d\ude00"]]}]}`,
		`{"inputs":[{"name":"c","shape":[1],"datatype":"BOOL","parameters":{"binary_data_size":1}}]}` + "\x01",
		`[[[[1,2]]]]`, `{"a":{"a":null,"b":[true,false]},"c":1e9}`, "\"\\u12", `-`, `{"inputs":[{}]}`,
	} {
		f.Add([]byte(s), "")
	}
	f.Add([]byte(`{"inputs":[]}x`), "13")
	f.Fuzz(func(t *testing.T, body []byte, header string) {
		var h []string
		if header != "" {
			h = []string{header}
		}
		req, err := parseInferRequest(body, h)
		if err != nil {
			if !errors.Is(err, tidemill.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		for _, in := range req.call.Inputs {
			if in.Datatype == "" || in.Raw == nil && in.JSON == nil {
				t.Fatalf("an input without a type or without data: %+v", in)
			}
		}
	})
}
