package graphfile

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"sync"
)

//go:embed ops.txt
var opsText string

// ops returns the table of ops.txt, which is parsed at first use.
var ops = sync.OnceValue(func() opTable { return parseOpTable(opsText) })

// opTable lists the ops that a graph may use, and the reasons for refusing others.
type opTable struct {
	allowed map[string]opSignature
	refused []opRefusalRule // reasons for refusing ops; the first match applies
}

// opSignature describes an op as in TensorFlow's op registry.
type opSignature struct {
	in, out []opArg
	attrs   []opAttribute
}

// An opArg describes an input or output of an op. Its type is either fixed or read from an attribute of the op.
//
// The three string fields name attributes of the op, or are empty. opArg.attr names the attribute that holds the type.
// opArg.list names one that holds a list of types, one per tensor. opArg.number names one that holds the number of tensors.
type opArg struct {
	fixed  uint64
	attr   string
	list   string
	number string
}

// opAttribute is one attribute of an op.
type opAttribute struct {
	name     string
	kind     string
	optional bool        // true if the attribute may be omitted; the next field then holds its default
	value    int64       // default of an attribute of kind int or type
	bounded  bool        // true if an int value, or the length of a list, has a minimum
	least    int64       // the minimum, if bounded is set
	types    dataTypeSet // allowed values of an attribute of kind type
	texts    []string    // allowed values of a string attribute; nil allows any
}

// A opRefusalRule holds the reason and the remedy for refusing ops whose name contains one of parts.
type opRefusalRule struct {
	parts        []string
	what, remedy string
}

// parseOpTable reads the table that python/scripts/graph_ops.py writes. A line is a # comment or one of
//
//	OP (INPUT,…) (OUTPUT,…) ATTRIBUTE …
//	refuse PART … | REASON | REMEDY
//
// The table is part of the program, so a malformed line panics.
func parseOpTable(text string) opTable {
	t := opTable{allowed: map[string]opSignature{}}
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); words[0] {
		case "#":
		case "refuse":
			cells := strings.Split(strings.Join(words[1:], " "), " | ")
			t.refused = append(t.refused, opRefusalRule{strings.Fields(cells[0]), cells[1], cells[2]})
		default:
			sig := opSignature{in: parseOpArgs(words[1]), out: parseOpArgs(words[2])}
			for _, word := range words[3:] {
				sig.attrs = append(sig.attrs, parseOpAttribute(word))
			}
			t.allowed[words[0]] = sig
		}
	}
	return t
}

// parseOpArgs reads a list of inputs or outputs. A number such as 3 is a tensor of that DataType. T is a tensor of the
// type in attribute T. T... is one tensor for each type in attribute T. N*T repeats T as many times as attribute N
// specifies.
func parseOpArgs(list string) []opArg {
	var args []opArg
	for word := range strings.FieldsFuncSeq(strings.Trim(list, "()"), func(r rune) bool { return r == ',' }) {
		var a opArg
		if number, rest, ok := strings.Cut(word, "*"); ok {
			a.number, word = number, rest
		}
		if name, ok := strings.CutSuffix(word, "..."); ok {
			a.list = name
		} else if dtype, err := strconv.ParseUint(word, 10, 64); err == nil {
			a.fixed = dtype
		} else {
			a.attr = word
		}
		args = append(args, a)
	}
	return args
}

// parseOpAttribute reads NAME:KIND, followed by any of :optional, :default=N, :least=N, :types=MASK
// and :texts=A,B.
func parseOpAttribute(word string) opAttribute {
	number := func(s string) int64 {
		n, err := strconv.ParseInt(s, 0, 64)
		if err != nil {
			panic(fmt.Sprintf("ops.txt: attribute %s: %v", word, err))
		}
		return n
	}
	parts := strings.Split(word, ":")
	a := opAttribute{name: parts[0], kind: parts[1]}
	for _, part := range parts[2:] {
		switch key, value, _ := strings.Cut(part, "="); key {
		case "optional":
			a.optional = true
		case "default":
			a.optional, a.value = true, number(value)
		case "least":
			a.bounded, a.least = true, number(value)
		case "types":
			a.types = dataTypeSet(number(value))
		case "texts":
			a.texts = strings.Split(value, ",")
		default:
			panic(fmt.Sprintf("ops.txt: attribute %s: unknown key %q", word, key))
		}
	}
	return a
}
