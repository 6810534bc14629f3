package parquet

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// batchPrefetcher decodes the next batch in a goroutine while the caller processes the previous one.
type batchPrefetcher struct {
	file.BatchReader
	next chan batchReadResult // receives the result of the running read; nil if no read is running
}

// batchReadResult is the result of one read.
type batchReadResult struct {
	rows arrow.RecordBatch
	err  error
}

func (r *batchPrefetcher) Read() (arrow.RecordBatch, error) {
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
func (r *batchPrefetcher) start() {
	next := make(chan batchReadResult, 1)
	r.next = next
	go func() {
		var got batchReadResult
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
func (r *batchPrefetcher) Close() error {
	if r.next != nil {
		if got := <-r.next; got.err == nil {
			got.rows.Release()
		}
		r.next = nil
	}
	return r.BatchReader.Close()
}
