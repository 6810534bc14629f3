package feature

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/text/wordpiece"
)

// sparseFieldIDs holds one sparse field of a batch. offs is empty when each row has exactly one id;
// otherwise row i has ids[offs[i]:offs[i+1]].
type sparseFieldIDs struct {
	ids  []uint64
	offs []int32
}

// multiHotEncoder is a category with several values per row.
type multiHotEncoder struct {
	categoryEncoder
	separator []byte
	max       int
	words     bool
	repeats   bool // true if repeated values in a row are kept instead of deduplicated
	// positional is true if a graph reads the list by position. Nulls and the raw id padding then become engine.NoID.
	positional bool
	padding    uint64
	// keepsLast, padsFront and strips are KeepLast, PadFront and StripPunctuation of tidemill.MultiHot.
	keepsLast, padsFront, strips bool
	reverses                     bool
	splitsPieces                 bool // MultiHot.WordPiece
	tokenizer                    *wordpiece.Tokenizer
}

// readsListsByPosition reports whether the model of s gives a meaning to the position of each element of a list.
func readsListsByPosition(s *tidemill.Spec) bool {
	return s.Architecture.Kind == tidemill.Graph && !s.Former.ListsAsSets
}

// keepPositions makes every element of a list keep its position. t is the type of the list's column.
func (m *multiHotEncoder) keepPositions(s *tidemill.MultiHot, t arrow.DataType) {
	m.repeats, m.positional, m.padding = true, true, m.null
	m.reverses, m.splitsPieces = s.Reverse != nil && *s.Reverse, s.WordPiece
	m.keepsLast = s.KeepLast != nil && *s.KeepLast && !m.reverses
	m.padsFront = s.PadFront != nil && *s.PadFront
	m.strips = s.StripPunctuation
	if list, ok := t.(arrow.ListLikeType); ok {
		t = list.Elem()
	}
	if id, ok := rawIDOfSpecValue(s.Padding, m.seed, t); ok && s.Padding != "" {
		m.padding = id
	}
}

// listReader reads the ranges of a list column.
type listReader struct {
	child arrow.Array
	o32   []int32
	o64   []int64
	width int
	off   int
}

func newListReader(arr arrow.Array) (listReader, bool) {
	l := listReader{off: arr.Data().Offset()}
	switch a := arr.(type) {
	case *array.List:
		l.child, l.o32 = a.ListValues(), a.Offsets()
	case *array.LargeList:
		l.child, l.o64 = a.ListValues(), a.Offsets()
	case *array.FixedSizeList:
		l.child, l.width = a.ListValues(), int(a.DataType().(*arrow.FixedSizeListType).Len())
	default:
		return l, false
	}
	return l, true
}

// at returns the range of row i's elements in the list column's child array.
func (l *listReader) at(i int) (lo, hi int) {
	i += l.off
	switch {
	case l.o32 != nil:
		return int(l.o32[i]), int(l.o32[i+1])
	case l.o64 != nil:
		return int(l.o64[i]), int(l.o64[i+1])
	}
	return i * l.width, (i + 1) * l.width
}

// allRowsHaveSameList reports whether the first n rows, at least two, hold the same list. It recognises text and 64-bit integers without nulls.
func (l *listReader) allRowsHaveSameList(n int) bool {
	first, second := l.at(0)
	width := second - first
	if bitmap, _ := validityBitmap(l.child); n < 2 || width == 0 || bitmap != nil {
		return false
	}
	for i := 1; i < n; i++ {
		if lo, hi := l.at(i); hi-lo != width {
			return false
		}
	}
	end := first + n*width
	switch a := l.child.(type) {
	case *array.Int64:
		values := a.Int64Values()
		return slices.Equal(values[second:end], values[first:end-width])
	case *array.String:
		t, err := newTextReader(a)
		offsets := a.ValueOffsets()
		size := offsets[second] - offsets[first]
		for k := second; k <= end; k++ {
			if offsets[k] != offsets[k-width]+size {
				return false
			}
		}
		return err == nil && bytes.Equal(t.data[offsets[second]:offsets[end]], t.data[offsets[first]:offsets[end-width]])
	}
	return false
}

// hashRawIDs fills out with each row's raw ids, at most m.max per row, in order of first occurrence. The ids of a row are
// distinct unless m.repeats is set. A null row gets only the null id, and an empty row gets no ids.
func (m *multiHotEncoder) hashRawIDs(out *sparseFieldIDs, w *Workspace, arr arrow.Array) error {
	n := arr.Len()
	out.ids, out.offs = out.ids[:0], append(out.offs[:0], 0)
	if n == 0 {
		return nil
	}
	if m.splitsPieces && m.tokenizer == nil {
		return tidemill.Invalid("the feature needs the tokenizer in the job's graph file", "")
	}
	bitmap, off := validityBitmap(arr)
	if l, ok := newListReader(arr); ok {
		lo, _ := l.at(0)
		_, hi := l.at(n - 1)
		rows := n
		// Hash only the first list if all rows have the same one. That is common when one user's history is sent with
		// many candidates.
		if bitmap == nil && l.allRowsHaveSameList(n) {
			_, hi = l.at(0)
			rows = 1
		}
		elems := grow(&w.elems, hi-lo)
		if err := m.categoryEncoder.hashRawIDs(elems, w, l.child, lo); err != nil {
			return err
		}
		for i := range rows {
			start := len(out.ids)
			if bitmap != nil && bitutil.BitIsNotSet(bitmap, off+i) {
				out.ids = append(out.ids, m.null)
			} else {
				a, b := l.at(i)
				if m.keepsLast {
					a = max(a, b-m.max)
				}
				for _, id := range elems[a-lo : b-lo] {
					if out.ids = m.add(out.ids, start, id); len(out.ids)-start == m.max {
						break
					}
				}
			}
			out.offs = append(out.offs, int32(len(out.ids)))
		}
		for range n - rows {
			out.ids = append(out.ids, out.ids[:out.offs[1]]...)
			out.offs = append(out.offs, int32(len(out.ids)))
		}
		return nil
	}
	if d, ok := arr.(*array.Dictionary); ok {
		t, err := textReaderForArrayData(d.Data().Dictionary())
		if err != nil {
			return err
		}
		dict := d.Data().Dictionary()
		var valid []byte
		if bufs := dict.Buffers(); dict.NullN() != 0 && bufs[0] != nil {
			valid = bufs[0].Bytes()
		}
		for i := range n {
			if bitmap != nil && bitutil.BitIsNotSet(bitmap, off+i) {
				out.ids = m.appendNullTextIDs(out.ids)
			} else if k := d.GetValueIndex(i); k >= t.n {
				return typeMismatchError(arr, "a dictionary whose indices are in range")
			} else if valid != nil && bitutil.BitIsNotSet(valid, t.off+k) {
				out.ids = m.appendNullTextIDs(out.ids)
			} else {
				out.ids = m.appendSplitTextIDs(out.ids, t.at(k))
			}
			out.offs = append(out.offs, int32(len(out.ids)))
		}
		return nil
	}
	t, err := newTextReader(arr)
	if err != nil {
		return typeMismatchError(arr, "a list or text")
	}
	for i := range n {
		if bitmap != nil && bitutil.BitIsNotSet(bitmap, off+i) {
			out.ids = m.appendNullTextIDs(out.ids)
		} else {
			out.ids = m.appendSplitTextIDs(out.ids, t.at(i))
		}
		out.offs = append(out.offs, int32(len(out.ids)))
	}
	return nil
}

// appendSplitTextIDs appends the raw ids of the non-empty parts of text.
func (m *multiHotEncoder) appendSplitTextIDs(ids []uint64, text []byte) []uint64 {
	if m.splitsPieces {
		return m.appendPieceIDs(ids, text)
	}
	if m.composed {
		text = toNFC(text)
	}
	if m.strips {
		text = bytes.Map(standardizeAsKeras, text)
	}
	if m.words {
		return m.appendWords(ids, text)
	}
	start := len(ids)
	for len(text) > 0 && (m.keepsLast || len(ids)-start < m.max) {
		part := text
		if k := bytes.Index(text, m.separator); k >= 0 {
			part, text = text[:k], text[k+len(m.separator):]
		} else {
			text = nil
		}
		if len(part) > 0 {
			ids = m.add(ids, start, hashText(m.seed, part))
		}
	}
	return slices.Delete(ids, start, max(start, len(ids)-m.max))
}

// standardizeAsKeras maps a character of a text as tidemill.MultiHot.StripPunctuation describes. The result -1 removes it.
func standardizeAsKeras(r rune) rune {
	switch {
	case r >= utf8.RuneSelf:
		return r
	case unicode.IsSpace(r):
		return ' '
	case unicode.IsPunct(r) || unicode.IsSymbol(r):
		return -1
	}
	return unicode.ToLower(r)
}

// appendWords appends the raw ids of the words in text. A word is a run of letters, digits and underscores, converted
// to lower case.
func (m *multiHotEncoder) appendWords(ids []uint64, text []byte) []uint64 {
	start := len(ids)
	var short [64]byte
	word := short[:0]
	for i := 0; i <= len(text) && len(ids)-start < m.max; {
		r, size := ' ', 1
		if i < len(text) {
			if r = rune(text[i]); r >= utf8.RuneSelf {
				r, size = utf8.DecodeRune(text[i:])
			}
		}
		i += size
		switch {
		case 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '_':
			word = append(word, byte(r))
		case 'A' <= r && r <= 'Z':
			word = append(word, byte(r)+'a'-'A')
		case r >= utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r)):
			word = utf8.AppendRune(word, unicode.ToLower(r))
		case len(word) > 0:
			ids, word = m.add(ids, start, hashText(m.seed, word)), word[:0]
		}
	}
	return ids
}

// Split returns the parts into which a multi_hot feature splits a text, in order and with repeats, and a separator that joins them again.
// Words are in lower case.
func Split(m *tidemill.MultiHot, text string) (parts []string, separator string) {
	if m.Words {
		between := func(r rune) bool {
			return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
		}
		return strings.FieldsFunc(strings.ToLower(text), between), " "
	}
	if m.StripPunctuation {
		text = strings.Map(standardizeAsKeras, text)
	}
	separator = cmp.Or(m.Separator, " ")
	return slices.DeleteFunc(strings.Split(text, separator), func(part string) bool { return part == "" }), separator
}

// add appends id to the row that begins at start, unless it is a repeat and m.repeats is false. Rows are short, so a
// linear scan is cheapest.
func (m *multiHotEncoder) add(ids []uint64, start int, id uint64) []uint64 {
	if !m.repeats && slices.Contains(ids[start:], id) {
		return ids
	}
	return append(ids, id)
}

// toTableKeys converts hashed values to table keys, by applying the field's hash buckets or vocabulary. That can create
// duplicates within a row, which it removes unless m.repeats is set.
func (m *multiHotEncoder) toTableKeys(f *sparseFieldIDs, st *State) {
	if m.positional {
		for i := 1; m.reverses && i < len(f.offs); i++ {
			slices.Reverse(f.ids[f.offs[i-1]:f.offs[i]])
		}
		if m.padsFront {
			m.padFront(f)
		}
		m.toKeysOfPositions(f.ids, st)
		return
	}
	if m.usesRawIDs() {
		return
	}
	m.categoryEncoder.toTableKeys(f.ids, st)
	out := f.ids[:0]
	lo := f.offs[0]
	for i := 1; i < len(f.offs); i++ {
		start, hi := len(out), f.offs[i]
		for _, id := range f.ids[lo:hi] {
			out = m.add(out, start, id)
		}
		lo, f.offs[i] = hi, int32(len(out))
	}
	f.ids = out
}

// padFront extends each row of raw ids to m.max positions, with null ids before its own.
func (m *multiHotEncoder) padFront(f *sparseFieldIDs) {
	rows := len(f.offs) - 1
	f.ids = slices.Grow(f.ids, rows*m.max-len(f.ids))[:rows*m.max]
	for i := rows - 1; i >= 0; i-- { // from the last row, so that no id is overwritten before it has moved
		own, row := f.ids[f.offs[i]:f.offs[i+1]], f.ids[i*m.max:(i+1)*m.max]
		empty := m.max - len(own)
		copy(row[empty:], own)
		for k := range empty {
			row[k] = m.null
		}
		f.offs[i+1] = int32((i + 1) * m.max)
	}
}

// toKeysOfPositions converts hashed values to table keys, and marks the empty positions.
func (m *multiHotEncoder) toKeysOfPositions(ids []uint64, st *State) {
	for i, id := range ids {
		if id == m.padding {
			ids[i] = m.null // hash buckets and vocabularies leave the null id unchanged
		}
	}
	m.categoryEncoder.toTableKeys(ids, st)
	for i, id := range ids {
		if id == m.null {
			ids[i] = engine.NoID
		}
	}
}
