package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// tombstoneDecoder is the recordDecoder for KafkaSpec.Tombstones. The row of a tombstone has the record's metadata, and the columns that
// its key holds.
type tombstoneDecoder struct {
	recordDecoder
	keyColumns []string
	tombstones *file.Records
	metadata   *metadataJSONWriter
	// values and keys hold two rows for each record since the last Take. The second fills the nulls of the first. Batch 0 has the
	// records' values, and batch 1 is that of the tombstones.
	values, keys []rows.RowRef
	counts       [2]int32
	operations   []string // the values of source.OperationColumn since the last Take
	operationAt  int      // index of that column, or -1

	operation string // operation of the last record; "" if it was no change record
	lastKey   []byte // key of the last record
}

func newTombstoneDecoder(f *recordFormat, mem memory.Allocator) (_ recordDecoder, err error) {
	d := &tombstoneDecoder{keyColumns: f.keyColumns, metadata: newMetadataJSONWriter(f.keys, f.columns)}
	d.operationAt = slices.IndexFunc(f.columns, func(c tidemill.ColumnSpec) bool { return c.Metadata && c.Name == source.OperationColumn })
	watched := *f
	watched.tombstones, watched.units = false, slices.Clone(f.units)
	watched.changes.seen = func(op string) { d.operation = op }
	if at := f.schema.FieldIndices(timestampColumn); len(at) > 0 {
		watched.units[at[0]] = time.Millisecond
	}
	if d.recordDecoder, err = watched.decoder(mem); err != nil {
		return nil, err
	}
	if d.tombstones, err = watched.newTextParser(file.JSONL, mem, nil); err != nil {
		d.recordDecoder.Release()
		return nil, err
	}
	return d, nil
}

// Add implements recordDecoder. Debezium follows each delete by a tombstone, which is skipped: its timestamp is later than the delete,
// and may be later than a new row of that key.
func (d *tombstoneDecoder) Add(r *kgo.Record) error {
	repeatsDelete := d.operation == "d" && bytes.Equal(d.lastKey, r.Key)
	d.operation, d.lastKey = "", append(d.lastKey[:0], r.Key...)
	var err error = skippedRecordError(tidemill.Deleted)
	if !isTombstone(r) {
		err = d.recordDecoder.Add(r)
	}
	// Kafka Connect can also write a tombstone as an envelope whose payload is null.
	tombstone := d.operation == "" && errors.Is(err, skippedRecordError(tidemill.Deleted))
	switch {
	case tombstone && repeatsDelete:
		return err
	case tombstone && len(r.Key) == 0, d.operation == "t":
		return skippedRecordError(source.UnappliedDelete)
	}

	var parts []rows.RowRef
	if err == nil {
		parts = append(parts, d.nextRow(0))
	}
	operation := d.operation
	if tombstone || (operation == "d" && d.operationAt >= 0 && len(r.Key) > 0) {
		operation = "d"
		if err = d.addTombstone(r); err == nil {
			parts = append(parts, d.nextRow(1))
		}
	}
	if len(parts) == 0 {
		d.operation = ""
		return err
	}
	d.values = append(d.values, parts[0])
	d.keys = append(d.keys, parts[len(parts)-1])
	d.operations = append(d.operations, operation)
	return nil
}

// nextRow counts a row that was added to a batch, and returns its place.
func (d *tombstoneDecoder) nextRow(batch int32) rows.RowRef {
	d.counts[batch]++
	return rows.RowRef{Batch: batch, Row: d.counts[batch] - 1}
}

// structField matches the start of a field in a key that Kafka Connect's StringConverter has written, such as Struct{shop=a,id=1}.
var structField = regexp.MustCompile(`(?:^Struct\{|,)(\w+)=`)

// forEachStructField calls f with the name and the JSON value of each field, if the key has that form.
func forEachStructField(key []byte, f func(name, value []byte)) {
	if !bytes.HasPrefix(key, []byte("Struct{")) || !bytes.HasSuffix(key, []byte("}")) {
		return
	}
	end := len(key) - 1
	for _, at := range slices.Backward(structField.FindAllSubmatchIndex(key, -1)) {
		f(key[at[2]:at[3]], appendString(nil, key[at[1]:end]))
		end = at[0]
	}
}

func (d *tombstoneDecoder) addTombstone(r *kgo.Record) error {
	key, err := d.metadata.keyAsJSON(r)
	if err != nil {
		return fmt.Errorf("its key cannot be read: %w", err)
	}
	values := map[string][]byte{}
	for _, name := range d.keyColumns {
		values[name] = keyAsSingleValue(key)
	}
	setField := func(name, value []byte) {
		for _, within := range []string{"", "before.", "after.", "payload.", "payload.before.", "payload.after."} {
			values[within+string(name)] = value
		}
	}
	file.ForEachJSONMember(key, setField)
	forEachStructField(r.Key, setField)
	metadata, _ := d.metadata.encodeMetadata(r) // a delete applies even if a header cannot be read
	file.ForEachJSONMember(metadata, func(name, value []byte) { values[string(name)] = value })
	values[tidemill.TombstoneColumn] = []byte("true")

	object := []byte{'{'}
	for name, value := range values {
		object = append(append(append(appendString(object, []byte(name)), ':'), value...), ',')
	}
	object[len(object)-1] = '}'
	if err := d.tombstones.Parse(object); err != nil {
		return err
	}
	d.tombstones.Append()
	return nil
}

// Take implements recordDecoder.
func (d *tombstoneDecoder) Take() arrow.RecordBatch {
	parts := []arrow.RecordBatch{d.recordDecoder.Take(), d.tombstones.Take()}
	defer rows.ReleaseAll(parts)
	columns := make([]arrow.Array, parts[0].NumCols())
	defer rows.ReleaseAll(columns)
	for c := range columns {
		columns[c] = d.mergeColumn(parts, c)
	}
	n := len(d.values)
	d.values, d.keys, d.operations, d.counts = nil, nil, nil, [2]int32{}
	return array.NewRecordBatch(parts[0].Schema(), columns, int64(n))
}

// mergeColumn returns column c of the rows since the last Take. The caller releases it.
func (d *tombstoneDecoder) mergeColumn(parts []arrow.RecordBatch, c int) arrow.Array {
	if c == d.operationAt {
		b := array.NewStringBuilder(memory.DefaultAllocator)
		defer b.Release()
		b.AppendValues(d.operations, nil)
		return b.NewArray()
	}
	from := []arrow.Array{parts[0].Column(c), parts[1].Column(c)}
	if from[1].Len() == 0 {
		from[0].Retain()
		return from[0]
	}
	order := slices.Clone(d.values)
	for i, at := range order {
		if from[at.Batch].IsNull(int(at.Row)) {
			order[i] = d.keys[i]
		}
	}
	merged, err := rows.GatherFromArrays(from, order)
	if err != nil {
		panic("kafka: columns of one type cannot be gathered: " + err.Error())
	}
	return merged
}

// Release implements recordDecoder.
func (d *tombstoneDecoder) Release() {
	d.recordDecoder.Release()
	d.tombstones.Release()
}
