package jsonread

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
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

// A key is refused if and only if its object has it already, at any distance and in any spelling.
func TestDuplicateKeys(t *testing.T) {
	for _, size := range []int{1, 8, 63, 64, 65, 66, 200} {
		var members strings.Builder
		for i := range size {
			fmt.Fprintf(&members, `"k%d":{"k%[1]d":0},`, i)
		}
		for i := range size + 1 {
			for _, k := range []string{"k", `\u006b`} {
				r := New(fmt.Appendf(nil, `{%s"%s%d":1}`, &members, k, i))
				_, err := r.Skip()
				if twice := err != nil && strings.Contains(err.Error(), "given twice"); twice != (i < size) || (!twice && (err != nil || r.keys != 0)) {
					t.Fatalf("key %d after %d keys: %v, with %d keys counted", i, size, err, r.keys)
				}
			}
		}
	}
}

// readObjects returns the keys and values of an array of objects, with the counted keys at each, and the error.
func readObjects(text []byte, previous *Layout) string {
	var out strings.Builder
	r := New(text)
	err := r.Array(func(int) error {
		return r.MembersLike(previous, func(key []byte) error {
			v, err := r.Skip()
			fmt.Fprintf(&out, "%q %s %d\n", key, v, r.keys)
			return err
		})
	})
	return fmt.Sprint(out.String(), err)
}

// Knowing the previous object's keys changes neither the members nor the errors.
func FuzzMembersLike(f *testing.F) {
	const wide = `{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":{"k":1}`
	for _, s := range []string{
		`[{"a":1,"b":2},{"a":1,"b":2},{"a":1},{},{"a":1,"b":2,"c":3},{"b":1,"a":2}]`, `[{"a":1,"b":2},{"a":1,"b":2,"a":3}]`,
		`[{"a":1,"b":2},{"a":1,"a":2}]`, `[{"a":1,"b":2},{"b":1,"b":2}]`, `[{ "\u0061" : 1 , "b":2 },{ "\u0061" : 1 , "a":2 }]`,
		`[{"a":1,"b":2},{"a":1,}]`, `[{"a":1,"b":2},{,"b":2}]`, `[{"a":1,"b":2},{"a":1`, `[{"a":1},{"a":}]`, "[" + wide + "}," + wide + `,"l":1}]`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, want := readObjects(text, new(Layout)), readObjects(text, nil); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	})
}
