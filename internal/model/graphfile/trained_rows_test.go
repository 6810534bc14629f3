package graphfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// encodeRows returns one table's section of rows.bin.
func encodeRows(values []string, weights ...float32) (out []byte) {
	for _, v := range values {
		out = append(binary.LittleEndian.AppendUint32(out, uint32(len(v))), v...)
	}
	out, _ = binary.Append(out, binary.LittleEndian, weights)
	return out
}

// withRows returns the example with rows.bin, which it claims to hold n rows of the second table. data may be nil.
func withRows(t testing.TB, n int, data []byte) []byte {
	a := take(t, example(t))
	a.manifest["format"] = 2
	a.at("tables", 1)["rows"] = n
	if data != nil {
		a.entries[entryRows] = data
	}
	return a.pack(t)
}

var twoRows = encodeRows([]string{"é", ""}, 1, 2, 3, 4, 5, 6, 7, 8)

func TestTrainedRowsAreReadAndRemoved(t *testing.T) {
	f, err := Decode(withRows(t, 2, twoRows), "some.graph")
	if err != nil {
		t.Fatal(err)
	}
	row := make([]float32, 4)
	f.Rows[1].CopyRow(row, 1)
	if len(f.Rows[0].Values) > 0 || !slices.Equal(f.Rows[1].Values, []string{"é", ""}) || !slices.Equal(row, []float32{5, 6, 7, 8}) {
		t.Errorf("the values are %q, and the second row is %v", f.Rows[1].Values, row)
	}
	data, err := f.EncodeWithoutRows()
	if err != nil {
		t.Fatal(err)
	}
	plain, err := Decode(data, "some.graph")
	if err != nil {
		t.Fatal(err)
	}
	if plain.Manifest.HasRows() || !LooksLikeGraphFile(data) || !reflect.DeepEqual(plain.Initial, f.Initial) || !bytes.Equal(plain.GraphDef, f.GraphDef) {
		t.Errorf("the copy differs in more than its rows: %+v", plain.Manifest)
	}
	if again, _ := plain.EncodeWithoutRows(); !bytes.Equal(again, data) {
		t.Error("the same graph is encoded in two ways")
	}
}

func TestBadTrainedRowsAreRefused(t *testing.T) {
	for _, c := range []struct {
		rows int
		data []byte
		want string
	}{
		{2, nil, "must be present"},
		{0, twoRows, "must be present"},
		{1, twoRows, "bytes more"},
		{3, twoRows, "does not hold"},
		{1 << 60, twoRows, "does not hold"},
		{2, twoRows[:len(twoRows)-1], "does not hold"},
		{1, bytes.Repeat([]byte{0xff}, 40), "does not hold"},
		{1, encodeRows([]string{"\xff"}, 1, 2, 3, 4), "UTF-8"},
		{1, encodeRows([]string{"a"}, 1, 2, float32(nan()), 4), `"a" in table "items" holds NaN`},
	} {
		if _, err := Decode(withRows(t, c.rows, c.data), "some.graph"); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d rows in %d bytes: %v, want %q", c.rows, len(c.data), err, c.want)
		}
	}
}

// FuzzTrainedRows recomputes the checksums, so that the fuzzed rows reach the parser.
func FuzzTrainedRows(f *testing.F) {
	f.Add(2, twoRows)
	f.Fuzz(func(t *testing.T, n int, data []byte) {
		file, err := Decode(withRows(t, n, data), "some.graph")
		if err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			t.Fatalf("error %v of another kind", err)
		}
		if err == nil && n > 0 {
			file.Rows[1].CopyRow(make([]float32, 4), n-1)
		}
	})
}
