package snapshot

import (
	"encoding/binary"
	"fmt"
)

// The Arrow library allocates as much memory as a file's metadata requests, so a damaged file could crash the process.
// The code in this file first checks those requests against the size of the metadata. The metadata is a flatbuffer
// (Arrow's File.fbs, Schema.fbs, Message.fbs). Only the vectors that cause allocations are checked: fields and
// key-value pairs. Malformed input panics, as it does in the library, and callers recover with recoverMalformedFile.

// flatBuffer is a flatbuffer. Its tables are identified by their byte position.
type flatBuffer []byte

func (b flatBuffer) u32(at int) int { return int(binary.LittleEndian.Uint32(b[at:])) }

// root returns the position of the outermost table.
func (b flatBuffer) root() int { return b.u32(0) }

// field returns the position of a table's field by its number, 0 when it is absent.
func (b flatBuffer) field(table, n int) int {
	vtable := table - int(int32(b.u32(table)))
	slot := 4 + 2*n
	if size := int(binary.LittleEndian.Uint16(b[vtable:])); slot+2 > size {
		return 0
	}
	if offset := int(binary.LittleEndian.Uint16(b[vtable+slot:])); offset != 0 {
		return table + offset
	}
	return 0
}

// followReference reads the reference at the given position, and returns the position that it points to.
func (b flatBuffer) followReference(at int) int { return at + b.u32(at) }

// vector returns the position of the first element of a table's vector field, and the number of elements. size is the
// size of an element in bytes. Both results are 0 if the field is absent.
func (b flatBuffer) vector(table, n, size int) (first, count int) {
	at := b.field(table, n)
	if at == 0 {
		return 0, 0
	}
	first = b.followReference(at) + 4
	count = b.u32(first - 4)
	if count > (len(b)-first)/size {
		panic(fmt.Sprintf("metadata of %d bytes claims a vector of %d", len(b), count))
	}
	return first, count
}

// Field numbers in Arrow's tables.
const (
	footerSchema, footerBatches      = 1, 3
	footerDictionaries               = 2
	schemaFields, schemaKeyValues    = 1, 2
	fieldChildren, fieldKeyValues    = 5, 6
	messageKeyValues                 = 4
	maxFields, maxBatches, blockSize = 256, 1 << 24, 24
)

// checkArrowFooter checks the footer of an Arrow file and returns where its record batches begin.
func checkArrowFooter(data []byte) (batches []int64) {
	end := len(data) - 10 // the file ends with the footer's 4-byte length and "ARROW1"
	size := flatBuffer(data).u32(end)
	footer := flatBuffer(data[end-size : end])
	root := footer.root()

	schema := footer.followReference(footer.field(root, footerSchema))
	footer.vector(schema, schemaKeyValues, 4)
	left := maxFields
	footer.checkFields(schema, schemaFields, &left)

	// No file of this package has a dictionary, and the library would decode it before the schema can be compared.
	if _, count := footer.vector(root, footerDictionaries, blockSize); count > 0 {
		panic("the file has dictionaries")
	}
	first, count := footer.vector(root, footerBatches, blockSize)
	if count > maxBatches {
		panic("too many record batches")
	}
	for i := range count {
		batches = append(batches, int64(binary.LittleEndian.Uint64(footer[first+i*blockSize:])))
	}
	return batches
}

// checkFields checks the Arrow fields in vector n of a table, and their children. *left is the number of fields that
// may still be visited. That limit prevents endless recursion in a buffer that refers to itself.
func (b flatBuffer) checkFields(table, n int, left *int) {
	first, count := b.vector(table, n, 4)
	for i := range count {
		if *left--; *left < 0 {
			panic("too many fields")
		}
		field := b.followReference(first + 4*i)
		b.vector(field, fieldKeyValues, 4)
		b.checkFields(field, fieldChildren, left)
	}
}

// checkArrowMessage checks the metadata of the message that begins at a position of a file.
func checkArrowMessage(data []byte, at int64) {
	message := flatBuffer(data[at:])
	if message.u32(0) == 0xffffffff { // skip the continuation marker that newer Arrow writers put first
		message = message[4:]
	}
	size := message.u32(0)
	message = message[4 : 4+size]
	message.vector(message.root(), messageKeyValues, 4)
}
