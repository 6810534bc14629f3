package feature

import "slices"

// NumericCategory returns the sparse field that treats the numbers of a column as categories, and a function that hashes a number to its
// id in that field. field is -1 if there is none.
func (p *Plan) NumericCategory(column string) (field int, id func(float64) uint64) {
	field = slices.IndexFunc(p.fields, func(f sparseField) bool {
		return f.role == roleCategory && f.part == "" && p.columns[f.col].Name == column
	})
	if field < 0 {
		return field, nil
	}
	seed := p.fields[field].categoryEncoder.seed
	return field, func(x float64) uint64 { return hashNumber(seed, canonicalFloatBits(x)) }
}
