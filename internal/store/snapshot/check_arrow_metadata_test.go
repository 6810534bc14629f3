package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// arrowFileOf returns an Arrow file with rows that are given in JSON.
func arrowFileOf(t *testing.T, schema *arrow.Schema, rows string) []byte {
	t.Helper()
	rec, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(rows))
	if err != nil {
		t.Fatal(err)
	}
	defer rec.Release()
	var file bytes.Buffer
	w, err := newArrowWriter(&file, schema)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.write(rec.Columns()...), w.close()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// A huge length at any position of an Arrow file does not make the reader allocate memory for it.
func TestArrowFileWithHugeLengths(t *testing.T) {
	schema := versionTensorSchema()
	file := arrowFileOf(t, schema, `[{"tensor": "w", "block": 0, "first": 0, "weight": [1, 2]}]`)
	read := func(data []byte) error {
		f, err := openArrowFile(data, schema)
		for i := 0; err == nil && i < f.numBatches(); i++ {
			err = f.read(i, func(arrow.RecordBatch) error { return nil })
		}
		return err
	}
	if err := read(file); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for at := range len(file) - 3 {
		damaged := bytes.Clone(file)
		binary.LittleEndian.PutUint32(damaged[at:], 0x7f000000)
		if err := read(damaged); err != nil && !errors.Is(err, errShape) {
			t.Errorf("damage at byte %d: %v", at, err)
		}
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<30 {
		t.Errorf("%d bytes were allocated", n)
	}
}

// A file with a dictionary is refused before the library decodes it, since the lengths in a dictionary are not checked.
func TestArrowFileWithDictionary(t *testing.T) {
	words := &arrow.DictionaryType{IndexType: arrow.PrimitiveTypes.Int32, ValueType: arrow.BinaryTypes.String}
	schema := arrow.NewSchema([]arrow.Field{{Name: "d", Type: words}}, nil)
	if _, err := openArrowFile(arrowFileOf(t, schema, `[{"d": "x"}]`), schema); !errors.Is(err, errShape) {
		t.Errorf("the error is %v", err)
	}
}
