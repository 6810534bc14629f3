package rows

import (
	"encoding/binary"
	"errors"
	"fmt"

	flatbuffers "github.com/google/flatbuffers/go"
)

// verifySchema checks that the lists in the metadata of an Arrow schema message lie within that metadata. The Arrow
// reader allocates memory for their stated lengths without checking them, so a small damaged file could exhaust memory.
func verifySchema(meta []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed metadata: %v", p)
		}
	}()
	const slotMessageMeta = 12 // FlatBuffers slot in the Message table
	if len(meta) < 8 {
		return errors.New("metadata is cut short")
	}
	root := flatbuffers.Table{Bytes: meta, Pos: flatbuffers.GetUOffsetT(meta)}
	return verifySchemaIn(root, slotMessageHeader, slotMessageMeta)
}

// verifySchemaIn checks the schema and the key-value pairs in the given slots of a message or a footer. It may panic on
// malformed input.
func verifySchemaIn(root flatbuffers.Table, slotSchema, slotMeta flatbuffers.VOffsetT) error {
	const (
		slotFields     = 6  // FlatBuffers slot in the Schema table
		slotSchemaMeta = 8  // FlatBuffers slot in the Schema table
		slotChildren   = 14 // FlatBuffers slot in the Field table
		slotFieldMeta  = 16 // FlatBuffers slot in the Field table
		maxFields      = 16 * MaxColumns
	)
	v := verifier{left: maxFields}
	var schema flatbuffers.Table
	if _, _, err := v.vectorAt(root, slotMeta, 4); err != nil {
		return err
	}
	o := flatbuffers.UOffsetT(root.Offset(slotSchema))
	if o == 0 {
		return errors.New("no schema")
	}
	root.Union(&schema, o)
	if _, _, err := v.vectorAt(schema, slotSchemaMeta, 4); err != nil {
		return err
	}
	return v.verifyFields(schema, slotFields, slotChildren, slotFieldMeta, 0)
}

// verifyBatch checks a record batch message before the Arrow reader sees it. Its lists must lie within the metadata,
// and its buffers within the body. Compressed buffers may expand to at most maxExpanded bytes in total; 0 forbids
// compression.
func verifyBatch(meta []byte, body []byte, maxExpanded int64) error {
	return verifyBatchOrDictionary(meta, body, maxExpanded, false)
}

// verifyDictionary checks the lengths stated in a dictionary batch message before the Arrow reader sees it. The limits
// are those of verifyBatch.
func verifyDictionary(meta []byte, body []byte, maxExpanded int64) error {
	return verifyBatchOrDictionary(meta, body, maxExpanded, true)
}

func verifyBatchOrDictionary(meta []byte, body []byte, maxExpanded int64, dictionary bool) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed metadata: %v", p)
		}
	}()
	const (
		slotMessageMeta = 12 // FlatBuffers slot in the Message table
		slotNodes       = 6  // FlatBuffers slots in the RecordBatch table
		slotBuffers     = 8
		slotCompression = 10
		slotVariadic    = 12
	)
	t := flatbuffers.Table{Bytes: meta, Pos: flatbuffers.GetUOffsetT(meta)}
	v := verifier{}
	if _, _, err := v.vectorAt(t, slotMessageMeta, 4); err != nil {
		return err
	}
	o := flatbuffers.UOffsetT(t.Offset(slotMessageHeader))
	if o == 0 {
		return errors.New("no record batch in the message")
	}
	var batch flatbuffers.Table
	t.Union(&batch, o)
	if dictionary {
		const slotData = 6 // FlatBuffers slot in the DictionaryBatch table
		if o = flatbuffers.UOffsetT(batch.Offset(slotData)); o == 0 {
			return errors.New("no values in a dictionary")
		}
		batch.Pos = batch.Indirect(batch.Pos + o)
	}
	if _, _, err := v.vectorAt(batch, slotNodes, 16); err != nil {
		return err
	}
	counts, views, err := v.vectorAt(batch, slotVariadic, 8)
	if err != nil {
		return err
	}
	at, n, err := v.vectorAt(batch, slotBuffers, 16)
	if err != nil {
		return err
	}
	for i := range views { // each column of a view type states the number of its data buffers
		if count := batch.GetInt64(counts + flatbuffers.UOffsetT(8*i)); count < 0 || count > int64(n) {
			return fmt.Errorf("a column claims %d of the batch's %d buffers", count, n)
		}
	}
	compressed := batch.Offset(slotCompression) != 0
	if compressed && maxExpanded == 0 {
		return errors.New("compressed record batch")
	}
	for i := range n {
		p := at + flatbuffers.UOffsetT(16*i)
		off, size := batch.GetInt64(p), batch.GetInt64(p+8)
		if off < 0 || size < 0 || off > int64(len(body)) || size > int64(len(body))-off {
			return fmt.Errorf("buffer %d has bytes [%d,+%d) of %d", i, off, size, len(body))
		}
		if !compressed || size == 0 {
			continue
		}
		if size < 8 {
			return fmt.Errorf("compressed buffer %d has %d bytes", i, size)
		}
		// Each compressed buffer begins with its uncompressed size; -1 means that the buffer is stored uncompressed.
		u := int64(binary.LittleEndian.Uint64(body[off:]))
		if u < -1 || u > maxExpanded {
			return fmt.Errorf("compressed buffers expand to more than the %d bytes allowed", maxExpanded)
		}
		maxExpanded -= max(0, u)
	}
	return nil
}

// Kinds of Arrow messages.
const (
	kindSchema     = 1
	kindDictionary = 2
	kindBatch      = 3
)

const slotMessageHeader = 8 // FlatBuffers slot in the Message table

// parseMessageHeader returns the message kind and the body length stated in meta.
func parseMessageHeader(meta []byte) (kind byte, body int64, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed metadata: %v", p)
		}
	}()
	const slotHeaderType, slotBodyLength = 6, 10
	if len(meta) < 8 {
		return 0, 0, errors.New("metadata is cut short")
	}
	t := flatbuffers.Table{Bytes: meta, Pos: flatbuffers.GetUOffsetT(meta)}
	if o := flatbuffers.UOffsetT(t.Offset(slotHeaderType)); o != 0 {
		kind = t.GetByte(t.Pos + o)
	}
	if o := flatbuffers.UOffsetT(t.Offset(slotBodyLength)); o != 0 {
		body = t.GetInt64(t.Pos + o)
	}
	if body < 0 {
		return 0, 0, fmt.Errorf("a body of %d bytes", body)
	}
	return kind, body, nil
}

type verifier struct{ left int }

// vectorAt returns the position and length of the FlatBuffers vector in slot, whose elements have size bytes. It checks
// that the vector lies within the metadata.
func (v *verifier) vectorAt(t flatbuffers.Table, slot flatbuffers.VOffsetT, size int) (at flatbuffers.UOffsetT, n int, err error) {
	o := flatbuffers.UOffsetT(t.Offset(slot))
	if o == 0 {
		return 0, 0, nil
	}
	at, n = t.Vector(o), t.VectorLen(o)
	if n < 0 || int(at) > len(t.Bytes) || n > (len(t.Bytes)-int(at))/size {
		return 0, 0, fmt.Errorf("a list of %d in %d bytes of metadata", n, len(t.Bytes))
	}
	return at, n, nil
}

// verifyFields checks a list of fields and their children recursively. It limits the number of visits, because FlatBuffers
// tables can be shared.
func (v *verifier) verifyFields(t flatbuffers.Table, slot, children, meta flatbuffers.VOffsetT, depth int) error {
	at, n, err := v.vectorAt(t, slot, 4)
	if err != nil {
		return err
	}
	if v.left -= n; v.left < 0 || depth > maxDepth+1 {
		return errors.New("too many or too deeply nested fields")
	}
	for i := range n {
		f := flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(at + flatbuffers.UOffsetT(4*i))}
		if _, _, err := v.vectorAt(f, meta, 4); err != nil {
			return err
		}
		if err := v.verifyFields(f, children, children, meta, depth+1); err != nil {
			return err
		}
	}
	return nil
}
