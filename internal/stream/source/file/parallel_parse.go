package file

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math"
	"runtime"
	"slices"
)

// This file parses a text file on several cores. The file is cut into blocks of whole lines, and each block gets a
// parser of its own. A block's result is used only if all its records are valid and complete. The first other block,
// and the rest of the file, go back to the sequential parser. That parser therefore reports every error, and widens
// every column.

const (
	blockLines = 4096
	blockBytes = 2 << 20 // size at which a block ends with its record; at twice this size it ends anywhere
	// maxParsers limits the blocks in progress. The goroutine that cuts the blocks could not supply more parsers.
	maxParsers = 16
)

// parallelParser cuts the text of a file into blocks, and returns their rows in order.
type parallelParser struct {
	t       *textFileRows
	parsers int          // number of blocks that are parsed at once
	lines   int          // number of lines per block
	running []*lineBlock // blocks that were cut and not yet returned, oldest first
	free    []*lineBlock
	end     error // error that ended the cutting, such as io.EOF; nil while more text may follow
}

// A lineBlock is a run of lines and its parser. Its goroutine owns it until done is closed.
type lineBlock struct {
	text    []byte
	ends    []int32 // end of each whole line in text
	after   int     // number of the line before the block
	broken  bool    // whether the text ends within a line that is too long, or at a read error
	parser  *textFileRows
	columns *columnParser // gets the block before the parser of rows; nil unless the file is delimited text
	records [][]byte      // the raw record of each row, to be hashed in the order of the file
	copies  []byte        // holds the records that the parser of rows has read
	done    chan struct{}
	chunk   Chunk // the block's rows; Rows is nil if it has none
	usable  bool  // whether all records are valid, and the rows do not depend on the text that follows
}

func newParallelParser(t *textFileRows) *parallelParser {
	return &parallelParser{t: t, parsers: min(runtime.GOMAXPROCS(0), maxParsers), lines: blockLines}
}

// next returns the rows of the next block. It returns io.EOF when the sequential parser has to take over, which is at
// the end of the file at the latest.
func (s *parallelParser) next() (Chunk, error) {
	for {
		for s.end == nil && len(s.running) <= s.parsers {
			s.startNextBlock()
		}
		if len(s.running) == 0 {
			return Chunk{}, io.EOF
		}
		b := s.running[0]
		<-b.done
		if !b.usable {
			s.fallBackToSequential()
			return Chunk{}, io.EOF
		}
		s.running, s.free = s.running[1:], append(s.free, b)
		if b.chunk.Rows != nil {
			return s.setRowIndexAndHashes(b), nil
		}
	}
}

// setRowIndexAndHashes completes a block's chunk with the index of its first row and with the running hashes. It also adds the
// block to the sums of the columns.
func (s *parallelParser) setRowIndexAndHashes(b *lineBlock) Chunk {
	t, c := s.t, b.chunk
	c.First = t.index
	t.index += c.Rows.NumRows()
	for i, sum := range b.parser.totals.part {
		t.totals.part[i].add(sum)
	}
	if t.opts.Sums {
		c.Sums = make([]uint64, len(b.records))
		for i, record := range b.records {
			t.hashRecord(record)
			c.Sums[i] = t.sum
		}
	}
	return c
}

// startNextBlock cuts the next block, and begins to parse it.
func (s *parallelParser) startNextBlock() {
	var b *lineBlock
	if n := len(s.free); n > 0 {
		b, s.free = s.free[n-1], s.free[:n-1]
	} else {
		b = s.t.newLineBlock()
	}
	s.readBlock(b)
	b.done = make(chan struct{})
	s.running = append(s.running, b)
	go b.parse()
}

// readBlock reads the next lines into b. In a file with quoted fields it ends the block after an even number of quotes if it
// can, because a line is then most likely the last one of its record.
func (s *parallelParser) readBlock(b *lineBlock) {
	l, dialect := s.t.lines, s.t.decision.Dialect
	b.text, b.ends, b.after, b.broken = b.text[:0], b.ends[:0], l.line, false
	// The column parser needs this room, and cannot make it itself, because fallBackToSequential may read b.text meanwhile.
	defer func() { b.text = slices.Grow(b.text, textSlack) }()
	quotes, counted := 0, 0
	for {
		line, err := l.r.ReadSlice('\n')
		b.text = append(b.text, line...)
		if errors.Is(err, bufio.ErrBufferFull) && len(b.text) <= 2*blockBytes {
			continue
		}
		if err != nil {
			s.end, b.broken = err, err != io.EOF
			return
		}
		l.line++
		b.ends = append(b.ends, int32(len(b.text)))
		if len(b.text) < blockBytes && l.line-b.after < s.lines {
			continue
		}
		if dialect != nil && dialect.Quotes {
			quotes += bytes.Count(b.text[counted:], []byte{'"'})
			counted = len(b.text)
		}
		if quotes%2 == 0 || len(b.text) >= 2*blockBytes {
			return
		}
	}
}

// parse parses the block's text, and closes b.done.
func (b *lineBlock) parse() {
	defer close(b.done)
	b.chunk, b.usable = Chunk{}, false
	if b.broken {
		return
	}
	p := b.parser
	b.records, b.copies = b.records[:0], b.copies[:0]
	if b.columns != nil && b.parseByColumn() {
		b.usable = true
		return
	}
	p.lines.r.Reset(bytes.NewReader(b.text))
	p.lines.line, p.mayHaveTotals = b.after, false
	clear(p.totals.part)
	var err error
	b.chunk, err = p.parseNextRows(math.MaxInt)
	// A record of empty fields counts as a row only if another row follows, perhaps in the next block.
	b.usable = (err == nil || err == io.EOF) && !p.ready && p.emptyRows == 0 && !p.mayHaveTotals
}

// parseByColumn parses a block in which each line is a valid row. It reports false for any other block.
func (b *lineBlock) parseByColumn() bool {
	clear(b.parser.totals.part)
	if b.chunk.Rows = b.columns.parse(b.text, b.ends); b.chunk.Rows == nil {
		return false
	}
	from := int32(0)
	for _, end := range b.ends {
		b.records, from = append(b.records, trimLineEnding(b.text[from:end])), end
	}
	return true
}

// keepRecord adds a copy of record to b.records.
func (b *lineBlock) keepRecord(record []byte) {
	b.copies = append(b.copies, record...)
	b.records = append(b.records, b.copies[len(b.copies)-len(record):])
}

// fallBackToSequential returns the text of all running blocks to the sequential parser.
func (s *parallelParser) fallBackToSequential() {
	l := s.t.lines
	var texts []io.Reader
	for _, b := range s.running {
		texts = append(texts, bytes.NewReader(b.text))
	}
	if s.end != nil && !errors.Is(s.end, bufio.ErrBufferFull) {
		texts = append(texts, stickyErrorReader{s.end})
	}
	l.unread(io.MultiReader(texts...), s.running[0].after+1)
}

// stickyErrorReader repeats the error that a read has returned.
type stickyErrorReader struct{ err error }

func (r stickyErrorReader) Read([]byte) (int, error) { return 0, r.err }

// close waits for the running blocks, and frees them.
func (s *parallelParser) close() {
	for _, b := range s.running {
		<-b.done
		if b.chunk.Rows != nil {
			b.chunk.Rows.Release()
		}
	}
	for _, b := range append(s.running, s.free...) {
		b.parser.build.release()
	}
	s.running, s.free = nil, nil
}

// newLineBlock returns an empty block of t's file. Its parser stops at a malformed record, and widens no column.
func (t *textFileRows) newLineBlock() *lineBlock {
	p := &textFileRows{name: t.name, opts: t.opts, decision: t.decision, schema: t.schema, cols: t.cols, how: t.how, cells: make([]cell, len(t.cols))}
	p.opts.Bad, p.opts.Widen, p.opts.Sums = nil, false, false
	b := &lineBlock{parser: p}
	if t.opts.Sums {
		p.beforeHash = b.keepRecord
	}
	p.lines = &lineReader{r: bufio.NewReaderSize(nil, 64<<10), max: t.lines.max}
	p.sc = t.decision.newRecordScanner(t.name, p.lines, &p.opts)
	if csv, ok := t.sc.(*csvScanner); ok {
		own := p.sc.(*csvScanner)
		own.head, own.top = csv.head, csv.top
		p.isBlockParser, p.totals.part = true, slices.Clone(t.totals.part)
	}
	_ = p.sc.bind(t.cols) // t's scanner has accepted the same columns
	p.resetBuilders()
	b.columns = newColumnParser(p)
	return b
}
