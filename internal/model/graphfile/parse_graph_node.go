package graphfile

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Limits of a graph.
const (
	maxNodes     = 100_000
	maxInputs    = 4096 // maximum number of inputs of a node
	maxText      = 1024 // maximum length of a name or a text attribute, in bytes
	maxConstants = 256 << 20
)

// node is a node of the graph.
type node struct {
	name    string
	op      string
	inputs  []nodeInput // data inputs, followed by control inputs
	attrs   map[string]attrValue
	outputs []uint64 // TensorFlow DataType of each output
}

// A nodeInput is an input of a node. It refers to an output of another node, or has output -1 for a control dependency.
type nodeInput struct {
	node   int
	output int
	name   string // name of the input as written in the GraphDef
}

// attrValue is the value of an attribute.
type attrValue struct {
	kind  string
	int   int64    // value of an attribute of kind int, type or bool
	types []uint64 // value of an attribute of kind list(type)
	count int      // number of elements of a list
	text  string
	shape shape
	known bool // true if the shape's rank is known
	value tensorMetadata
}

// parseNode reads a NodeDef. Its inputs are not resolved yet.
func parseNode(b []byte) (*node, error) {
	n := &node{attrs: map[string]attrValue{}}
	err := forEachField(b, func(f protoField) error {
		d, err := f.bytes()
		if err != nil {
			return err
		}
		switch f.Number {
		case 1:
			n.name = string(d)
		case 2:
			n.op = string(d)
		case 3:
			if len(n.inputs) >= maxInputs {
				return fmt.Errorf("it has more than %d inputs", maxInputs)
			}
			n.inputs = append(n.inputs, nodeInput{name: string(d)})
		case 4:
			if len(d) > 0 {
				return fmt.Errorf("it requests device %.100q", d)
			}
		case 5:
			return n.parseAttr(d)
		default:
			return f.unknownFieldError()
		}
		return nil
	})
	return n, err
}

// parseAttr reads an entry of a NodeDef's attributes.
func (n *node) parseAttr(b []byte) error {
	var name string
	var body []byte
	err := forEachField(b, func(f protoField) error {
		d, err := f.bytes()
		if err != nil {
			return err
		}
		switch f.Number {
		case 1:
			name = string(d)
		case 2:
			body = d
		default:
			return f.unknownFieldError()
		}
		return nil
	})
	if err != nil {
		return err
	}
	if _, twice := n.attrs[name]; twice {
		return fmt.Errorf("attribute %.100q appears twice", name)
	}
	v, err := parseAttrValue(body)
	if err != nil {
		return fmt.Errorf("attribute %.100q: %w", name, err)
	}
	n.attrs[name] = v
	return nil
}

// parseAttrValue reads an AttrValue.
func parseAttrValue(b []byte) (attrValue, error) {
	var v attrValue
	err := forEachField(b, func(f protoField) error {
		if v.kind != "" {
			return fmt.Errorf("it has two values")
		}
		switch f.Number {
		case 3, 5, 6:
			x, err := f.varint()
			if err != nil {
				return err
			}
			v.kind = map[int]string{3: "int", 5: "bool", 6: "type"}[int(f.Number)]
			v.int = int64(x)
			return nil
		case 4:
			if f.Kind != protowire.Fixed32Type {
				return fmt.Errorf("field 4 is not a float")
			}
			v.kind = "float"
			if x := float64(math.Float32frombits(uint32(f.Bits))); math.IsNaN(x) || math.IsInf(x, 0) {
				return fmt.Errorf("it is %v", x)
			}
			return nil
		}
		d, err := f.bytes()
		if err != nil {
			return err
		}
		switch f.Number {
		case 1:
			return v.parseList(d)
		case 2:
			v.kind, v.text = "string", string(d)
			if len(d) > maxText || !utf8.Valid(d) {
				return fmt.Errorf("its text of %d bytes is too long or not valid UTF-8", len(d))
			}
			return nil
		case 7:
			v.kind = "shape"
			v.shape, err = parseShape(d, false)
			v.known = v.shape != nil
			return err
		case 8:
			v.kind = "tensor"
			v.value, err = parseTensor(d)
			return err
		case 10:
			return fmt.Errorf("it names a function")
		case 9:
			return fmt.Errorf("it is a placeholder of a function")
		}
		return f.unknownFieldError()
	})
	if err == nil && v.kind == "" {
		// Even an empty list is encoded, as an empty message in field 1. So a message without fields has no value.
		err = fmt.Errorf("it has no value")
	}
	return v, err
}

// parseList reads an AttrValue.ListValue. An empty list is valid for any element type.
func (v *attrValue) parseList(b []byte) error {
	v.kind = "list"
	return forEachField(b, func(f protoField) error {
		kind := map[int]string{2: "string", 3: "int", 4: "float", 5: "bool", 6: "type", 7: "shape"}[int(f.Number)]
		switch kind = "list(" + kind + ")"; {
		case f.Number == 8 || f.Number == 9:
			return fmt.Errorf("it is a list of tensors or functions")
		case kind == "list()":
			return f.unknownFieldError()
		case v.kind != "list" && v.kind != kind:
			return fmt.Errorf("its list has values of two types")
		}
		v.kind = kind
		if f.Number == 2 || f.Number == 7 {
			v.count++
			_, err := f.bytes()
			return err
		}
		width := 0
		if f.Number == 4 {
			width = 4
		}
		return f.forEachRepeated(width, maxInputs, func(x uint64) {
			v.count++
			if f.Number == 6 {
				v.types = append(v.types, x)
			}
		})
	})
}

// checkAttrs validates n's attributes against its op's signature, and fills in the defaults of omitted ones.
func (n *node) checkAttrs(sig *opSignature) error {
	known := make(map[string]bool, len(sig.attrs))
	for i := range sig.attrs {
		a := &sig.attrs[i]
		known[a.name] = true
		v, ok := n.attrs[a.name]
		if !ok {
			if !a.optional {
				return fmt.Errorf("attribute %s is missing", a.name)
			}
			if a.kind == "int" || a.kind == "type" {
				n.attrs[a.name] = attrValue{kind: a.kind, int: a.value}
			}
			continue
		}
		if err := a.check(v); err != nil {
			return fmt.Errorf("attribute %s: %w", a.name, err)
		}
	}
	for name := range n.attrs {
		if !known[name] {
			return fmt.Errorf("op %s has no attribute %.100q", n.op, name)
		}
	}
	if v, ok := n.attrs[fatal[n.op]]; ok && v.int != 0 {
		return fmt.Errorf("attribute %s is %d: only 0 is supported, because TensorFlow crashes if it cannot determine a rank", fatal[n.op], v.int)
	}
	return nil
}

// fatal lists, by op, an attribute from which TensorFlow computes a rank without checking it. A value other than 0 can
// crash the process.
var fatal = map[string]string{"GatherV2": "batch_dims"}

// check returns an error if v is not a valid value for attribute a.
func (a *opAttribute) check(v attrValue) error {
	list := strings.HasPrefix(a.kind, "list(")
	switch {
	case v.kind != a.kind && !(list && v.kind == "list"):
		return fmt.Errorf("it is a %s instead of a %s", v.kind, a.kind)
	case a.kind == "type" && !a.types.has(uint64(v.int)):
		return fmt.Errorf("it is %s, which the op does not take here", typeName(uint64(v.int)))
	case a.kind == "int" && a.bounded && v.int < a.least:
		return fmt.Errorf("it is %d, less than %d", v.int, a.least)
	case list && a.bounded && int64(v.count) < a.least:
		return fmt.Errorf("it has %d values, fewer than %d", v.count, a.least)
	case a.kind == "string" && a.texts != nil && !slices.Contains(a.texts, v.text):
		return fmt.Errorf("it is %q, and may be %s", v.text, strings.Join(a.texts, ", "))
	}
	for _, d := range v.types {
		if !a.types.has(d) {
			return fmt.Errorf("it has %s, which the op does not take here", typeName(d))
		}
	}
	return nil
}

// resolveArgTypes returns the type of each of args, resolved with n's attributes.
func (n *node) resolveArgTypes(args []opArg) ([]uint64, error) {
	var out []uint64
	for _, a := range args {
		switch {
		case a.list != "":
			out = append(out, n.attrs[a.list].types...)
			continue
		case a.attr != "":
			a.fixed = uint64(n.attrs[a.attr].int)
		}
		count := int64(1)
		if a.number != "" {
			count = n.attrs[a.number].int
		}
		if count < 0 || int64(len(out))+count > maxInputs {
			return nil, fmt.Errorf("it has more than %d inputs or outputs", maxInputs)
		}
		for range count {
			out = append(out, a.fixed)
		}
	}
	return out, nil
}

// splitTensorName splits NODE:OUTPUT; a missing output is 0.
func splitTensorName(s string) (node string, output int, ok bool) {
	node, num, found := strings.Cut(s, ":")
	if !found {
		return s, 0, s != ""
	}
	k, err := strconv.ParseUint(num, 10, 16)
	if err != nil || num != strconv.FormatUint(k, 10) {
		return "", 0, false
	}
	return node, int(k), node != ""
}

// isValidNodeName reports whether TensorFlow accepts s as a node name.
func isValidNodeName(s string) bool {
	if s == "" || len(s) > maxText {
		return false
	}
	for i := range len(s) {
		c := s[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '.':
		case i > 0 && strings.IndexByte("_/\\>-", c) >= 0:
		default:
			return false
		}
	}
	return true
}
