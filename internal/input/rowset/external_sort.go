package rowset

import (
	"cmp"
	"container/heap"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// batchRows is the largest number of rows that are merged into one batch.
	batchRows = 2048
	// sortBytes limits the size of the rows that are sorted in memory. Sorted rows are written in pieces of sortedRows
	// rows, because a reader keeps one piece of each run in memory.
	sortBytes, sortedRows = 32 << 20, 512
	// headBytes is the size of the sorted rows that stay in memory, so that a few rows need no file.
	headBytes = 4 << 20
)

// A Sorter sorts rows by time in a temporary file: an external merge sort. Rows of equal time keep their order. Input that is sorted
// already makes a single run. Call Add for all rows, then Flush, then any other method.
type Sorter struct {
	head   []byte   // the first sorted rows
	file   *os.File // the sorted rows after head; nil until there are any
	size   int64
	schema *arrow.Schema // schema of the newest rows, which have the widest types
	rows   int64
	runs   [][]sortedRunFileSegment // sorted runs; the pieces of each run are in time order

	limit    int // size limit of the rows sorted in memory: sortBytes, unless a test lowers it
	unsorted []arrow.RecordBatch
	keys     []sortKey
	bytes    int // the size of the unsorted rows
	buffer   []byte
}

// A sortedRunFileSegment locates consecutive rows of a run in the file, which stores their times followed by their columns.
type sortedRunFileSegment struct {
	at          int64
	rows, bytes int
	first, last int64 // times of the first and the last row
	schema      *arrow.Schema
}

type sortKey struct {
	time int64
	rows.RowRef
}

// NewSorter returns an empty Sorter, which the caller closes.
func NewSorter() *Sorter { return &Sorter{limit: sortBytes} }

// store appends bytes to the sorted rows.
func (s *Sorter) store(data []byte) (err error) {
	if s.file == nil && len(s.head)+len(data) <= min(headBytes, s.limit) {
		s.head = append(s.head, data...)
		return nil
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "tidemill-sorted-"); err != nil {
			return err
		}
		// Remove the name now, so that a crash leaves no file behind. On systems that cannot remove an open file, Close does it.
		_ = os.Remove(s.file.Name())
	}
	_, err = s.file.Write(data)
	return err
}

func tempFileError(err error) error {
	return fmt.Errorf("cannot use the temporary copy of the rows: %w (set TMPDIR to choose its directory)", err)
}

// Rows returns the number of rows that were added.
func (s *Sorter) Rows() int64 { return s.rows }

// Schema returns the columns of the sorted rows, or nil if there are none.
func (s *Sorter) Schema() *arrow.Schema { return s.schema }

// Set returns the sorted rows under a name.
func (s *Sorter) Set(name string) Set {
	return Set{name, s.schema, func(ctx context.Context, f Visitor) error {
		for reader := s.Reader(); ctx.Err() == nil; {
			batch, _, err := reader.Next()
			if err == io.EOF {
				return nil
			}
			if err == nil {
				err = f(batch)
			}
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}}
}

// Close deletes the temporary file.
func (s *Sorter) Close() {
	s.release()
	if s.file != nil {
		_ = s.file.Close()
		_ = os.Remove(s.file.Name())
	}
}

func (s *Sorter) release() {
	for _, rec := range s.unsorted {
		rec.Release()
	}
	s.unsorted, s.keys, s.bytes = nil, nil, 0
}

// Add appends at least one row, with the time of each. The caller keeps ownership of rec and times.
func (s *Sorter) Add(rec arrow.RecordBatch, times []int64) error {
	if s.schema == nil || !rows.Same(s.schema, rec.Schema()) {
		s.schema = rec.Schema()
	}
	s.rows += rec.NumRows()
	if len(s.unsorted) == 0 && slices.IsSorted(times) && times[0] >= s.lastWrittenTime() {
		return s.write(rec, times)
	}
	for i, t := range times {
		s.keys = append(s.keys, sortKey{t, rows.RowRef{Batch: int32(len(s.unsorted)), Row: int32(i)}})
	}
	rec.Retain()
	if s.unsorted, s.bytes = append(s.unsorted, rec), s.bytes+rows.Size(rec)+16*len(times); s.bytes < s.limit {
		return nil
	}
	return s.Flush()
}

// lastWrittenTime returns the time of the last row that was written.
func (s *Sorter) lastWrittenTime() int64 {
	if len(s.runs) == 0 {
		return math.MinInt64
	}
	run := s.runs[len(s.runs)-1]
	return run[len(run)-1].last
}

// Flush sorts and writes the rows that are in memory.
func (s *Sorter) Flush() error {
	defer s.release()
	slices.SortFunc(s.keys, func(a, b sortKey) int {
		if a.time != b.time {
			return cmp.Compare(a.time, b.time)
		}
		return cmp.Or(cmp.Compare(a.Batch, b.Batch), cmp.Compare(a.Row, b.Row))
	})
	fit := rows.NewSchemaConverter(s.schema, nil)
	for i, rec := range s.unsorted { // convert each batch once here instead of in every Gather
		fitted, err := fit.Fit(rec)
		if err != nil {
			return err
		}
		rec.Release()
		s.unsorted[i] = fitted
	}
	for keys := range slices.Chunk(s.keys, sortedRows) {
		refs, times := make([]rows.RowRef, len(keys)), make([]int64, len(keys))
		for i, k := range keys {
			refs[i], times[i] = k.RowRef, k.time
		}
		rec, err := rows.GatherFromBatches(s.unsorted, refs, nil)
		if err != nil {
			return err
		}
		err = s.write(rec, times)
		rec.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// write appends sorted rows to the last run, or begins a new run if they are older than its end.
func (s *Sorter) write(rec arrow.RecordBatch, times []int64) (err error) {
	if s.buffer, err = rows.AppendIPCMessage(append(s.buffer[:0], arrow.Int64Traits.CastToBytes(times)...), rec, nil); err != nil {
		return err
	}
	if err := s.store(s.buffer); err != nil {
		return tempFileError(err)
	}
	if len(s.runs) == 0 || times[0] < s.lastWrittenTime() {
		s.runs = append(s.runs, nil)
	}
	run := &s.runs[len(s.runs)-1]
	*run = append(*run, sortedRunFileSegment{at: s.size, rows: len(times), bytes: len(s.buffer), first: times[0], last: times[len(times)-1], schema: s.schema})
	s.size += int64(len(s.buffer))
	return nil
}

// loadTimes reads the times of a piece. If columns is set, it also reads the piece's encoded columns.
func (s *Sorter) loadTimes(p *sortedRunFileSegment, columns bool) (times []int64, encoded []byte, err error) {
	n := 8 * p.rows
	if columns {
		n = p.bytes
	}
	words := make([]int64, (n+7)/8)
	data := arrow.Int64Traits.CastToBytes(words)[:n]
	if p.at < int64(len(s.head)) {
		copy(data, s.head[p.at:])
	} else if _, err := s.file.ReadAt(data, p.at-int64(len(s.head))); err != nil {
		return nil, nil, tempFileError(err)
	}
	return words[:p.rows], data[8*p.rows:], nil
}

// CountOlderThan returns the number of rows that are older than t.
func (s *Sorter) CountOlderThan(t int64) (n int64, err error) {
	for _, run := range s.runs {
		for i := 0; i < len(run) && run[i].first < t; i++ {
			older := run[i].rows
			if run[i].last >= t {
				times, _, err := s.loadTimes(&run[i], false)
				if err != nil {
					return 0, err
				}
				older, _ = slices.BinarySearch(times, t)
			}
			n += int64(older)
		}
	}
	return n, nil
}

// TimeAtRank returns the time of the row that has rank rows before it in time order.
func (s *Sorter) TimeAtRank(rank int64) (int64, error) {
	low, high := int64(math.MaxInt64), int64(math.MinInt64)
	for _, run := range s.runs {
		low, high = min(low, run[0].first), max(high, run[len(run)-1].last)
	}
	for low < high {
		mid := low + int64(uint64(high-low)/2)
		n, err := s.CountOlderThan(mid + 1)
		if err != nil {
			return 0, err
		}
		if n > rank {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low, nil
}

// A SortedReader merges the runs of a Sorter. It loads a run's first piece only when the merge reaches it.
type SortedReader struct {
	s        *Sorter
	cursors  sortedRunCursorHeap
	fit      *rows.SchemaConverter
	decoders map[*arrow.Schema]*rows.Decoder
}

// A sortedRunCursor is the position of a reader in a run.
type sortedRunCursor struct {
	run    int
	pieces []sortedRunFileSegment // remaining pieces of the run, starting with the current one
	rec    arrow.RecordBatch      // rows of the current piece; nil until it is loaded
	times  []int64
	row    int
	batch  int // 1-based index of rec among the batches that the reader's next rows come from; 0 if it is not one of them
}

func (c *sortedRunCursor) time() int64 {
	if c.rec == nil {
		return c.pieces[0].first
	}
	return c.times[c.row]
}

// sortedRunCursorHeap is a heap whose first element has the oldest row.
type sortedRunCursorHeap []*sortedRunCursor

func (h sortedRunCursorHeap) Len() int      { return len(h) }
func (h sortedRunCursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h sortedRunCursorHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].time(), h[j].time()), cmp.Compare(h[i].run, h[j].run)) < 0
}
func (h *sortedRunCursorHeap) Push(c any) { *h = append(*h, c.(*sortedRunCursor)) }
func (h *sortedRunCursorHeap) Pop() any {
	c := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return c
}

// Reader returns a reader at the oldest row.
func (s *Sorter) Reader() *SortedReader {
	r := &SortedReader{s: s, fit: rows.NewSchemaConverter(s.schema, nil), decoders: map[*arrow.Schema]*rows.Decoder{}}
	for i, run := range s.runs {
		heap.Push(&r.cursors, &sortedRunCursor{run: i, pieces: run})
	}
	return r
}

// Next returns the next rows in time order with their times, or io.EOF. The rows are garbage-collected and need no
// Release.
func (r *SortedReader) Next() (arrow.RecordBatch, []int64, error) {
	var (
		from  []arrow.RecordBatch
		refs  []rows.RowRef
		times []int64
	)
	for _, c := range r.cursors {
		c.batch = 0
	}
	for len(r.cursors) > 0 && len(refs) < batchRows {
		c := r.cursors[0]
		if c.rec == nil {
			if err := r.load(c); err != nil {
				return nil, nil, err
			}
		}
		if len(r.s.runs) == 1 {
			rec, times := c.rec, c.times
			r.advance(c, len(times))
			return rec, times, nil
		}
		if c.batch == 0 {
			from = append(from, c.rec)
			c.batch = len(from)
		}
		refs, times = append(refs, rows.RowRef{Batch: int32(c.batch - 1), Row: int32(c.row)}), append(times, c.time())
		r.advance(c, 1)
	}
	if len(refs) == 0 {
		return nil, nil, io.EOF
	}
	rec, err := rows.GatherFromBatches(from, refs, nil)
	return rec, times, err
}

// advance moves the cursor at the top of the heap forward by n rows within its piece.
func (r *SortedReader) advance(c *sortedRunCursor, n int) {
	if c.row += n; c.row == len(c.times) {
		*c = (sortedRunCursor{run: c.run, pieces: c.pieces[1:]})
		if len(c.pieces) == 0 {
			r.cursors[0] = r.cursors[len(r.cursors)-1]
			r.cursors.Pop()
		}
	}
	if len(r.cursors) > 1 {
		heap.Fix(&r.cursors, 0)
	}
}

func (r *SortedReader) load(c *sortedRunCursor) error {
	p := &c.pieces[0]
	times, encoded, err := r.s.loadTimes(p, true)
	if err != nil {
		return err
	}
	if r.decoders[p.schema] == nil {
		r.decoders[p.schema] = rows.NewDecoder(p.schema, nil)
	}
	rec, err := r.decoders[p.schema].Decode(encoded)
	if err != nil {
		return tempFileError(err)
	}
	defer rec.Release()
	c.times = times
	c.rec, err = r.fit.Fit(rec)
	return err
}
