package file

import (
	"errors"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// maxChunkBytes is the size after which a chunk of a text file gets no further rows. It keeps the offsets of a column's
// texts within 32 bits.
const maxChunkBytes = 1 << 30

// A chunkSource supplies consecutive chunks of one schema, in sizes of its own choice.
type chunkSource interface {
	// next returns the next chunk, or io.EOF after the last.
	next() (Chunk, error)
	close()
}

// chunkResizer divides the rows of a chunkSource into chunks of the sizes that a caller asks for.
type chunkResizer struct {
	from chunkSource // nil after the last chunk
	rest Chunk       // rows that were received and not yet returned; Rows is nil if there are none
}

// next returns limit rows, or fewer at the end, and then io.EOF.
func (q *chunkResizer) next(limit int64, mem memory.Allocator) (Chunk, error) {
	var (
		out   Chunk
		parts []arrow.RecordBatch
	)
	defer func() { rows.ReleaseAll(parts) }()
	for size := 0; limit > 0 && size < maxChunkBytes; {
		c, err := q.takeRows(limit)
		if errors.Is(err, io.EOF) && len(parts) > 0 {
			break
		}
		if err != nil {
			return Chunk{}, err
		}
		out.Origin = nil
		if len(parts) == 0 {
			out.First, out.Origin = c.First, c.Origin
		}
		parts, out.Sums = append(parts, c.Rows), append(out.Sums, c.Sums...)
		limit -= c.Rows.NumRows()
		size += rows.Size(c.Rows)
	}
	var err error
	out.Rows, err = rows.Concat(parts, mem)
	return out, err
}

// takeRows returns at most limit rows of one chunk of the source.
func (q *chunkResizer) takeRows(limit int64) (c Chunk, err error) {
	switch {
	case q.rest.Rows != nil:
		c, q.rest = q.rest, Chunk{}
	case q.from == nil:
		return Chunk{}, io.EOF
	default:
		if c, err = q.from.next(); errors.Is(err, io.EOF) {
			q.close()
		}
	}
	if err != nil || c.Rows.NumRows() <= limit {
		return c, err
	}
	defer c.Rows.Release()
	q.rest = c.slice(limit, c.Rows.NumRows())
	return c.slice(0, limit), nil
}

func (q *chunkResizer) close() {
	if q.from != nil {
		q.from.close()
	}
	if q.rest.Rows != nil {
		q.rest.Rows.Release()
	}
	*q = chunkResizer{}
}
