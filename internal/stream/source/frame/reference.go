package frame

import (
	"encoding/binary"
	"errors"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// A Reference is the body of a frame of format 3, whose rows are in a segment.
type Reference struct {
	After    uint64 // see segment.ID
	Contents segment.Contents
}

// SegmentID returns the ID of the segment that a frame with a Reference names.
func (f Frame) SegmentID() segment.ID {
	c := f.Reference.Contents
	return segment.ID{After: f.Reference.After, Mark: f.Mark, Sum: c[len(c)-1].Sum}
}

func appendReference(b []byte, r *Reference) []byte {
	b = binary.AppendUvarint(b, r.After)
	for _, batch := range r.Contents {
		b = binary.AppendUvarint(b, uint64(batch.Rows))
		b = binary.AppendUvarint(b, uint64(batch.Bytes))
		b = binary.LittleEndian.AppendUint32(b, batch.Sum)
		b = append(binary.AppendUvarint(b, uint64(len(batch.Write))), batch.Write...)
	}
	return b
}

// parseReference decodes the body of a frame of n rows.
func parseReference(body []byte, n int64) (*Reference, error) {
	in := rows.CompactReader{Rest: body}
	r := &Reference{After: in.Uvarint()}
	for len(in.Rest) > 0 {
		count, size := in.Uvarint(), in.Uvarint()
		batch := segment.Batch{Rows: int64(count), Bytes: int64(size), Sum: uint32(in.Uint(4)), Write: string(in.Bytes(in.Uvarint()))}
		if in.Failed || count == 0 || count > uint64(n) || size == 0 || size > segment.MaxBatchBytes {
			return nil, errors.New("has a malformed reference to a segment")
		}
		r.Contents = append(r.Contents, batch)
	}
	if r.Contents.Rows() != n {
		return nil, errors.New("refers to another number of rows than its header states")
	}
	return r, nil
}
