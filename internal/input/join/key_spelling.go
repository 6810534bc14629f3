package join

import (
	"bytes"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill/internal/input/feature"
)

// A spelling describes how a key is written.
type spelling struct {
	folded        uint64 // hash of the folded form; see keyColumn.foldedHash
	text          string // the key as messages show it
	long, rounded bool   // whether the key is a number that a spreadsheet may round, and whether it looks rounded
	form          keyForm
}

// A keyForm is what the ids of one system usually have in common. It is zero for keys that are null or not text.
type keyForm struct {
	length  int
	letters bool
	marks   uint64 // a bit for each character that is neither a letter nor a digit
}

func formOf(text []byte) keyForm {
	form := keyForm{length: len(text)}
	for _, r := range string(text) {
		if unicode.IsLetter(r) {
			form.letters = true
		} else if !unicode.IsDigit(r) {
			form.marks |= 1 << (r % 64)
		}
	}
	return form
}

// A keyColumn reads the spelling of the keys in a column.
type keyColumn struct {
	values arrow.Array
	texts  [][]byte // nil unless the keys are text
	buffer []byte
}

func newKeyColumn(values arrow.Array) *keyColumn {
	c := &keyColumn{values: values, texts: make([][]byte, values.Len())}
	if !feature.IsText(values.DataType()) || feature.ReadTexts(c.texts, make([]bool, values.Len()), values) != nil {
		c.texts = nil
	}
	return c
}

func (c *keyColumn) isNull(i int) bool {
	return c.values.IsNull(i) || (c.texts != nil && len(c.texts[i]) == 0)
}

// foldedHash returns a hash of key i that ignores case, leading zeros, a final ".0", and all but letters and digits. exact is the
// key's ordinary hash, which serves for keys that are not text.
func (c *keyColumn) foldedHash(i int, exact uint64) uint64 {
	if c.texts == nil || c.isNull(i) {
		return exact
	}
	c.buffer = c.buffer[:0]
	for _, r := range string(bytes.TrimSuffix(bytes.TrimSpace(c.texts[i]), []byte(".0"))) {
		if unicode.IsLetter(r) || (unicode.IsDigit(r) && (r != '0' || len(c.buffer) > 0)) {
			c.buffer = utf8.AppendRune(c.buffer, unicode.ToLower(r))
		}
	}
	if len(c.buffer) == 0 || !utf8.Valid(c.texts[i]) {
		return exact
	}
	return xxh3.Hash(c.buffer)
}

func (c *keyColumn) spelling(i int, folded uint64) spelling {
	s := spelling{folded: folded, text: "null"}
	switch {
	case c.isNull(i):
	case c.texts != nil:
		start := c.texts[i][:min(len(c.texts[i]), 80)]
		s.text, s.form = strconv.Quote(string(start)), formOf(start)
	default:
		s.text = c.values.ValueStr(i)
	}
	s.long, s.rounded = looksRounded(strings.Trim(s.text, `"`))
	return s
}

// looksRounded reports whether text is a whole number of 12 digits or more, and whether it has only the digits that remain after a
// spreadsheet has stored it (15) or shown it (6), or after it was held as a float64.
func looksRounded(text string) (long, rounded bool) {
	if len(text) < len("1e+11") || text[0] < '1' || text[0] > '9' {
		return false, false
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f < 1e11 {
		return false, false
	}
	shortest := strconv.FormatFloat(f, 'f', -1, 64)
	if strings.ContainsAny(text, ".eE") {
		text = shortest
	}
	digits := len(strings.TrimRight(text, "0"))
	isFloat := f > 1<<53 && (text == shortest || text == strconv.FormatFloat(f, 'f', 0, 64))
	return true, digits <= 6 || (len(text) > 15 && digits <= 15) || isFloat
}
