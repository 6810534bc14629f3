package segment

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// Header begins every segment. Its digits are the number of the format.
const Header = "TMSEG001"

// Sizes in bytes. Fewer rows than MinBytes cost less as an ordinary message.
const (
	MinBytes      = 256 << 10
	TargetBytes   = 8 << 20 // a segment ends with the batch that reaches this size
	MaxBatchBytes = 4 << 20 // a reader holds a whole batch in memory
)

// Batch describes one record batch of a segment. The batches follow the header without gaps.
type Batch struct {
	Rows  int64
	Bytes int64
	Sum   uint32 // checksum of the segment up to the end of this batch
	Write string // value of source.WriteHeader, or "" if the rows have none
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Contents lists the batches of a segment.
type Contents []Batch

// Rows returns the number of rows in all batches.
func (c Contents) Rows() (n int64) {
	for _, b := range c {
		n += b.Rows
	}
	return n
}

// Position returns the position of batch i in the segment. For len(c) it is the segment's size.
func (c Contents) Position(i int) int64 {
	at := int64(len(Header))
	for _, b := range c[:i] {
		at += b.Bytes
	}
	return at
}

// Size returns the size of the segment in bytes.
func (c Contents) Size() int64 { return c.Position(len(c)) }

// sumWith returns the checksum of the segment, if data follows its first i batches.
func (c Contents) sumWith(i int, data []byte) uint32 {
	before := crc32.Checksum([]byte(Header), castagnoli)
	if i > 0 {
		before = c[i-1].Sum
	}
	return crc32.Update(before, castagnoli, data)
}

// Check returns tidemill.ErrCorrupt unless data is batch i.
func (c Contents) Check(i int, data []byte) error {
	if c.sumWith(i, data) != c[i].Sum {
		return fmt.Errorf("%w: a batch does not match its checksum", tidemill.ErrCorrupt)
	}
	return nil
}

// Prefix begins the names of all segments in the object store.
const Prefix = "segments/"

// Folder returns the prefix of the names of a partition's segments.
func Folder(topic, identity string, partition int) string {
	return fmt.Sprintf("%s%s.%s/%d/", Prefix, topic, identity, partition)
}

// ID identifies a segment in its Folder.
type ID struct {
	// After is the partition's last sequence when the segment was stored. Its message is one of the next Window messages.
	After uint64
	Mark  uint64 // the mark of its message
	Sum   uint32 // checksum of the whole segment
}

// Window is the number of messages after ID.After among which a segment's message must be.
const Window = 256

const nameLayout = "%020d-%016x-%08x"

// String returns the last element of the segment's name. Names sort by After.
func (id ID) String() string { return fmt.Sprintf(nameLayout, id.After, id.Mark, id.Sum) }

// ParseName returns the ID in the name of a segment. ok is false for any other name.
func ParseName(name string) (id ID, ok bool) {
	_, err := fmt.Sscanf(path.Base(name), nameLayout, &id.After, &id.Mark, &id.Sum)
	return id, err == nil && strings.HasPrefix(name, Prefix) && strings.HasSuffix(name, "/"+id.String()) && path.Clean(name) == name
}

// Verify reads a whole segment, and returns tidemill.ErrCorrupt if it does not match id.
func (id ID) Verify(r io.Reader) error {
	h := crc32.New(castagnoli)
	if _, err := io.CopyBuffer(h, r, make([]byte, 256<<10)); err != nil {
		return err
	}
	if h.Sum32() != id.Sum {
		return fmt.Errorf("%w: the segment does not match its checksum", tidemill.ErrCorrupt)
	}
	return nil
}

// An Appender is a topic that can append a segment.
type Appender interface {
	// IncomingFolder returns the folder from which AppendSegment takes files, or "" if it takes none.
	IncomingFolder() string
	// AppendSegment is like source.Topic.Append, for the file at path in that folder. Its rows must have been encoded with schema, which
	// the topic has or has had, and the key must be conditional. After an error the rows may still be stored later, so the caller
	// appends them under the same condition. The caller removes the file.
	AppendSegment(ctx context.Context, partition int, path string, schema *arrow.Schema, c Contents, key string) (tidemill.Range, error)
}
