package file

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// This file turns JSON lists into columns. A list of objects gives one list per member, and item k of each is from object k.

// maxObjectDepth is the maximum nesting depth of objects.
const maxObjectDepth = 32

// A MemberList holds the values that the objects of a list have for one member.
type MemberList struct {
	Name string // a member b of a nested object a is named a.b
	JSON []byte // the values as a JSON list, with null for each object that lacks the member

	items int // number of values in JSON
}

// padTo appends nulls until the list has n items, each followed by a comma.
func (m *MemberList) padTo(n int) {
	for ; m.items < n; m.items++ {
		m.JSON = append(m.JSON, "null,"...)
	}
}

// SplitObjectList splits a JSON list of objects into one list per member that has a value. absent is the list of any other member.
// It is nil if text is not a list of objects and nulls, or if its objects have so few members in common that the lists would be
// many times larger than text.
func SplitObjectList(text []byte) (members []MemberList, absent []byte) {
	p := newJSONParser(text, nil, nil, false)
	s := objectListSplitter{at: map[string]int{}, budget: 16*len(text) + 1<<16}
	err := p.Array(func(int) error {
		item, err := p.Skip()
		if err == nil && item[0] != 'n' && (item[0] != '{' || !s.addObject("", item, 0)) {
			err = errors.ErrUnsupported
		}
		s.objects++
		return err
	})
	if err != nil || len(s.members)*s.objects > s.budget {
		return nil, nil
	}
	all := append(s.members, MemberList{JSON: []byte{'['}})
	for i := range all {
		all[i].padTo(s.objects)
		all[i].JSON = append(bytes.TrimSuffix(all[i].JSON, []byte{','}), ']')
	}
	return all[:len(s.members)], all[len(s.members)].JSON
}

// IsListOfLists reports whether a JSON value is a list that is empty or begins with a list. A column of text takes such a value as its text.
func IsListOfLists(text []byte) bool {
	r := jsonread.New(text)
	return r.ConsumeLiteral("[") && (r.Next() == '[' || r.Next() == ']')
}

// objectListSplitter holds the state of SplitObjectList.
type objectListSplitter struct {
	members []MemberList
	at      map[string]int // index into members, by name
	objects int            // number of objects before the current one
	budget  int            // limit on the number of all items, and on the bytes of all names
	names   int            // number of bytes in the names so far
}

// addObject adds the members of an object within the current item. It returns false if a limit is exceeded or a name is repeated.
func (s *objectListSplitter) addObject(prefix string, object []byte, depth int) bool {
	ok := depth < maxObjectDepth
	isValid := ForEachJSONMember(object, func(member, value []byte) {
		s.names += len(prefix) + len(member)
		if ok = ok && s.names <= s.budget; !ok || string(value) == "null" {
			return
		}
		name := prefix + string(member)
		if value[0] == '{' {
			ok = s.addObject(name+".", value, depth+1)
			return
		}
		i, known := s.at[name]
		if !known {
			i, s.at[name] = len(s.members), len(s.members)
			s.members = append(s.members, MemberList{Name: name, JSON: []byte{'['}})
		}
		m := &s.members[i]
		if ok = m.items <= s.objects && len(s.members) <= rows.MaxColumns && len(s.members)*s.objects <= s.budget; ok {
			m.padTo(s.objects)
			m.JSON = append(append(m.JSON, value...), ',')
			m.items++
		}
	})
	return ok && isValid
}

// forEachMemberList calls f with the list of each member, if v is a list of objects. It then calls f with the list of the absent
// members, under the name of v. Any other value is passed to f as it is.
func (s *jsonScanner) forEachMemberList(p *jsonParser, name []byte, at int, v jsonValue, f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	members, absent := SplitObjectList(v.text)
	if absent == nil {
		return f(name, at, v)
	}
	pass := func(name, text []byte) *recordError {
		list, bad := newJSONParser(text, new([]byte), p.items, false).value()
		if bad != nil {
			bad.at = v.at
			return bad
		}
		list.at, list.ofObjects = v.at, true
		return f(name, at, list)
	}
	for _, m := range members {
		column := slices.Concat(name, []byte{'.'}, []byte(m.Name))
		if s.skip[string(column)] || (s.skipUnknown && !s.isKnownColumn(column)) {
			continue
		}
		if len(column) > MaxName {
			return nameTooLongError(at)
		}
		if bad := pass(column, m.JSON); bad != nil {
			return bad
		}
	}
	if s.isKnownColumn(name) {
		return nil
	}
	return pass(name, absent)
}

// fillAbsentMemberLists stores a list of nulls in the list columns within the named member that have no value yet.
func (s *jsonScanner) fillAbsentMemberLists(name []byte, nulls jsonValue, cells []cell) {
	prefix := string(name) + "."
	nulls.ofObjects = true
	for i := range s.cols {
		if col := &s.cols[i]; !s.set[i] && cells[i].null && strings.HasPrefix(col.name, prefix) {
			s.set[i] = true
			if l, ok := col.typ.(*arrow.ListType); ok {
				cells[i].null = s.convertList(l, nulls, &cells[i]) != ""
			}
		}
	}
}

// convertList stores the items of v in c. It returns a description of the problem, or "" on success.
func (s *jsonScanner) convertList(l *arrow.ListType, v jsonValue, c *cell) string {
	elem := l.Elem()
	want := jsonKindOf(elem).list()
	switch {
	case !v.kind.isList():
		return "list expected, found " + v.kind.String()
	case v.kind != want && v.kind != jsonNulls && !isStringType(elem): // a list of texts accepts unquoted values, such as numeric ids
		return fmt.Sprintf("list of %s expected, found %s", elem, v.kind)
	}
	c.form = bareValue
	how := parseSettings{lossless: !s.skipUnknown}
	if !s.skipUnknown || v.ofObjects {
		return parseListItems(l, v.items, how, c)
	}
	// In a plain list of a broker's record, a null is NaN among floats, and is otherwise dropped.
	isNull := func(item []byte) bool { return item == nil }
	if s.rules == nil && slices.ContainsFunc(v.items, isNull) {
		return "the list has a null"
	}
	if !arrow.IsFloating(elem.ID()) {
		v.items = slices.DeleteFunc(v.items, isNull)
	}
	what := parseListItems(l, v.items, how, c)
	c.holes = c.holes[:0]
	return what
}

// parseListItems appends the items of a list of type l to c. A nil item is null. It returns a description of the problem,
// or "" on success.
func parseListItems(l *arrow.ListType, items [][]byte, how parseSettings, c *cell) string {
	elem := l.Elem()
	parse := parserForType(elem, how)
	for k, item := range items {
		if item == nil {
			c.holes, c.f, c.s = append(c.holes, k), math.NaN(), nil
		} else if what := parse(item, c); what != "" {
			return what
		}
		switch {
		case isStringType(elem):
			c.texts = append(c.texts, c.s)
		case arrow.IsFloating(elem.ID()):
			c.floats = append(c.floats, c.f)
		case arrow.IsUnsignedInteger(elem.ID()):
			c.ints = append(c.ints, int64(c.u)) //nolint:gosec // the bits are read as unsigned again
		default:
			c.ints = append(c.ints, c.i)
		}
	}
	return ""
}
