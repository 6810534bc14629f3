package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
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
	order      []rows.RowRef // the rows since the last Take; batch 1 is that of the tombstones
	counts     [2]int32

	operation  string // operation of the last change record
	deletedKey []byte // key of the previous record if that was a delete
}

func newTombstoneDecoder(f *recordFormat, mem memory.Allocator) (_ recordDecoder, err error) {
	d := &tombstoneDecoder{keyColumns: f.keyColumns, metadata: newMetadataJSONWriter(f.keys, f.columns)}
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
func (d *tombstoneDecoder) Add(r *kgo.Record) (err error) {
	repeatsDelete := d.deletedKey != nil && bytes.Equal(d.deletedKey, r.Key)
	d.deletedKey, d.operation = nil, ""
	var kind int32
	if !isTombstone(r) {
		err = d.recordDecoder.Add(r)
	}
	// Kafka Connect can also write a tombstone as an envelope whose payload is null.
	if isTombstone(r) || d.operation == "" && errors.Is(err, skippedRecordError(tidemill.Deleted)) {
		if repeatsDelete || len(r.Key) == 0 {
			return skippedRecordError(tidemill.Deleted)
		}
		kind, err = 1, d.addTombstone(r)
	}
	if err != nil {
		return err
	}
	if d.operation == "d" {
		d.deletedKey = bytes.Clone(r.Key)
	}
	d.order = append(d.order, rows.RowRef{Batch: kind, Row: d.counts[kind]})
	d.counts[kind]++
	return nil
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
	file.ForEachJSONMember(key, func(name, value []byte) {
		for _, within := range []string{"", "before.", "after."} {
			values[within+string(name)] = value
		}
	})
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
	order, others := d.order, d.counts[1] == 0
	d.order, d.counts = nil, [2]int32{}
	if others {
		return d.recordDecoder.Take()
	}
	parts := []arrow.RecordBatch{d.recordDecoder.Take(), d.tombstones.Take()}
	defer rows.ReleaseAll(parts)
	all, err := rows.GatherFromBatches(parts, order, nil)
	if err != nil {
		panic("kafka: batches of one schema cannot be gathered: " + err.Error())
	}
	return all
}

// Release implements recordDecoder.
func (d *tombstoneDecoder) Release() {
	d.recordDecoder.Release()
	d.tombstones.Release()
}
