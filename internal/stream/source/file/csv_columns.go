package file

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file parses a block of delimited text column by column. It first finds all separators of a tile, which is a few lines, and
// then runs one short loop per column. These loops know only plain texts and short whole numbers. Every other field goes to
// csvScanner.parseField, and a block with any irregular line goes to the parser of rows, so neither logic exists twice.

const (
	// tileRows is the number of lines of a tile. Their validity bits fill a word, and their text stays in the processor's nearest caches.
	tileRows = 64
	// textSlack is the number of bytes that may be read after the end of a block's text.
	textSlack = 64
	// shortText is the number of bytes that are copied for each text, whatever its length.
	shortText = 16
)

// columnParser parses the blocks of one file. It is not safe for concurrent use.
type columnParser struct {
	t       *textFileRows // the block's parser of rows, whose builder and sums get the results
	s       *csvScanner
	plain   []bool     // by column: whether its parser reads plain texts or whole numbers as they are
	special [256]uint8 // 1 for each byte at a text's ends that parseField must see
	cell    cell

	text []byte  // the current block
	seps []int32 // positions of the separator before the tile, and of those in it
}

// newColumnParser returns a parser for the blocks of t, or nil if the file's layout needs the parser of rows.
func newColumnParser(t *textFileRows) *columnParser {
	s, isCSV := t.sc.(*csvScanner)
	if !isCSV || s.comma == ' ' || s.spaces || s.backslash || len(s.names) < 2 || slices.Contains(s.fieldIndex, -1) {
		return nil
	}
	p := &columnParser{t: t, s: s}
	for _, f := range t.schema.Fields() {
		how := t.how[f.Name]
		p.plain = append(p.plain, how.unit == "" && !how.exact && len(s.missing) == 0)
	}
	for b := range ' ' + 1 {
		p.special[b] = 1
	}
	p.special['='], p.special['"'] = 1, 1
	p.special['\n'], p.special[s.comma] = 0, 0 // these bytes are read in place of an empty field
	return p
}

// parse returns the rows of text, or nil if the parser of rows has to read them. ends has the end of each line. text must have textSlack
// bytes of spare capacity.
func (p *columnParser) parse(text []byte, ends []int32) arrow.RecordBatch {
	if len(ends) == 0 || int(ends[len(ends)-1]) != len(text) {
		return nil
	}
	p.text = text
	p.t.build.reserve(len(ends))
	from := int32(0)
	for tile := range slices.Chunk(ends, tileRows) {
		if !p.splitTile(from, tile) || !p.parseTile(len(tile)) {
			p.t.build.release()
			p.t.resetBuilders()
			return nil
		}
		from = tile[len(tile)-1]
	}
	return p.t.build.takeBatch()
}

// splitTile sets p.seps for the lines that begin at from and have the given ends. It reports whether all lines are regular records.
func (p *columnParser) splitTile(from int32, ends []int32) bool {
	fields, to := len(p.s.names), ends[len(ends)-1]
	p.seps = findSeparators(append(p.seps[:0], from-1), p.text, int(from), int(to), p.s.comma)
	if len(p.seps) > len(ends)*fields+1 && p.s.quotes {
		p.removeQuotedSeparators()
	}
	if len(p.seps) != len(ends)*fields+1 || p.t.decision.charset.check(p.text[from:to]) != nil {
		return false
	}
	for i, end := range ends {
		if p.seps[(i+1)*fields] != end-1 || !p.isOrdinaryLine(p.text[from:end]) {
			return false
		}
		from = end
	}
	return true
}

// removeQuotedSeparators removes each separator that follows an odd number of quotes in a field that begins with a quote.
func (p *columnParser) removeQuotedSeparators() {
	kept, quotes := p.seps[:1], 0
	for i, sep := range p.seps[1:] {
		if from := p.seps[i] + 1; quotes%2 == 1 || p.text[from] == '"' {
			quotes += bytes.Count(p.text[from:sep], []byte{'"'})
		}
		if quotes%2 == 0 {
			kept = append(kept, sep) // this overwrites only an earlier entry, or sep itself
		}
	}
	p.seps = kept
}

// isOrdinaryLine reports whether the parser of rows would certainly take a line for a row, and leave its bytes as they are.
func (p *columnParser) isOrdinaryLine(line []byte) bool {
	s, record := p.s, trimLineEnding(line)
	if len(line) > s.l.max || bytes.HasPrefix(line, []byte("\xEF\xBB\xBF")) || bytes.Equal(record, s.head) || (s.comma == '|' && isTableDecoration(record)) {
		return false
	}
	for record = trimSpaces(record); len(record) > 0; record = trimSpaces(record[1:]) {
		if record[0] != s.comma && record[0] != '"' {
			return !beginsWithTotalWord(record)
		}
	}
	return false // all fields may be empty
}

// parseTile adds the n rows that p.seps describes.
func (p *columnParser) parseTile(n int) bool {
	b, fields := p.t.build, len(p.s.names)
	for col := range b.cols {
		if !p.parseColumn(col, p.seps[p.s.fieldIndex[col]:], n) {
			return false
		}
	}
	for at, name := range p.s.names {
		for i := 0; name == "" && i < n; i++ { // an ignored field can still have malformed quotes
			if _, _, ok := p.unquotedField(p.seps[i*fields+at:]); !ok {
				return false
			}
		}
	}
	b.n += n
	return true
}

// parseColumn adds n values to a column and to its sum. seps begins with the separator before the first value.
func (p *columnParser) parseColumn(col int, seps []int32, n int) bool {
	c, sum, row, stride := &p.t.build.cols[col], &p.t.totals.part[col], p.t.build.n, len(p.s.names)
	for i := 0; i < n; i++ {
		done, valid := 0, uint64(0)
		switch {
		case p.plain[col] && c.id == arrow.STRING:
			done, valid = copyPlainTexts(c, c.ends[row+1+i:row+1+n], p.text, seps[i*stride:], stride, &p.special)
		case p.plain[col] && c.id == arrow.INT64:
			done, valid = parseShortIntegers(c.words[row+i:row+n], p.text, seps[i*stride:], stride, sum)
		}
		if done > 0 {
			c.valid[row/tileRows] |= valid << i
			c.nulls += done - bits.OnesCount64(valid)
			i += done
		}
		if i == n {
			break
		}
		field, quoted, ok := p.unquotedField(seps[i*stride:])
		if !ok {
			return false
		}
		if _, problem := p.s.parseField(col, field, quoted, &p.cell); problem != "" {
			return false
		}
		c.set(row+i, &p.cell)
		sum.addCell(p.t.cols[col].typ, &p.cell)
	}
	return true
}

// unquotedField returns the field between the first two separators, without its quotes. ok is false if they are malformed.
func (p *columnParser) unquotedField(seps []int32) (field []byte, quoted, ok bool) {
	field = p.text[seps[0]+1 : seps[1]]
	if p.text[seps[1]] == '\n' {
		field = trimLineEnding(field)
	}
	if !p.s.quotes || len(field) == 0 || field[0] != '"' {
		return field, false, true
	}
	if inner := field[1:]; bytes.IndexByte(inner, '"') == len(inner)-1 && len(inner) > 0 {
		return inner[:len(inner)-1], true, true
	}
	if problem, more := p.s.splitRecord(field); problem != nil || more || len(p.s.fields) != 1 {
		return nil, true, false
	}
	return p.s.fields[0], true, true
}

// copyPlainTexts appends up to len(ends) fields to c, and stops at one with a special byte at an end. It returns their number, and a bit
// for each that is not empty. No branch depends on whether a field is empty.
func copyPlainTexts(c *columnBuilder, ends []int32, text []byte, seps []int32, stride int, special *[256]uint8) (done int, valid uint64) {
	c.reserveText(shortText * len(ends))
	in, out, at := unsafe.Pointer(unsafe.SliceData(text)), unsafe.Pointer(unsafe.SliceData(c.text)), len(c.text)
	pair := unsafe.Pointer(unsafe.SliceData(seps[:(len(ends)-1)*stride+2]))
	for done < len(ends) {
		size := 0
		for ; done < len(ends); done++ { // a loop without calls keeps its variables in registers
			around := (*[2]int32)(unsafe.Add(pair, 4*stride*done))
			from := unsafe.Add(in, around[0]+1)
			size = int(around[1] - around[0] - 1)
			filled := uint64(-size) >> 63
			if special[*(*byte)(from)]|special[*(*byte)(unsafe.Add(from, size-int(filled)))] != 0 {
				c.text = c.text[:at]
				return done, valid
			}
			valid |= filled << (done & 63)
			if size > shortText {
				break
			}
			*(*[shortText]byte)(unsafe.Add(out, at)) = *(*[shortText]byte)(from)
			at += size
			ends[done] = int32(at)
		}
		c.text = c.text[:at]
		if done < len(ends) {
			c.reserveText(size + shortText*len(ends))
			c.text = append(c.text, text[seps[done*stride]+1:][:size]...)
			out, at = unsafe.Pointer(unsafe.SliceData(c.text)), len(c.text)
			ends[done] = int32(at)
			done++
		}
	}
	return done, valid
}

// parseShortIntegers is like copyPlainTexts, for fields of at most eight digits without a leading zero. It adds them to sum.
func parseShortIntegers(dst []int64, text []byte, seps []int32, stride int, sum *columnSum) (done int, valid uint64) {
	const ones = 0x0101010101010101
	text = text[:cap(text)]
	for k := 0; done < len(dst); done, k = done+1, k+stride {
		from := int(seps[k]) + 1
		size := int(seps[k+1]) - from
		digits := binary.LittleEndian.Uint64(text[from:from+8]) ^ '0'*ones
		leadingZero := (digits&0xff - 1) & uint64(1-size) >> 63
		filled := uint64(-size) >> 63
		digits = digits << (uint(-8*size) & 63) & -filled
		if (digits+0x76*ones|digits)&(0x80*ones)|leadingZero|uint64(8-size)>>63 != 0 {
			break
		}
		pairs := (digits * (10<<8 + 1) >> 8) & 0x00ff00ff00ff00ff
		fours := (pairs * (100<<16 + 1) >> 16) & 0x0000ffff0000ffff
		dst[done] = int64(fours * (10000<<32 + 1) >> 32)
		valid |= filled << (done & 63)
	}
	var total, addends int64
	for _, v := range dst[:done] {
		total, addends = total+v, addends-(-v>>63)
	}
	sum.add(columnSum{float64(total), int(addends)})
	return done, valid
}

// findSeparatorsInGo appends the position of each comma and line feed in text[from:to] to dst.
func findSeparatorsInGo(dst []int32, text []byte, from, to int, comma byte) []int32 {
	for i, c := range text[from:to] {
		if c == comma || c == '\n' {
			dst = append(dst, int32(from+i))
		}
	}
	return dst
}
