package file

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// A SpooledSegment is a file of a ParsedRowSpool with the next rows of a reader. All its text is UTF-8, and each row fits an append.
type SpooledSegment struct {
	File    *segment.File
	Schema  *arrow.Schema
	Next    int64  // index of the row after its last
	LastSum uint64 // the last of its Chunk.Sums; 0 if they have none

	from *spoolReader
}

// PeekSegment returns the next rows of rs without reading them, if they are a whole SpooledSegment.
func PeekSegment(rs Rows) (s SpooledSegment, ok bool) {
	var state *readerSpoolState
	switch rs := rs.(type) {
	case *textFileRows:
		state = &rs.spooling
	case *typedFileRows:
		state = &rs.spooling
	default:
		return s, false
	}
	r := state.replay
	if r == nil || state.queue.rest.Rows != nil || r.done == len(r.chunks) {
		return s, false
	}
	first := r.chunks[r.done]
	if first.segment == nil || first.batch > 0 {
		return s, false
	}
	s = SpooledSegment{File: first.segment, Schema: r.settings.schema, Next: r.index + first.segment.Contents.Rows(), from: r}
	for _, c := range r.chunks[r.done:][:len(s.File.Contents)] {
		if !c.isAppendable {
			return s, false
		}
		s.LastSum = c.lastSum
	}
	return s, true
}

// Skip moves the reader past the segment.
func (s SpooledSegment) Skip() { s.from.done, s.from.index = s.from.done+len(s.File.Contents), s.Next }

// isAppendable reports whether a topic of the same schema would accept every row of c.
func isAppendable(c Chunk) bool {
	oversized, _, err := nextOversizedRow(c, 0, c.Rows.NumRows(), rows.MaxAppend)
	return err == nil && oversized == c.Rows.NumRows() && rows.CheckUTF8(c.Rows) == nil
}
