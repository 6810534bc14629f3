package rows

import (
	"encoding/json"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// ValueText returns a value as users wrote it, without quotes or escapes, or "" if it is missing. A text may share the array's memory.
func ValueText(a arrow.Array, i int) string {
	if a.IsNull(i) {
		return ""
	}
	switch a := a.(type) {
	case array.StringLike:
		return a.Value(i)
	case *array.Dictionary:
		return ValueText(a.Dictionary(), a.GetValueIndex(i))
	}
	encoded, text := AppendJSONValue(nil, a, i), ""
	if encoded[0] != '"' && string(encoded) != "null" {
		return string(encoded)
	}
	_ = json.Unmarshal(encoded, &text) // a JSON string or null always decodes
	return text
}
