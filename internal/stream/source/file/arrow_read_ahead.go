package file

import (
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// readAhead is a BatchReader that validates batches, and can look at them before they are read.
type readAhead struct {
	BatchReader
	held []arrow.RecordBatch
	err  error // the error that follows the batches in held
}

// peek returns batch i of those that were not read yet, or nil if the file has no such batch. The reader keeps it.
func (r *readAhead) peek(i int) arrow.RecordBatch {
	for len(r.held) <= i && r.err == nil {
		var rec arrow.RecordBatch
		if rec, r.err = readValidBatch(r.BatchReader); r.err == nil {
			r.held = append(r.held, rec)
		}
	}
	if i < len(r.held) {
		return r.held[i]
	}
	return nil
}

// first returns the next batch that has rows, or nil. The reader keeps it.
func (r *readAhead) first() arrow.RecordBatch {
	for i := 0; ; i++ {
		if rec := r.peek(i); rec == nil || rec.NumRows() > 0 {
			return rec
		}
	}
}

// count returns the number of the remaining rows, which it reads into memory.
func (r *readAhead) count() (n int64) {
	for i := 0; r.peek(i) != nil; i++ {
		n += r.held[i].NumRows()
	}
	return n
}

func (r *readAhead) Read() (arrow.RecordBatch, error) {
	rec := r.peek(0)
	if rec == nil {
		return nil, r.err
	}
	r.held[0], r.held = nil, r.held[1:]
	return rec, nil
}

// release frees the batches that were not read.
func (r *readAhead) release() {
	for _, rec := range r.held {
		rec.Release()
	}
	r.held, r.err = nil, io.EOF
}

func (r *readAhead) Close() error {
	r.release()
	return r.BatchReader.Close()
}

// readValidBatch returns the next batch of src, or an error if its arrays are damaged.
func readValidBatch(src BatchReader) (arrow.RecordBatch, error) {
	rec, err := recoverAsError(src.Read)
	if err != nil {
		return nil, err
	}
	if err := rows.Validate(rec); err != nil {
		rec.Release()
		return nil, err
	}
	return rec, nil
}
