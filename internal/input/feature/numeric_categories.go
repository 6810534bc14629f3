package feature

import "slices"

// NumericCategory finds the categorical feature that treats each number in the given column as a category. field is the feature's index
// among the plan's sparse fields, and id hashes a number to its id in that feature. If there is no such feature, field is -1 and id is nil.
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
