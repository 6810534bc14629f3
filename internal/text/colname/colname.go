// Package colname matches a name in a file, a request or an expression to a column.
//
// A name matches the column that is spelled exactly like it. If there is none, it matches the only column that differs
// from it just in letter case, surrounding spaces, or Unicode normalization. If several columns qualify, it matches the
// only one that is equal under simple case folding, or else no column.
package colname

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/tidemill/tidemill"
)

// matchKey returns a key that is equal for all names that may match the same column.
func matchKey(name string) string {
	if name = strings.TrimSpace(name); isASCII(name) {
		return strings.ToLower(name)
	}
	return folder.String(norm.NFC.String(name))
}

// folder applies Unicode case folding. Unlike other Casers, it is safe for concurrent use.
var folder = cases.Fold()

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// hasMatchKey reports whether fold(name) is key. It allocates nothing for a name in ASCII.
func hasMatchKey(name, key string) bool {
	if isASCII(name) {
		return strings.EqualFold(strings.TrimSpace(name), key)
	}
	return matchKey(name) == key
}

// Set is a set of column names. The zero value is empty. It is safe for concurrent use.
type Set struct {
	exact  map[string]bool
	folded map[string][]string
}

// NewSet returns a Set of the given names, which may contain duplicates.
func NewSet(names ...string) Set {
	s := Set{make(map[string]bool, len(names)), make(map[string][]string, len(names))}
	for _, name := range names {
		if !s.exact[name] {
			key := matchKey(name)
			s.exact[name], s.folded[key] = true, append(s.folded[key], name)
		}
	}
	return s
}

// Find returns the column that matches name. If there is none, it returns name and false.
func (s Set) Find(name string) (column string, ok bool) {
	if s.exact[name] {
		return name, true
	}
	alike := s.folded[matchKey(name)]
	if len(alike) > 1 { // prefer simple case folding: MASSE matches masse, not maße
		alike = slices.DeleteFunc(slices.Clone(alike), func(c string) bool { return !strings.EqualFold(c, name) })
	}
	if len(alike) == 1 {
		return alike[0], true
	}
	return name, false
}

// ListFromSchema returns the names of a schema's columns, in order.
func ListFromSchema(schema *arrow.Schema) []string {
	names := make([]string, schema.NumFields())
	for i := range names {
		names[i] = schema.Field(i).Name
	}
	return names
}

// Field returns the column of schema that matches name.
func Field(schema *arrow.Schema, name string) (f arrow.Field, ok bool) {
	if !schema.HasField(name) {
		var alike []string
		for i, key := 0, matchKey(name); i < schema.NumFields(); i++ {
			if column := schema.Field(i).Name; hasMatchKey(column, key) {
				alike = append(alike, column)
			}
		}
		if name, ok = NewSet(alike...).Find(name); !ok {
			return f, false
		}
	}
	return schema.Field(schema.FieldIndices(name)[0]), true
}

var wordPattern = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+`)

// Words returns the words of a name such as signup_date or TransactionDT, in lower case.
func Words(name string) []string {
	return strings.Fields(strings.ToLower(strings.Join(wordPattern.FindAllString(name, -1), " ")))
}

// Resembles reports whether name may be a misspelling of one of the columns. Members of one object, such as user.age and user.plan, are
// compared without the object's name.
func Resembles(name string, columns []string) bool {
	object := name[:strings.LastIndexByte(name, '.')+1]
	var siblings, others []string
	for _, column := range columns {
		if member, ok := strings.CutPrefix(column, object); ok {
			siblings = append(siblings, member)
		} else {
			others = append(others, column)
		}
	}
	return tidemill.Nearest(name[len(object):], siblings) != "" || tidemill.Nearest(name, others) != ""
}
