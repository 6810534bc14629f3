package file

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file parses a block of delimited text column by column. It first finds all separators of a tile, which is a few lines, and
// then runs one short loop per column. These loops (csv_plain_fields.go) know only plain texts and short whole numbers. Every other field goes to
// csvScanner.parseField, and a block with any irregular line goes to the parser of rows, so neither logic exists twice.

const (
	// tileRows is the number of lines of a tile. Their validity bits fill a word, and their text stays in the processor's nearest caches.
	tileRows = 64
	// textSlack is the number of bytes that may be read after the end of a block's text.
	textSlack = 64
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
	if isDigit(line[0]) {
		return true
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
		case !p.plain[col] || seps[i*stride] < 0: // no byte precedes the block's first field
		case c.id == arrow.STRING && p.s.quotes && p.text[seps[i*stride]+1] == '"':
			done, valid = copyQuotedTexts(&c.text, c.ends[row+1+i:row+1+n], newFieldCursor(p.text, seps[i*stride:], stride, n-i))
		case c.id == arrow.STRING:
			done, valid = copyPlainTexts(&c.text, c.ends[row+1+i:row+1+n], newFieldCursor(p.text, seps[i*stride:], stride, n-i), &p.special)
		case c.id == arrow.INT64:
			done, valid = parseShortIntegers(c.words[row+i:row+n], newFieldCursor(p.text, seps[i*stride:], stride, n-i))
			sum.addShortIntegers(c.words[row+i:][:done])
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

// findSeparatorsInGo appends the position of each comma and line feed in text[from:to] to dst.
func findSeparatorsInGo(dst []int32, text []byte, from, to int, comma byte) []int32 {
	for i, c := range text[from:to] {
		if c == comma || c == '\n' {
			dst = append(dst, int32(from+i))
		}
	}
	return dst
}
