package feature

import (
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// A KeyFunc returns the key in the embedding table for one value of a column. The value is given as text, as in a job file: "42" stands for
// the number 42 in a numeric column. ok is false if the column cannot hold that value. A KeyFunc is not safe for concurrent use.
type KeyFunc func(value string) (key uint64, ok bool)

// KeysOfValues returns a function that maps the values of a categorical feature to their keys in the embedding table. A value of a
// bucketized feature gets its bucket's key. The error wraps tidemill.ErrInvalid if the keys cannot be known from the values alone, as with
// a learned vocabulary.
func (p *Plan) KeysOfValues(field int) (KeyFunc, error) {
	f := &p.fields[field]
	switch {
	case f.role == roleCross || f.role == roleConstant:
		return nil, tidemill.Invalid("feature %q is a cross, whose ids are not the values of a column",
			"compute the combined value in a column of the job, and give that column hash: {}", f.name)
	case f.role == roleBucket && (f.learn >= 0 || f.moments >= 0):
		return nil, tidemill.Invalid("feature %q learns its buckets from the rows",
			"list the model's boundaries in bucketize.edges, and leave standardize out", f.name)
	case f.role == roleBucket:
		return f.bucketOfValue, nil
	case f.learned >= 0:
		return nil, tidemill.Invalid("feature %q learns its vocabulary from the rows", "replace its vocabulary by hash: {}", f.name)
	}
	rawID := f.rawIDsOfValues(p.columns[f.col].Type)
	ids := make([]uint64, 1)
	return func(value string) (key uint64, ok bool) {
		ids[0], ok = rawID(value)
		f.categoryEncoder.toTableKeys(ids, nil)
		return ids[0], ok
	}, nil
}

// bucketOfValue parses a number, and returns the embedding key of the bucket that it falls into. The bucket edges must be fixed.
func (f *sparseField) bucketOfValue(value string) (uint64, bool) {
	number, err := strconv.ParseFloat(value, 64)
	if err != nil || !isFinite(number) {
		return 0, false
	}
	x, id := []float64{number}, []uint64{0}
	for _, change := range f.steps {
		change(x)
	}
	bucketize(id, x, f.edges, f.ids, f.null)
	return id[0], true
}

// rawIDsOfValues returns a function that parses a categorical value of type t from text, and hashes it. For a list type, the text is one
// element. The caller converts the hash to a key of the embedding table.
func (f *sparseField) rawIDsOfValues(t arrow.DataType) KeyFunc {
	list, isList := t.(arrow.ListLikeType)
	switch {
	case isList:
		t = list.Elem()
	case f.part != "":
		t = arrow.PrimitiveTypes.Int64
	case f.role == roleMulti && !f.splitsPieces:
		return func(value string) (uint64, bool) { // this feature splits texts into tokens, so accept only a value that is exactly one token
			id := f.textID([]byte(value))
			return id, slices.Equal(f.appendSplitTextIDs(nil, []byte(value)), []uint64{id})
		}
	}
	if columnTypeClassOf(t) != classText {
		return func(value string) (uint64, bool) { return rawIDOfSpecValue(value, f.seed, t) }
	}
	return func(value string) (uint64, bool) {
		ids := []uint64{f.textID([]byte(value))}
		f.setNullIDForEmptyTexts(ids)
		return ids[0], true
	}
}
