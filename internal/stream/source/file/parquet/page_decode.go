package parquet

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/schema"
)

// The library reads and decompresses pages. This file decodes their usual encodings, plain and dictionary, because the library
// takes several times as long for them: it makes a call for each definition level, and a slice for each text.

// pageSlack is the number of bytes that may be read after the end of a page.
const pageSlack = 16

// A valueRun holds the values of some consecutive rows, without their nulls.
type valueRun struct {
	rows int
	// words has the bits of each number. For a text, it has the position in the field text above the length, in 32 bits each.
	words []uint64
	text  []byte // has pageSlack bytes of spare capacity
}

// pageDecoder reads the pages of one top-level column, through all row groups.
type pageDecoder struct {
	f      *pq.Reader
	column *schema.Column
	leaf   int // index of the column among the leaves of the file's schema
	group  int // index of the next row group

	pages   pq.PageReader        // the pages of the current row group; nil if it has ended, or if library reads it
	done    int64                // number of the group's rows that were decoded
	library pq.ColumnChunkReader // reads the rest of a group that has another encoding; otherwise nil

	dictionary valueRun
	left       int // number of rows that the current page still has
	levels     runDecoder
	indexes    runDecoder
	plain      []byte // the page's remaining values; nil if it has indexes
}

// next decodes between 1 and len(words) rows into words, and marks those with a value in the cleared bitmap valid, from position at on.
// The result is valid until the next call.
func (d *pageDecoder) next(words, valid []uint64, at int) (run valueRun, err error) {
	for d.left == 0 {
		if d.library != nil && d.library.HasNext() {
			return d.readWithLibrary(words, valid, at)
		}
		if err := d.nextPage(); err != nil {
			return run, err
		}
	}
	run.rows = min(d.left, len(words))
	d.left -= run.rows
	d.done += int64(run.rows)
	if d.column.MaxDefinitionLevel() == 0 {
		bitutil.SetBitsTo(arrow.GetBytes(valid), int64(at), int64(run.rows), true)
	} else if err := d.levels.readBits(valid, at, run.rows); err != nil {
		return run, err
	}
	run.words = words[:bitutil.CountSetBits(arrow.GetBytes(valid), at, run.rows)]
	if d.plain == nil {
		run.text = d.dictionary.text
		return run, d.indexes.lookUp(run.words, d.dictionary.words)
	}
	run.text = d.plain
	d.plain, err = d.decodePlain(run.words, d.plain)
	return run, err
}

// nextPage begins the next page or row group. Either may have no rows.
func (d *pageDecoder) nextPage() (err error) {
	switch {
	case d.library != nil:
		err, d.library = d.library.Err(), nil
	case d.pages == nil && d.group == d.f.NumRowGroups():
		err = io.ErrUnexpectedEOF
	case d.pages == nil:
		d.pages, err = d.f.RowGroup(d.group).GetColumnPageReader(d.leaf)
		d.group, d.done, d.dictionary.words = d.group+1, 0, d.dictionary.words[:0]
	case !d.pages.Next():
		err, d.pages = d.pages.Err(), nil
	default:
		err = d.beginPage(d.pages.Page())
	}
	return err
}

// beginPage reads a page of the dictionary, or prepares for the rows of any other page.
func (d *pageDecoder) beginPage(page pq.Page) (err error) {
	encoding, n, data := parquet.Encoding(page.Encoding()), int(page.NumValues()), slices.Grow(page.Data(), pageSlack)
	isIndexed := encoding == parquet.Encodings.RLEDict || encoding == parquet.Encodings.PlainDict
	if (!isIndexed && encoding != parquet.Encodings.Plain) || d.column.PhysicalType() == parquet.Types.Int96 {
		return d.switchToLibrary()
	}
	var levelsFrom, levelsTo int
	switch page := page.(type) {
	case *pq.DictionaryPage:
		if n > len(data) {
			return errPageEndsEarly
		}
		d.dictionary.words = slices.Grow(d.dictionary.words[:0], n)[:n]
		d.dictionary.text = append(slices.Grow(d.dictionary.text[:0], len(data)+pageSlack), data...)
		_, err = d.decodePlain(d.dictionary.words, data)
		return err
	case *pq.DataPageV2:
		levelsFrom = int(page.RepetitionLevelByteLen())
		levelsTo = levelsFrom + int(page.DefinitionLevelByteLen())
	case *pq.DataPageV1:
		if d.column.MaxDefinitionLevel() == 0 {
			break
		}
		if page.DefinitionLevelEncoding() != parquet.Encodings.RLE {
			return d.switchToLibrary()
		}
		levelsFrom, levelsTo = 4, 4+int(binary.LittleEndian.Uint32(data[:4]))
	}
	if n < 0 || levelsFrom < 0 || levelsFrom > levelsTo || levelsTo > len(data) {
		return errPageEndsEarly
	}
	d.left, d.levels, d.plain = n, runDecoder{rest: data[levelsFrom:levelsTo], width: 1}, data[levelsTo:]
	if isIndexed && len(d.plain) > 0 { // a page of nulls may lack even the width
		d.indexes, d.plain = runDecoder{rest: d.plain[1:], width: uint(d.plain[0])}, nil
	}
	if d.indexes.width > 32 {
		return errOutOfRange
	}
	return nil
}

// decodePlain fills words with the first values of data, and returns the rest of data.
func (d *pageDecoder) decodePlain(words []uint64, data []byte) (rest []byte, err error) {
	if d.column.PhysicalType() == parquet.Types.ByteArray {
		at := uint64(0)
		for i := range words {
			size := uint64(binary.LittleEndian.Uint32(data[at : at+4]))
			words[i] = (at+4)<<32 | size
			at += 4 + size
			if at > uint64(len(data)) {
				return nil, errPageEndsEarly
			}
		}
		return data[at:], nil
	}
	size := d.column.PhysicalType().ByteSize()
	switch {
	case size*len(words) > len(data):
		return nil, errPageEndsEarly
	case size == 8:
		copy(arrow.GetBytes(words), data)
	default:
		for i := range words {
			words[i] = uint64(binary.LittleEndian.Uint32(data[4*i:]))
		}
	}
	return data[size*len(words):], nil
}

// switchToLibrary leaves the rest of the row group to the library. The footer cannot decide this, since some writers omit encodings there.
func (d *pageDecoder) switchToLibrary() (err error) {
	d.pages = nil
	d.library, err = d.f.RowGroup(d.group - 1).Column(d.leaf)
	if err == nil && d.done > 0 {
		_, err = d.library.(interface{ Skip(int64) (int64, error) }).Skip(d.done)
	}
	return err
}

// readWithLibrary is next for the rows of d.library.
func (d *pageDecoder) readWithLibrary(words, valid []uint64, at int) (run valueRun, err error) {
	levels := make([]int16, len(words))
	switch c := d.library.(type) {
	case *pq.Int32ColumnChunkReader:
		run, err = readWords(c.ReadBatch, words, levels, func(v int32) uint64 { return uint64(v) })
	case *pq.Int64ColumnChunkReader:
		run, err = readWords(c.ReadBatch, words, levels, func(v int64) uint64 { return uint64(v) })
	case *pq.Int96ColumnChunkReader:
		run, err = readWords(c.ReadBatch, words, levels, func(v parquet.Int96) uint64 { return uint64(unixMicrosOfInt96(v)) })
	case *pq.Float32ColumnChunkReader:
		run, err = readWords(c.ReadBatch, words, levels, func(v float32) uint64 { return uint64(math.Float32bits(v)) })
	case *pq.Float64ColumnChunkReader:
		run, err = readWords(c.ReadBatch, words, levels, math.Float64bits)
	case *pq.ByteArrayColumnChunkReader:
		var text []byte
		run, err = readWords(c.ReadBatchInPage, words, levels, func(v parquet.ByteArray) uint64 {
			text = append(text, v...)
			return uint64(len(text)-len(v))<<32 | uint64(len(v))
		})
		run.text = slices.Grow(text, pageSlack)
		if len(text) > math.MaxInt32 {
			return run, errTooMuchText
		}
	}
	for i, level := range levels[:run.rows] {
		if level == d.column.MaxDefinitionLevel() {
			valid[(at+i)>>6] |= 1 << ((at + i) & 63)
		}
	}
	if err == nil && (run.rows == 0 || len(run.words) != bitutil.CountSetBits(arrow.GetBytes(valid), at, run.rows)) {
		err = errors.New("the values do not match the definition levels")
	}
	return run, err
}

// readWords calls the library's function read for at most len(words) rows, and converts their values.
func readWords[T any](read func(int64, []T, []int16, []int16) (int64, int, error), words []uint64, levels []int16, toWord func(T) uint64) (valueRun, error) {
	values := make([]T, len(words))
	rows, n, err := read(int64(len(words)), values, levels, nil)
	for i, v := range values[:n] {
		words[i] = toWord(v)
	}
	return valueRun{rows: int(rows), words: words[:n]}, err
}
