package parquet

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/source/file"
)

// readAhead decodes the next batch in a goroutine while the caller processes the previous one.
type readAhead struct {
	file.BatchReader
	next chan readResult // receives the result of the running read; nil if no read is running
}

// readResult is the result of one read.
type readResult struct {
	rows arrow.RecordBatch
	err  error
}

func (r *readAhead) Read() (arrow.RecordBatch, error) {
	if r.next == nil {
		r.start()
	}
	got := <-r.next
	r.next = nil
	if got.err == nil {
		r.start()
	}
	return got.rows, got.err
}

// start begins a read. The Parquet library panics on some damaged files, and only this goroutine can recover from that.
func (r *readAhead) start() {
	next := make(chan readResult, 1)
	r.next = next
	go func() {
		var got readResult
		defer func() {
			if p := recover(); p != nil {
				got.err = fmt.Errorf("malformed data: %v", p)
			}
			next <- got
		}()
		got.rows, got.err = r.BatchReader.Read()
	}()
}

// Close waits for the running read, and closes the file.
func (r *readAhead) Close() error {
	if r.next != nil {
		if got := <-r.next; got.err == nil {
			got.rows.Release()
		}
		r.next = nil
	}
	return r.BatchReader.Close()
}
