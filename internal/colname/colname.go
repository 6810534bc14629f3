// Package colname has the rule by which a name in a file, a request or an expression is matched to a column.
//
// A name means the column that is spelled exactly like it. If there is none, it means the only column that differs from it in
// nothing but the case of letters, surrounding spaces, or composed and decomposed accents. If several columns do, it means the only one
// whose letters are the same one by one, or else none.
package colname

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// fold returns the same text for all names that may mean the same column.
func fold(name string) string {
	if name = strings.TrimSpace(name); isASCII(name) {
		return strings.ToLower(name)
	}
	return folder.String(norm.NFC.String(name))
}

// folder is safe for concurrent use, unlike other Casers.
var folder = cases.Fold()

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// foldsTo reports whether fold(name) is key. It allocates nothing for a name in ASCII.
func foldsTo(name, key string) bool {
	if isASCII(name) {
		return strings.EqualFold(strings.TrimSpace(name), key)
	}
	return fold(name) == key
}

// Set is the names of some columns. The zero value has none. It is safe for concurrent use.
type Set struct {
	exact  map[string]bool
	folded map[string][]string
}

// NewSet returns the set of names, which may repeat.
func NewSet(names ...string) Set {
	s := Set{make(map[string]bool, len(names)), make(map[string][]string, len(names))}
	for _, name := range names {
		if !s.exact[name] {
			key := fold(name)
			s.exact[name], s.folded[key] = true, append(s.folded[key], name)
		}
	}
	return s
}

// Find returns the column that name means. If there is none, it returns name and false.
func (s Set) Find(name string) (column string, ok bool) {
	if s.exact[name] {
		return name, true
	}
	alike := s.folded[fold(name)]
	if len(alike) > 1 { // MASSE is masse rather than maße
		alike = slices.DeleteFunc(slices.Clone(alike), func(c string) bool { return !strings.EqualFold(c, name) })
	}
	if len(alike) == 1 {
		return alike[0], true
	}
	return name, false
}

// Of returns the names of a schema's columns, in order.
func Of(schema *arrow.Schema) []string {
	names := make([]string, schema.NumFields())
	for i := range names {
		names[i] = schema.Field(i).Name
	}
	return names
}

// Field returns the column of schema that name means.
func Field(schema *arrow.Schema, name string) (f arrow.Field, ok bool) {
	if !schema.HasField(name) {
		var alike []string
		for i, key := 0, fold(name); i < schema.NumFields(); i++ {
			if column := schema.Field(i).Name; foldsTo(column, key) {
				alike = append(alike, column)
			}
		}
		if name, ok = NewSet(alike...).Find(name); !ok {
			return f, false
		}
	}
	return schema.Field(schema.FieldIndices(name)[0]), true
}
