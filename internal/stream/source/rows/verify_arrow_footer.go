package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	flatbuffers "github.com/google/flatbuffers/go"
)

// VerifyArrowFooter checks the lengths stated in an Arrow file's footer and in the batches that it lists. The Arrow reader
// allocates memory for them without a check. A compressed batch may expand to at most maxExpanded bytes.
func VerifyArrowFooter(r io.ReaderAt, size, maxExpanded int64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("malformed footer: %v", p)
		}
	}()
	const (
		end              = 10 // size of the footer length and the magic number at the end of the file
		slotSchema       = 6  // FlatBuffers slots of the Footer table
		slotDictionaries = 8
		slotBatches      = 10
		slotMeta         = 12
		blockBytes       = 24
	)
	tail := make([]byte, end)
	if _, err := r.ReadAt(tail, size-end); err != nil {
		return errors.New("no footer")
	}
	n := int64(binary.LittleEndian.Uint32(tail))
	if string(tail[4:]) != "ARROW1" || n < 8 || n > size-end {
		return errors.New("no footer")
	}
	footer := make([]byte, n)
	if _, err := r.ReadAt(footer, size-end-n); err != nil {
		return err
	}
	t := flatbuffers.Table{Bytes: footer, Pos: flatbuffers.GetUOffsetT(footer)}
	if err := verifySchemaIn(t, slotSchema, slotMeta); err != nil {
		return err
	}
	v, unlisted := verifier{}, size
	for _, slot := range []flatbuffers.VOffsetT{slotDictionaries, slotBatches} {
		at, blocks, err := v.vectorAt(t, slot, blockBytes)
		if err != nil {
			return err
		}
		for i := range blocks {
			p := at + flatbuffers.UOffsetT(blockBytes*i)
			offset, meta, body := t.GetInt64(p), int64(t.GetInt32(p+8)), t.GetInt64(p+16)
			if offset < 0 || meta < 0 || body < 0 || offset > size || meta > size-offset || body > size-offset-meta {
				return fmt.Errorf("batch %d lies outside the file", i)
			}
			if unlisted -= meta + body; unlisted < 0 { // bounds the time that this check takes
				return errors.New("the batches overlap")
			}
			block := make([]byte, meta+body)
			if _, err := r.ReadAt(block, offset); err != nil {
				return err
			}
			if err := verifyBatchOrDictionary(withoutLength(block[:meta]), block[meta:], maxExpanded, slot == slotDictionaries); err != nil {
				return fmt.Errorf("batch %d: %w", i, err)
			}
		}
	}
	return nil
}

// withoutLength removes the continuation marker and the length from a message's metadata, as the Arrow reader does.
func withoutLength(meta []byte) []byte {
	switch binary.LittleEndian.Uint32(meta) {
	case 0:
		return meta
	case 0xffffffff:
		return meta[8:]
	}
	return meta[4:]
}
