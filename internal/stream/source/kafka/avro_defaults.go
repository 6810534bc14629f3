package kafka

import (
	"encoding/json"

	"github.com/twmb/avro"
)

// This file applies the defaults of a job's Avro schema to records that were written without these fields.

// defaultValueFunc returns the function for schemaField.fill. It decodes the default as if a record held it. A default of the wrong type
// counts as none.
func (f *avroField) defaultValueFunc() func(*fieldSlotBinding, []fieldValue) error {
	given, t, budget := f.Props[hiddenDefault], f.t, maxAvroTypes
	if given == nil {
		return nil
	}
	codec, err := t.Schema(laxAvroNames)
	if err != nil {
		return nil
	}
	var value any
	text, err := json.Marshal(t.withNestedDefaults(given, &budget))
	if err != nil || codec.DecodeJSON(text, &value, avro.TaggedUnions()) != nil {
		return nil
	}
	encoded, err := codec.Encode(value)
	if err != nil {
		return nil
	}
	s := &avroSchema{root: t, codec: codec}
	return func(b *fieldSlotBinding, values []fieldValue) error { return s.read(encoded, b, values) }
}

// withNestedDefaults completes the default of a record with the defaults of the members that it omits. These may refer to each other, so
// budget limits the number of values.
func (t *avroType) withNestedDefaults(v any, budget *int) any {
	given, isObject := v.(map[string]any)
	of := t.nonNullBranches()
	if *budget--; !isObject || len(of) != 1 || of[0].kind != "record" || *budget < 0 {
		return v
	}
	complete := map[string]any{}
	for _, f := range of[0].fields {
		member, ok := given[f.Name]
		if !ok {
			member = f.Props[hiddenDefault]
		}
		complete[f.Name] = f.t.withNestedDefaults(member, budget)
	}
	return complete
}
