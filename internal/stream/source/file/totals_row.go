package file

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
)

// This file recognizes the row of totals below a CSV table. The columns are summed as their rows are read, so the length of the
// input does not matter, and it is read only once.

// totalWords lists the words, in several languages, that begin a row of totals.
var totalWords = bytes.Split([]byte("total|totals|grand total|subtotal|sum|sums|summe|gesamt|gesamtsumme|gesamtergebnis|insgesamt|totale|totaal|totalt|totaux|"+
	"suma|razem|summa|toplam|yhteensä|итого|всего|合计|总计|合計|総計|합계|총계"), []byte("|"))

// totalWordsByInitial holds totalWords by their first byte in lower case, because each row of a table is checked.
var totalWordsByInitial = func() (words [256][][]byte) {
	for _, word := range totalWords {
		words[word[0]|0x20] = append(words[word[0]|0x20], word)
	}
	return words
}()

// beginsWithTotalWord reports whether a field is a label such as "Total", "TOTAL:" or "Total (20 shops)".
func beginsWithTotalWord(field []byte) bool {
	return slices.ContainsFunc(totalWordsByInitial[field[0]|0x20], func(word []byte) bool {
		if len(field) < len(word) || !bytes.EqualFold(field[:len(word)], word) {
			return false
		}
		next, _ := utf8.DecodeRune(field[len(word):])
		return !unicode.IsLetter(next)
	})
}

// totalsLabel returns the index of the current record's first value if that begins with one of totalWords, and -1 otherwise.
func (s *csvScanner) totalsLabel() int {
	for i, field := range s.fields {
		if field = trimSpaces(field); len(field) == 0 {
			continue
		}
		if beginsWithTotalWord(field) {
			return i
		}
		break
	}
	return -1
}

// endsTable reports whether the current record is followed by the end of the input, a line without values or the header again.
// On a pipe, it waits for the next line.
func (s *csvScanner) endsTable() bool {
	s.raw = bytes.Clone(s.raw) // Peek may overwrite the reader's buffer
	for i, field := range s.fields {
		s.fields[i] = bytes.Clone(field)
	}
	for n := max(1, s.l.r.Buffered()); ; n = s.l.r.Buffered() + 1 {
		ahead, err := s.l.r.Peek(n)
		if line, _, isWhole := bytes.Cut(ahead, []byte("\n")); isWhole || err != nil {
			line = bytes.TrimPrefix(trimLineEnding(line), []byte("\xEF\xBB\xBF"))
			return (isWhole || err == io.EOF) && (len(bytes.Trim(line, ",;|\t \"+-=`")) == 0 || bytes.Equal(line, s.head))
		}
	}
}

// A columnSum is the sum of some values of a numeric column.
type columnSum struct {
	sum     float64
	addends int // number of values that are not 0
}

func (c *columnSum) add(other columnSum) {
	c.sum += other.sum
	c.addends += other.addends
}

// addCell adds a cell of a column of type t.
func (c *columnSum) addCell(t arrow.DataType, value *cell) {
	if v := numberInCell(t, value); v != 0 {
		c.add(columnSum{v, 1})
	}
}

// addShortIntegers adds numbers that are not negative, and too few and too small to overflow.
func (c *columnSum) addShortIntegers(values []int64) {
	var sum, addends int64
	for _, v := range values {
		sum, addends = sum+v, addends-(-v>>63)
	}
	c.add(columnSum{float64(sum), int(addends)})
}

// addendsIfEqual returns the number of addends if total is their sum, and 0 otherwise. Exports round the values that they show.
func (c columnSum) addendsIfEqual(total float64) int {
	const tolerance = 1e-3
	if total != 0 && math.Abs(total-c.sum) <= tolerance*math.Abs(total) {
		return c.addends
	}
	return 0
}

// tableSums holds the sums of a CSV table's columns, by their index. A part of the table ends with its totals or with its sheet.
type tableSums struct {
	part, earlierParts []columnSum
	sheet              string // name of the sheet that holds the current part; "" unless the file is a workbook
}

// endPart begins a new part of the table.
func (s *tableSums) endPart() {
	for i, c := range s.part {
		s.earlierParts[i].add(c)
	}
	clear(s.part)
}

// numberInCell returns the value of a cell in a column of type t. It is 0 unless the cell holds a number.
func numberInCell(t arrow.DataType, c *cell) float64 {
	if c.null {
		return 0
	}
	switch t.(type) {
	case *arrow.Int64Type, *arrow.Int32Type:
		return float64(c.i)
	case *arrow.Float64Type, *arrow.Float32Type:
		return c.f
	}
	return 0
}

// addToSums adds the parsed row to the sums of its columns.
func (t *textFileRows) addToSums() {
	for i := range t.totals.part {
		t.totals.part[i].addCell(t.cols[i].typ, &t.cells[i])
	}
}

// skipTotals reports whether the current record is a row of totals, and warns of it. Such a row has a label such as "Total", holds
// the sum of at least one column, and ends the table.
func (t *textFileRows) skipTotals() bool {
	s, isCSV := t.sc.(*csvScanner)
	if !isCSV {
		return false
	}
	if t.sheet != nil {
		if name := t.sheet.NameAt(s.line); name != t.totals.sheet {
			t.totals.sheet = name
			t.totals.endPart()
		}
	}
	label := s.totalsLabel()
	if label >= 0 && t.isBlockParser {
		t.mayHaveTotals = t.mayHaveTotals || s.endsTable()
		return false
	}
	if label < 0 || !t.holdsSums(s, label) || !s.endsTable() {
		return false
	}
	t.totals.endPart()
	where := fmt.Sprintf("line %d", s.line)
	if t.sheet != nil {
		row, _, _ := t.sheet.Cell(s.line, 1)
		where = fmt.Sprintf("row %d of sheet %q", row, t.totals.sheet)
	}
	t.decision.addWarning(where + " has the totals, and is skipped")
	return true
}

// holdsSums reports whether a field of the current record is the sum of its column, over the current part or the whole table.
// A record with text besides its label looks like a real row, so its sum needs more addends to rule out a coincidence.
func (t *textFileRows) holdsSums(s *csvScanner, label int) bool {
	const leastBesideText = 10
	addends, least, isEmpty := 0, 2, true
	for i, at := range s.fieldIndex {
		if at <= label || at >= len(s.fields) {
			continue
		}
		field := trimSpaces(s.fields[at])
		if len(bytes.Trim(field, "-–")) == 0 {
			continue
		}
		isEmpty = false
		var c cell
		if id := t.cols[i].typ.ID(); !(arrow.IsInteger(id) || arrow.IsFloating(id)) {
			least = leastBesideText
		} else if t.cols[i].parse(field, &c) == "" {
			total, whole := numberInCell(t.cols[i].typ, &c), t.totals.earlierParts[i]
			whole.add(t.totals.part[i])
			addends = max(addends, t.totals.part[i].addendsIfEqual(total), whole.addendsIfEqual(total))
		}
	}
	if isEmpty && t.sheet != nil { // libraries write a sheet's formulas without their results
		return slices.ContainsFunc(t.totals.part, func(c columnSum) bool { return c.addends >= least })
	}
	return addends >= least
}
