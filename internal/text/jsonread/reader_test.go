package jsonread

import (
	"bytes"
	"encoding/json"
	"errors"
	"testing"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
)

// The reader accepts nothing that encoding/json rejects, except NaN.
func FuzzSkip(f *testing.F) {
	for _, s := range []string{`[[[[1,2]]]]`, `{"a":{"a":null,"b":[true,false]},"c":1e9}`, "\"\\u12", `-`, `[NaN, {"a": NaN}]`, `{"a":"\ud83d\ude00"}`, "\"\xff\"", "[1,]"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r := New(text)
		_, err := r.Skip()
		if err == nil {
			err = r.End()
		}
		switch {
		case err == nil && !json.Valid(bytes.ReplaceAll(text, []byte("NaN"), []byte("0.5"))):
			t.Fatal("accepted what is no JSON")
		case err == nil && !utf8.Valid(text):
			t.Fatal("accepted what is no UTF-8")
		case err != nil && !errors.Is(err, tidemill.ErrInvalid):
			t.Fatal(err)
		}
	})
}
