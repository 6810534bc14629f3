package jsonread

import (
	"bytes"
	"fmt"
	"math"
	"testing"
	"unicode/utf8"
)

func TestPlainEndFindsEachByteAtEachPlace(t *testing.T) {
	for c := range 256 {
		for at := range 20 {
			data := bytes.Repeat([]byte("a"), 20)
			data[at] = byte(c)
			want := len(data)
			if c == '"' || c == '\\' || c < ' ' || c >= utf8.RuneSelf {
				want = at
			}
			if got := endOfUnescapedASCII(data, 0); got != want {
				t.Fatalf("byte %#x at %d: end %d, want %d", c, at, got, want)
			}
		}
	}
}

// An array gives the same values, or the same error, whether or not it is read with the run methods.
func FuzzRuns(f *testing.F) {
	for _, s := range []string{
		`[1,2, 3,-4,0,-0,5.0,6e1,7E1,8]`, `[1,007]`, `[1,-]`, `[1,2,]`, `[1,2`, `[1, `, `[1,999999999999999999,9223372036854775807,9223372036854775808]`,
		`["a","", "0123456789abcdef","\n","ü","b"]`, `["a","b`, `["a","b"`, "[\"a\",\"\x01\"]", `["a",1,"b",null,[2,3],4]`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for name, read := range map[string]func(*Reader, bool) (any, error){"ints": readInts, "texts": readTexts, "skip": skipElements} {
			var got [2]string
			for i := range got {
				r := New(data)
				values, err := read(&r, i == 1)
				got[i] = fmt.Sprint(values, err, r.pos)
			}
			if got[0] != got[1] {
				t.Fatalf("%s: one by one %s, with runs %s", name, got[0], got[1])
			}
		}
	})
}

func readInts(r *Reader, runs bool) (any, error) {
	all := make([]int64, 0, 8)
	err := r.Array(func(int) error {
		x, err := r.Int()
		all = append(all, x)
		if err == nil && runs {
			all = r.AppendConsecutiveInts(all, math.MinInt64, math.MaxInt64)
		}
		return err
	})
	return all, err
}

func readTexts(r *Reader, runs bool) (any, error) {
	text, ends := []byte(nil), make([]int32, 0, 8)
	err := r.Array(func(int) (err error) {
		text, err = r.AppendText(text)
		ends = append(ends, int32(len(text)))
		if err == nil && runs {
			text, ends = r.AppendConsecutiveTexts(text, ends)
		}
		return err
	})
	return []any{text, ends}, err
}

func skipElements(r *Reader, runs bool) (any, error) {
	return nil, r.Array(func(int) error {
		_, err := r.Skip()
		if err == nil && runs {
			r.skipPlainIntsAndStrings()
		}
		return err
	})
}
