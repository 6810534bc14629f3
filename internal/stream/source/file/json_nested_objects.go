package file

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// This file handles nested JSON objects: objects that are sometimes null, and the envelopes of Kafka Connect and
// Debezium.

// A Layer is an object within a JSON record whose members are columns.
type Layer struct {
	Object []byte
	// Convert maps column names to functions that rewrite a value's JSON text before it is parsed. They are not called
	// for null.
	Convert map[string]func(value []byte) ([]byte, error)
}

// ForEachJSONMember calls f with the name and the JSON text of each member of an object, in order. It reports whether the input
// is a valid JSON object. f must not change the slices.
func ForEachJSONMember(object []byte, f func(name, value []byte)) bool {
	p := newJSONParser(object, nil, nil, false)
	return p.Members(func(name []byte) error {
		value, err := p.Skip()
		if err == nil {
			f(name, value)
		}
		return err
	}) == nil && p.End() == nil
}

// parseAndConvert parses the next value, rewrites it with the Layer's Convert function for its column, and passes the result
// to f.
func (s *jsonScanner) parseAndConvert(p *jsonParser, name []byte, at int, f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	from := p.Offset()
	text, bad := p.skipValue()
	if bad != nil {
		return bad
	}
	if string(text) != "null" {
		var err error
		if text, err = s.layer.Convert[unsafeString(name)](text); err != nil && s.rules.isColumnUnused(s.at[unsafeString(name)]) {
			return nil
		} else if err != nil {
			return &recordError{at: from, what: fmt.Sprintf("field %s: %v", quoteTruncated(name), err)}
		}
	}
	v, bad := newJSONParser(text, p.text, p.items, false).value()
	if bad != nil {
		bad.at = from
		return bad
	}
	v.at = from
	return f(name, at, v)
}

// atKafkaConnectFields reports whether p is at the list of field descriptions that Kafka Connect writes with each payload.
func (s *jsonScanner) atKafkaConnectFields(p *jsonParser) bool {
	ahead := *p
	return ahead.ConsumeLiteral("[") && ahead.Next() == '{' && bytes.Contains(s.raw, []byte(`"payload"`))
}

// dropNullObjectColumns removes the columns that were null or empty lists in some rows, and are objects or lists of them in the others.
//
// A dump of change records often begins with many inserts, whose "before" is null. If the file has more rows than the
// sample, the columns of "after" are therefore also expected in "before".
func (in *typeInference) dropNullObjectColumns(rowsFollow bool) {
	objects := map[string]bool{}
	for _, name := range in.names {
		for k := range len(name) {
			if name[k] == '.' {
				objects[name[:k]] = true
			}
		}
	}
	onlyNull := func(name string) bool {
		i, ok := in.at[name]
		return ok && in.cols[i].typ == nil && in.cols[i].values == 0 && !in.cols[i].other
	}
	var names []string
	var cols []columnTypeEvidence
	for i, name := range in.names {
		if !objects[name] || !onlyNull(name) {
			names, cols = append(names, name), append(cols, in.cols[i])
		}
	}
	for _, within := range []string{"", "payload."} {
		if _, isChange := in.at[within+"op"]; !rowsFollow || !isChange || !onlyNull(within+"before") || objects[within+"before"] {
			continue
		}
		for i, name := range slices.Clone(names) {
			if member, ok := strings.CutPrefix(name, within+"after."); ok {
				e := cols[i]
				e.samples = nil
				names, cols = append(names, within+"before."+member), append(cols, e)
			}
		}
	}
	in.names, in.cols = names, cols
	clear(in.at)
	for i, name := range names {
		in.at[name] = i
	}
}

// dropUnsupportedJSONMembers removes a member without a name from the inference. The scanner then skips it.
func (d *DetectedLayout) dropUnsupportedJSONMembers(in *typeInference) {
	var names []string
	var cols []columnTypeEvidence
	for i, name := range in.names {
		if name == "" {
			d.leftOut = append(d.leftOut, name)
			d.Warnings = append(d.Warnings, `field "" is left out, because a column needs a name`)
			continue
		}
		names, cols = append(names, name), append(cols, in.cols[i])
	}
	in.names, in.cols = names, cols
	clear(in.at)
	for i, name := range names {
		in.at[name] = i
	}
}
