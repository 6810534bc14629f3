package feature

import (
	"fmt"
	"math"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/classes"
)

// noColumn is the column of the label in a job without one. Every row then has the label 0, or 1 if it holds an item.
const noColumn = -1

// labelEncoder turns the label column into numbers. Values are compared by their raw ids under
// categoryEncoder.seed, so numbers compare by value and text by its bytes.
type labelEncoder struct {
	col     int
	kind    string
	atLeast *float64
	offset  float64
	categoryEncoder
	values *idToIndexMap // maps the raw id of each listed value to the index of its numeric label
	class  []float32     // numeric label of each listed value
	rest   float32       // numeric label of all unlisted values; NaN if they are invalid
	other  string        // description of an unlisted value, for error messages
	skip   bool          // true if rows without a label are skipped
	// If the job can add classes while it runs, labelEncoder.open is the label's spec and labelEncoder.typ is the type of its column.
	// Otherwise labelEncoder.open is nil.
	open *tidemill.LabelSpec
	typ  arrow.DataType
}

// canonicalLabelBits returns the canonical number for a label or vocabulary value, as a column of the non-text class cl would
// hold it.
func canonicalLabelBits(v string, cl columnTypeClass) (uint64, bool) {
	if cl == classBool {
		b, err := strconv.ParseBool(v)
		if err != nil {
			return 0, false
		}
		if b {
			return 1, true
		}
		return 0, true
	}
	n, ok := canonicalNumberFromText(v)
	if ok && (cl == classInt || cl == classTime) {
		// A fraction can never occur in an integer column.
		f, err := strconv.ParseFloat(v, 64)
		ok = err == nil && f == math.Trunc(f)
	}
	return n, ok
}

// rawIDOfSpecValue returns the raw id under seed that the spec value v would have in a column of type t.
func rawIDOfSpecValue(v string, seed uint64, t arrow.DataType) (uint64, bool) {
	switch cl := columnTypeClassOf(t); cl {
	case classText:
		return hashText(seed, []byte(v)), true
	case classFloat:
		f, err := strconv.ParseFloat(v, 64)
		return hashNumber(seed, canonicalFloatBits(roundToColumnPrecision(f, t))), err == nil && isFinite(f)
	default:
		n, ok := canonicalLabelBits(v, cl)
		return hashNumber(seed, n), ok
	}
}

// roundToColumnPrecision rounds f to the precision of a column of type t. For example, 0.1 differs between float32 and float64.
func roundToColumnPrecision(f float64, t arrow.DataType) float64 {
	if t.ID() == arrow.FLOAT32 {
		return float64(float32(f))
	}
	return f
}

// BinaryLabelValues returns the listed values of a binary label, which are 1 and 0 by default.
func BinaryLabelValues(s *tidemill.LabelSpec) (positive, negative []string) {
	if len(s.Positive)+len(s.Negative) == 0 {
		return []string{"1"}, []string{"0"}
	}
	return s.Positive, s.Negative
}

// SameLabelValue reports whether two listed values match the same rows in a column of type t, as 1 and 1.0 do in a
// column of numbers.
func SameLabelValue(a, b string, t arrow.DataType) bool {
	x, validX := rawIDOfSpecValue(a, 0, t)
	y, validY := rawIDOfSpecValue(b, 0, t)
	return a == b || validX && validY && x == y
}

// compileLabel returns the encoder of a label in a column of type t. key is the label's key in the job file.
func compileLabel(s *tidemill.LabelSpec, t arrow.DataType, key string) labelEncoder {
	l := labelEncoder{kind: s.Type, offset: s.Offset, categoryEncoder: newCategoryEncoder(featureHashSeed("label")), rest: float32(math.NaN()), skip: s.Missing == tidemill.MissingSkip}
	if s.AtLeast != nil {
		least := roundToColumnPrecision(*s.AtLeast, t)
		l.atLeast = &least
	}
	if l.kind == "" {
		l.kind = tidemill.Binary
	}
	var ids []uint64
	add := func(v string, class float32) {
		if id, ok := rawIDOfSpecValue(v, l.seed, t); ok {
			ids, l.class = append(ids, id), append(l.class, class)
		}
	}
	switch l.kind {
	case tidemill.Multiclass:
		l.other = "none of " + key + ".classes"
		if s.MaxClasses > 0 {
			l.open, l.typ = s, t
		}
		for k, v := range s.Classes {
			add(v, float32(k))
		}
	case tidemill.Binary:
		positive, negative := BinaryLabelValues(s)
		l.other = fmt.Sprintf("neither in %[1]s.positive nor in %[1]s.negative", key)
		if len(s.Positive)+len(s.Negative) == 0 {
			l.other = fmt.Sprintf("neither 0 nor 1; list others under %[1]s.positive, or give %[1]s.type: regression for numbers, multiclass for names", key)
		}
		for _, v := range positive {
			add(v, 1)
		}
		for _, v := range negative {
			add(v, 0)
		}
		if len(negative) == 0 {
			l.rest = 0
		} else if len(positive) == 0 {
			l.rest = 1
		}
	}
	l.values = newIDToIndexMap(ids)
	return l
}

// usesNumericValues reports whether labels are computed from the column's numbers, as opposed to looked up in a list of values.
func (l *labelEncoder) usesNumericValues() bool {
	return l.kind == tidemill.Regression || l.atLeast != nil
}

// read writes the labels in arr to dst. A row without a usable label gets NaN.
func (l *labelEncoder) read(dst []float32, w *Workspace, arr arrow.Array) error {
	nan := float32(math.NaN())
	if l.usesNumericValues() {
		x := grow(&w.x, len(dst))
		if err := loadNumbers(x, arr, &w.millis); err != nil {
			return err
		}
		for i, v := range x {
			switch {
			case !(math.Abs(v-l.offset) <= math.MaxFloat32):
				dst[i] = nan
			case l.atLeast == nil:
				dst[i] = float32(v - l.offset)
			case v >= *l.atLeast:
				dst[i] = 1
			default:
				dst[i] = 0
			}
		}
		fillNulls(dst, arr, nan)
		return nil
	}
	ids := grow(&w.elems, len(dst))
	if err := l.hashRawIDs(ids, w, arr, 0); err != nil {
		return err
	}
	for i, id := range ids {
		switch k := l.values.get(id); {
		case id == l.null:
			dst[i] = nan
		case k >= 0:
			dst[i] = l.class[k]
		default:
			dst[i] = l.rest
		}
	}
	return nil
}

// Labels fills in.Labels, in.MoreLabels and in.Weights from rows. Without a weight column, in.Weights is empty. A null weight counts
// as 1, so rows from before the column was added keep their weight. A row that CheckAnyLabel would reject is an error. If the
// engine needs event times, Labels also fills in.Times.
func (p *Plan) Labels(in *engine.Inputs, rows arrow.RecordBatch) error {
	in.Times = in.Times[:0]
	if p.timed {
		in.Times = p.Times(in.Times, rows)
	}
	w := p.borrowWorkspace()
	defer p.pool.Put(w)
	n := int(rows.NumRows())
	if err := p.computed.Needs(rows.Schema()); err != nil {
		return err
	}
	if p.label.col == noColumn {
		clear(grow(&in.Labels, n))
		for i := 0; p.item != nil && i < n; i++ {
			in.Labels[i] = 1
		}
		if p.weight < 0 {
			in.Weights = in.Weights[:0]
			return nil
		}
	}
	var err error
	if in.MoreLabels, err = p.MoreLabels(in.MoreLabels, rows); err != nil {
		return err
	}
	if rows, err = w.maker.View(rows); err != nil {
		return err
	}
	if p.label.col != noColumn {
		if err := p.readLabels(grow(&in.Labels, n), w, rows); err != nil {
			return err
		}
	}
	if p.weight < 0 {
		in.Weights = in.Weights[:0]
		return nil
	}
	arr, err := p.columnArray(rows, p.weight)
	if err != nil {
		return err
	}
	x := grow(&w.x, n)
	if err := loadNumbers(x, arr, &w.millis); err != nil {
		return columnError(p.columns[p.weight].Name, err)
	}
	fillNulls(x, arr, 1)
	weights := grow(&in.Weights, n)
	for i, v := range x {
		if !(v >= 0 && v <= math.MaxFloat32) {
			return tidemill.Invalid("row %d has weight %v in column %q", "drop the rows that Check reports first", i, v, p.columns[p.weight].Name)
		}
		weights[i] = float32(v)
	}
	return nil
}

// readLabels writes the job's label in each row to dst.
func (p *Plan) readLabels(dst []float32, w *Workspace, rows arrow.RecordBatch) error {
	arr, err := p.columnArray(rows, p.label.col)
	if err != nil {
		return err
	}
	if err := p.label.read(dst, w, arr); err != nil {
		return columnError(p.columns[p.label.col].Name, err)
	}
	for i, v := range dst {
		if v != v && len(p.more) == 0 {
			return tidemill.Invalid("row %d has no usable label in column %q", "drop the rows that Check reports first", i, p.columns[p.label.col].Name)
		}
	}
	return nil
}

// isMissing reports whether the label in row i of arr is missing, as opposed to invalid. A missing label is null, NaN, or a
// placeholder such as NA.
func (l *labelEncoder) isMissing(arr arrow.Array, i int) bool {
	bitmap, off := validityBitmap(arr)
	return !isNotNull(bitmap, off, i) || tidemill.NoLabel(arr.ValueStr(i))
}

// whyUnusable explains why read has just returned NaN for row i of arr.
func (l *labelEncoder) whyUnusable(w *Workspace, arr arrow.Array, i int) string {
	if bitmap, off := validityBitmap(arr); !isNotNull(bitmap, off, i) {
		return "the label is null"
	}
	if l.usesNumericValues() {
		return fmt.Sprintf("label %s is not a finite 32-bit number", formatValue(arr, i))
	}
	if l.open != nil {
		if v, ok := l.newClassCandidate(arr, i, w.elems[i]); ok { // w.elems still holds the hashes of the labels
			return classes.BadRowReasonForNewClass(l.open, v)
		}
	}
	return fmt.Sprintf("label %s is %s", formatValue(arr, i), l.other)
}

// newClassCandidate returns the label in row i of arr, and whether it can be added as a class. The caller passes the label's
// hash, and has checked that it is not a known class.
func (l *labelEncoder) newClassCandidate(arr arrow.Array, i int, id uint64) (string, bool) {
	v := textAt(arr, i)
	listed, ok := rawIDOfSpecValue(v, l.seed, l.typ)
	return v, ok && listed == id && classes.IsValidName(v)
}

// textAt returns row i of arr, which is not null, as text.
func textAt(arr arrow.Array, i int) string {
	if d, ok := arr.(*array.Dictionary); ok {
		if t, err := textReaderForArrayData(d.Data().Dictionary()); err == nil && d.GetValueIndex(i) < t.n {
			return string(t.at(d.GetValueIndex(i)))
		}
	}
	return arr.ValueStr(i)
}

// formatValue formats row i of arr for an error message, shortening long values.
func formatValue(arr arrow.Array, i int) string {
	if bitmap, off := validityBitmap(arr); bitmap != nil && bitutil.BitIsNotSet(bitmap, off+i) {
		return "null"
	}
	s := textAt(arr, i)
	const most = 40
	if len(s) > most {
		s = s[:most] + "…"
	}
	return fmt.Sprintf("%q", s)
}
