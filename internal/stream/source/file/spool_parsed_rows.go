package file

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// # Files are parsed once, on all cores
//
// Rejected:
//   - Storing texts as dictionaries, or integers in fewer bytes. Converting them costs most of what the smaller batches save, and every
//     reader would need a second format. On the rows of clicks, a prototype that converted, wrote, read and hashed batches of 4,096 rows
//     took about 520 ns of CPU time per row without either. It took 490 ns with dictionaries and 420 ns with narrow integers (medians of
//     three to five runs on a busy EPYC).
//   - Keeping the rows in memory. Memory would grow with the file.
//   - Appending during the check, and deleting the topic after an error. An existing topic cannot give rows back.
//
// Limits. A file is parsed twice if it has a malformed row, widens a column, or needs more than an eighth of the free space in the
// temporary directory. Pipes, workbooks and JSON lists are parsed on one core, and Parquet on one core beside the command's own.

// A ParsedRowSpool keeps the parsed rows of text and Parquet files in a temporary file, for commands that check a file before they use it.
// OpenRows returns the kept rows instead of parsing a file again, if the file is unchanged and is read with the same
// settings. The rows are the same either way. A Spool also keeps the layouts of text files, so that each is detected once.
//
// A Spool takes at most an eighth of the free space in the directory for temporary files. It keeps no file that exceeds
// this, has a malformed row or widens a column. The zero value is ready to use, and safe for concurrent use.
type ParsedRowSpool struct {
	// Near, if set, is a path on the file system to which the rows will be appended. The Spool then writes large files there, as
	// segments that have no names yet; see Chunk.Origin. They take at most an eighth of the free space too.
	Near string

	mu    sync.Mutex
	file  *os.File // nil before the first write
	size  int64
	limit int64 // maximum size in bytes; 0 until the first file is opened, and -1 if nothing more is kept
	kept  map[string]*spooledFile
	// segments holds the files on the file system of Near, and segmentRoom the number of further ones that may be created.
	segments    []*segment.File
	segmentRoom int64
	// newest is the file that was kept last. The next one shares its schemas if it can, since a folder may have many thousand files.
	newest *spooledFile

	layouts       map[string]*spooledLayout
	layoutColumns int // number of columns in layouts
}

// spooledFile describes the rows of one file in a Spool.
type spooledFile struct {
	info     fs.FileInfo
	settings spoolCacheKey
	chunks   []spooledChunk
	rows     int64
	source   *arrow.Schema // the schema that the reader of a Parquet file has found; nil for text
}

// spooledChunk locates a chunk in a Spool's file, where its running hashes precede its encoded rows unless a segment has those.
type spooledChunk struct {
	at, sumBytes, bytes, rows int64
	segment                   *segment.File // may be nil
	batch                     int           // index in the segment
	lastSum                   uint64
	isAppendable              bool // set only for a chunk in a segment
}

// spoolCacheKey holds everything apart from a file's bytes that determines its rows.
type spoolCacheKey struct {
	schema   *arrow.Schema
	readings []parseSettings
	others   []any
}

func (t *textFileRows) spoolCacheKey() spoolCacheKey {
	d, o := t.decision, &t.opts
	var skipped []string
	for _, c := range o.Columns {
		if c.Type == nil {
			skipped = append(skipped, c.Name)
		}
	}
	schema, _ := rows.Check(d.schema) // textFileRows.begin reports the error
	return spoolCacheKey{schema, d.readings, []any{
		d.Format, d.Sheet, d.charset.name, d.charset.cr, d.Dialect, d.names, d.members, d.list, o.FillShort, o.Missing, o.MaxLine, skipped, d.leftOut, d.year, d.general.dateOrder,
		d.wrapping,
	}}
}

func (b *typedFileRows) spoolCacheKey() spoolCacheKey {
	var columns []int
	var readings []parseSettings
	for _, c := range b.cols {
		columns, readings = append(columns, c.at), append(readings, c.how)
	}
	return spoolCacheKey{schema: b.schema, readings: readings, others: []any{b.format, columns, b.plain.Fingerprint()}}
}

// givesSameRows reports whether a file that has no malformed row under s has the same rows under other.
func (s spoolCacheKey) givesSameRows(other spoolCacheKey) bool {
	same := func(a, b parseSettings) bool {
		b.lossless = b.lossless || a.lossless // this setting only rejects values
		return a == b
	}
	return s.schema.Equal(other.schema) && slices.EqualFunc(s.readings, other.readings, same) && reflect.DeepEqual(s.others, other.others)
}

// Close deletes the temporary file. Rows that were opened with the Spool must be closed first.
func (s *ParsedRowSpool) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		s.file.Close()
	}
	for _, f := range s.segments {
		f.Close()
	}
	s.file, s.kept, s.segments, s.limit, s.segmentRoom = nil, nil, nil, -1, 0
}

// readerSpoolState is the use of a Spool by one reader of a file. The zero value uses none.
type readerSpoolState struct {
	replay   *spoolReader // source of all rows; nil if the file has to be parsed
	queue    chunkResizer // holds the rows of replay
	recorder *spoolWriter // writes the parsed rows; nil if they are not kept
	mem      memory.Allocator
}

// newReaderState returns the use of s by a reader of the named file. s may be nil, and info is nil unless the file is regular.
func (s *ParsedRowSpool) newReaderState(name string, info fs.FileInfo, now spoolCacheKey, mem memory.Allocator) readerSpoolState {
	if s == nil || info == nil {
		return readerSpoolState{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.kept[name]; r != nil && isFileUnchanged(r.info, info) && r.settings.givesSameRows(now) {
		from := &spoolReader{spooledFile: r, name: name, file: s.file, mem: cmp.Or(mem, memory.DefaultAllocator), decoder: rows.NewDecoder(now.schema, mem)}
		return readerSpoolState{replay: from, queue: chunkResizer{from: from}, mem: mem}
	}
	if s.limit == 0 {
		free, _, _ := diskspace.Disk(os.TempDir())
		s.limit = free / 8
		s.measureSegmentRoom()
	}
	if s.size+info.Size() > s.limit+s.segmentRoom*segment.TargetBytes {
		return readerSpoolState{}
	}
	return readerSpoolState{recorder: &spoolWriter{spool: s, name: name, spooledFile: spooledFile{info: info, settings: now}}}
}

// reopenParquet returns the kept rows of a Parquet file without decoding its footer again, which is most of the cost of a small file. It
// returns nil if s does not have the rows for these options.
func (s *ParsedRowSpool) reopenParquet(name string, info fs.FileInfo, opts Options) Rows {
	if s == nil || info == nil {
		return nil
	}
	s.mu.Lock()
	kept := s.kept[name]
	s.mu.Unlock()
	if kept == nil || kept.source == nil {
		return nil
	}
	rs, _ := RowsFromBatches(name, schemaOnly{kept.source}, opts) // the file's own reader reports an error
	if b, ok := rs.(*typedFileRows); ok {
		if b.spooling = s.newReaderState(name, info, b.spoolCacheKey(), opts.Mem); b.spooling.replay != nil {
			return b
		}
	}
	return nil
}

// schemaOnly is a BatchReader without batches.
type schemaOnly struct{ schema *arrow.Schema }

func (s schemaOnly) Schema() *arrow.Schema          { return s.schema }
func (schemaOnly) Read() (arrow.RecordBatch, error) { return nil, io.EOF }
func (schemaOnly) Close() error                     { return nil }

// next implements Rows.Next. Unless the Spool has the rows, it gets them from parse, which counts the file's good and
// bad rows in index.
func (s *readerSpoolState) next(limit int, parse func(limit int) (Chunk, error), index *int64) (Chunk, error) {
	limit = max(1, limit)
	if s.replay != nil {
		if s.queue.rest.Rows == nil {
			return s.queue.next(s.replay.rowsOfWholeChunks(int64(limit)), s.mem)
		}
		return s.queue.next(int64(limit), s.mem)
	}
	c, err := parse(limit)
	if s.recorder != nil && err == io.EOF {
		s.recorder.finish(*index)
	}
	if s.recorder != nil && (err != nil || !s.recorder.add(c)) {
		s.recorder = nil
	}
	return c, err
}

func isFileUnchanged(before, now fs.FileInfo) bool {
	return os.SameFile(before, now) && before.Size() == now.Size() && before.ModTime().Equal(now.ModTime())
}

// write appends data to the temporary file, and returns its offset. After a failure the Spool keeps nothing more.
func (s *ParsedRowSpool) write(data []byte) (at int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size+int64(len(data)) > s.limit || s.create() != nil {
		s.limit = -1
		return 0, false
	}
	at = s.size
	if _, err := s.file.WriteAt(data, at); err != nil {
		s.limit = -1
		return 0, false
	}
	s.size += int64(len(data))
	return at, true
}

// create creates the temporary file unless it exists. The file has no name, so that it ends with the process.
func (s *ParsedRowSpool) create() error {
	if s.file != nil {
		return nil
	}
	f, err := os.CreateTemp("", "tidemill-rows")
	if err != nil {
		return err
	}
	if err := os.Remove(f.Name()); err != nil {
		return errors.Join(err, f.Close())
	}
	s.file, s.kept = f, map[string]*spooledFile{}
	return nil
}

// maxSpooledSegments limits the open files of a Spool.
const maxSpooledSegments = 2048

// measureSegmentRoom sets segmentRoom. It replaces Near by the closest folder that exists.
func (s *ParsedRowSpool) measureSegmentRoom() {
	for s.Near != "" {
		if free, _, ok := diskspace.Disk(s.Near); ok || s.Near == filepath.Dir(s.Near) {
			s.segmentRoom = min(free/8/segment.TargetBytes, maxSpooledSegments)
			return
		}
		s.Near = filepath.Dir(s.Near)
	}
}

// newSegment returns a segment without batches, or nil if there is no room for one.
func (s *ParsedRowSpool) newSegment() *segment.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.segmentRoom <= 0 {
		return nil
	}
	f, err := segment.CreateUnnamed(s.Near)
	if err != nil {
		s.segmentRoom = 0
		return nil
	}
	s.segments, s.segmentRoom = append(s.segments, f), s.segmentRoom-1
	return f
}

// spoolWriter writes the chunks of one file to a Spool.
type spoolWriter struct {
	spooledFile
	spool *ParsedRowSpool
	name  string
	buf   []byte
	open  *segment.File // the segment that has the last chunk; may be nil
}

// add writes the next chunk. It returns false if the file's rows cannot be kept.
func (r *spoolWriter) add(c Chunk) bool {
	if c.First != r.rows || !c.Rows.Schema().Equal(r.settings.schema) {
		return false
	}
	size := rows.Size(c.Rows)
	switch {
	case size > segment.MaxBatchBytes || r.info.Size() < segment.MinBytes:
		r.open = nil
	case r.open == nil || r.open.IsFull():
		r.open = r.spool.newSegment()
	}
	kept := spooledChunk{sumBytes: 8 * int64(len(c.Sums)), rows: c.Rows.NumRows(), segment: r.open}
	r.buf = append(r.buf[:0], arrow.GetBytes(c.Sums)...)
	var err error
	if r.open != nil {
		kept.batch, kept.isAppendable = len(r.open.Contents), isAppendable(c)
		if len(c.Sums) > 0 {
			kept.lastSum = c.Sums[len(c.Sums)-1]
		}
		err = r.open.Add(c.Rows, "")
	} else {
		r.buf, err = rows.AppendIPCMessage(slices.Grow(r.buf, size), c.Rows, nil)
	}
	if err != nil {
		return false
	}
	at, ok := r.spool.write(r.buf)
	kept.at, kept.bytes = at, int64(len(r.buf))
	r.chunks, r.rows = append(r.chunks, kept), r.rows+kept.rows
	return ok
}

// finish makes the rows available, given the number of all rows in the file, good and bad.
func (r *spoolWriter) finish(all int64) {
	s := r.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	if all == r.rows && s.kept != nil {
		f := new(r.spooledFile) // a pointer into r would keep its buffer too
		if s.newest != nil && reflect.DeepEqual(f.source, s.newest.source) && reflect.DeepEqual(f.settings, s.newest.settings) {
			f.source, f.settings = s.newest.source, s.newest.settings
		}
		s.kept[r.name], s.newest = f, f
	}
}

// spoolReader is a chunkSource of the rows that a Spool keeps.
type spoolReader struct {
	*spooledFile
	file    *os.File
	mem     memory.Allocator
	name    string
	decoder *rows.Decoder
	done    int   // number of chunks returned
	index   int64 // number of rows returned
}

func (r *spoolReader) next() (Chunk, error) {
	if r.done == len(r.chunks) {
		return Chunk{}, io.EOF
	}
	at := r.chunks[r.done]
	c := Chunk{First: r.index, Sums: make([]uint64, at.sumBytes/8)}
	_, err := r.file.ReadAt(arrow.GetBytes(c.Sums), at.at)
	switch {
	case err != nil:
	case at.segment == nil:
		c.Rows, err = r.decode(r.file, at.at+at.sumBytes, at.bytes-at.sumBytes)
	default:
		in := at.segment.Contents
		if c.Rows, err = r.decode(at.segment, in.Position(at.batch), in[at.batch].Bytes); err == nil {
			c.Origin = &segment.Origin{File: at.segment, Index: at.batch, Columns: slices.Clone(c.Rows.Columns())}
		}
	}
	if err != nil { // the cause is not wrapped, because io.EOF would look like the end of the rows
		return Chunk{}, fmt.Errorf("read the parsed rows of %s back from %s: %v; set TMPDIR to another directory", r.name, os.TempDir(), err)
	}
	r.done++
	r.index += c.Rows.NumRows()
	return c, nil
}

func (r *spoolReader) decode(from io.ReaderAt, at, bytes int64) (arrow.RecordBatch, error) {
	buf := memory.NewBufferWithAllocator(rows.Uncleared(r.mem).Allocate(int(bytes)), r.mem)
	defer buf.Release()
	if _, err := from.ReadAt(buf.Bytes(), at); err != nil {
		return nil, err
	}
	return r.decoder.DecodeShared(buf.Bytes(), buf)
}

// rowsOfWholeChunks returns the number of rows in as many of the next chunks as fit within limit, or limit if none does. A chunk that
// is not divided keeps its Origin.
func (r *spoolReader) rowsOfWholeChunks(limit int64) (n int64) {
	for _, c := range r.chunks[r.done:] {
		if n+c.rows > limit {
			break
		}
		n += c.rows
	}
	return cmp.Or(n, limit)
}

func (r *spoolReader) close() { r.decoder.Release() }

// SpoolReadFraction returns the share of a text file's rows that rs has returned, if they come from a Spool. The file itself is then
// read at most at its beginning.
func SpoolReadFraction(rs Rows) (share float64, ok bool) {
	t, ok := rs.(*textFileRows)
	if !ok || t.spooling.replay == nil {
		return 0, false
	}
	r := t.spooling.replay
	return float64(r.index) / float64(max(1, r.rows)), true
}
