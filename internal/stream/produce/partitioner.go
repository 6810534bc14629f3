package produce

import (
	"encoding/binary"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
)

// # Adding partitions
//
// A row's partition is its key's hash, or its row number, modulo the number of partitions, P. An input keeps the P that it started with.
// Otherwise a resumed run would look for its rows in the wrong partitions and add some twice.
//
// Rejected:
//   - Consistent hashing. It still moves some keys, and would change the partitioning of existing topics.
//   - Growing a topic through produce --partitions. Growth moves keys and cannot be undone, so it requires the topic command.
//
// Limits. Later inputs may send a key to another partition. Only a job that merges the partitions keeps its rows in order across the
// growth.

// A partitioner assigns rows to partitions.
type partitioner struct {
	n     int   // number of partitions
	key   int   // index of the key column, or -1 if there is none
	shift int64 // partition of input row 0 if there is no key column
}

func newPartitioner(schema *arrow.Schema, partitions int, keyColumn string) (partitioner, error) {
	d := partitioner{n: partitions, key: -1}
	if keyColumn == "" {
		return d, nil
	}
	at := schema.FieldIndices(keyColumn)
	if len(at) == 0 {
		var names []string
		for _, f := range schema.Fields() {
			names = append(names, f.Name)
		}
		remedy := "name one of the input's columns"
		if near := tidemill.Nearest(keyColumn, names); near != "" {
			remedy = "did you mean \"" + near + "\"?"
		}
		return d, tidemill.Invalid("there is no key column %q", remedy, keyColumn)
	}
	d.key = at[0]
	switch t := schema.Field(d.key).Type; t.ID() {
	case arrow.STRING, arrow.LARGE_STRING, arrow.BINARY, arrow.LARGE_BINARY, arrow.BOOL,
		arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32, arrow.UINT64,
		arrow.FLOAT32, arrow.FLOAT64, arrow.TIMESTAMP, arrow.DATE32:
	default:
		return d, tidemill.Invalid("key column %q has type %s", "use a column of numbers, text or times", keyColumn, t)
	}
	return d, nil
}

// A Partitioner assigns rows to the same partitions as Run does with Config.KeyColumn. It is for callers that append rows
// themselves.
type Partitioner struct{ d partitioner }

// NewPartitioner returns a Partitioner that partitions by a column of schema. It fails if the column is missing or has an
// unsupported type.
func NewPartitioner(schema *arrow.Schema, partitions int, keyColumn string) (Partitioner, error) {
	d, err := newPartitioner(schema, partitions, keyColumn)
	return Partitioner{d}, err
}

// PartitionRows returns the indices of the rows of each partition, in order.
func (d Partitioner) PartitionRows(rec arrow.RecordBatch) [][]int {
	byPart, _ := d.d.partitionRows(rec, 0, make([]int64, d.d.n))
	return byPart
}

// partitionRows groups the row indexes of rec by partition, in order. first is the input index of the first row of rec. A row
// for partition p is skipped if its input index is below from[p].
func (d partitioner) partitionRows(rec arrow.RecordBatch, first int64, from []int64) (byPart [][]int, skipped int64) {
	byPart = make([][]int, d.n)
	var hash func(i int) uint64
	if d.key >= 0 {
		hash = columnHasher(rec.Column(d.key))
	}
	for i := range int(rec.NumRows()) {
		p := int((d.shift + first + int64(i)) % int64(d.n))
		if hash != nil {
			p = int(hash(i) % uint64(d.n))
		}
		if first+int64(i) < from[p] {
			skipped++
			continue
		}
		byPart[p] = append(byPart[p], i)
	}
	return byPart, skipped
}

// columnHasher returns a function that hashes the value in a row of a. The hash does not depend on the type's width, so the
// integer 7 goes to the same partition from any file format. All nulls have the same hash.
func columnHasher(a arrow.Array) func(i int) uint64 {
	var value func(i int) uint64
	number := func(v uint64) uint64 {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], v)
		return xxh3.Hash(b[:])
	}
	switch a := a.(type) {
	case *array.String:
		value = func(i int) uint64 { return xxh3.HashString(a.Value(i)) }
	case *array.LargeString:
		value = func(i int) uint64 { return xxh3.HashString(a.Value(i)) }
	case *array.Binary:
		value = func(i int) uint64 { return xxh3.Hash(a.Value(i)) }
	case *array.LargeBinary:
		value = func(i int) uint64 { return xxh3.Hash(a.Value(i)) }
	case *array.Boolean:
		value = func(i int) uint64 {
			if a.Value(i) {
				return number(1)
			}
			return number(0)
		}
	case *array.Int8:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Int16:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Int32:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Int64:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Uint8:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Uint16:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Uint32:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Uint64:
		value = func(i int) uint64 { return number(a.Value(i)) }
	case *array.Float32:
		value = func(i int) uint64 { return number(math.Float64bits(float64(a.Value(i)))) }
	case *array.Float64:
		value = func(i int) uint64 { return number(math.Float64bits(a.Value(i))) }
	case *array.Timestamp:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	case *array.Date32:
		value = func(i int) uint64 { return number(uint64(a.Value(i))) }
	}
	return func(i int) uint64 {
		if a.IsNull(i) {
			return 0
		}
		return value(i)
	}
}
