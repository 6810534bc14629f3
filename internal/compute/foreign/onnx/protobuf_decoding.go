package onnx

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill/internal/text/protofields"
)

// This file decodes the messages of onnx.proto that inference needs. Field numbers are the ones in onnx.proto.

type model struct {
	opsets   map[string]int64 // opset version by domain; the domain "" is ai.onnx
	producer string
	version  string
	meta     map[string]string
	nodes    []node
	fixed    map[string]*tensor // the graph's initializers (constant tensors), by name
	inputs   []graphInputOrOutput
	outputs  []graphInputOrOutput
}

// graphInputOrOutput is an input or an output of the graph.
type graphInputOrOutput struct {
	name  string
	kind  elementType // element type; 0 if the port is not a tensor
	shape []int64
}

type node struct {
	op, domain string
	in, out    []string
	attrs      map[string]attr
}

type attr struct {
	f       float32
	i       int64
	s       string
	t       *tensor
	floats  []float32
	ints    []int64
	strings []string
	graph   bool
}

// protoField is one field of a protobuf message.
type protoField struct{ protofields.Field }

// forEachProtoField calls f for each field of a protobuf message.
func forEachProtoField(b []byte, f func(protoField) error) error {
	err := protofields.Each(b, func(v protofields.Field) error { return f(protoField{v}) })
	if errors.Is(err, protofields.ErrCut) {
		return errCut
	}
	return err
}

var errCut = errors.New("this is not an ONNX model, or it is cut off")

func readModel(b []byte) (*model, error) {
	m := &model{opsets: map[string]int64{}, meta: map[string]string{}, fixed: map[string]*tensor{}}
	err := forEachProtoField(b, func(f protoField) error {
		switch f.Number {
		case 2:
			m.producer = string(f.Bytes)
		case 3:
			m.version = string(f.Bytes)
		case 7:
			return m.readGraph(f.Bytes)
		case 8:
			var domain string
			var version int64
			err := forEachProtoField(f.Bytes, func(f protoField) error {
				switch f.Number {
				case 1:
					domain = string(f.Bytes)
				case 2:
					version = int64(f.Bits)
				}
				return nil
			})
			m.opsets[normalizeDomain(domain)] = version
			return err
		case 14:
			var pair [3]string
			err := forEachProtoField(f.Bytes, func(f protoField) error {
				if f.Number == 1 || f.Number == 2 {
					pair[f.Number] = string(f.Bytes)
				}
				return nil
			})
			m.meta[pair[1]] = pair[2]
			return err
		case 25:
			return errors.New("it defines its own functions: export it with onnxscript's or torch's optimizer, which inlines them")
		}
		return nil
	})
	if err == nil && (len(m.nodes) == 0 || len(m.opsets) == 0) {
		err = errCut
	}
	return m, err
}

func normalizeDomain(domain string) string {
	if domain == "ai.onnx" {
		return ""
	}
	return domain
}

func (m *model) readGraph(b []byte) error {
	return forEachProtoField(b, func(f protoField) error {
		switch f.Number {
		case 1:
			n, err := readNode(f.Bytes)
			m.nodes = append(m.nodes, n)
			return err
		case 5:
			name, t, err := readTensor(f.Bytes)
			m.fixed[name] = t
			return err
		case 15:
			return errors.New("it has sparse initializers, which are not supported")
		case 11:
			p, err := readGraphInputOrOutput(f.Bytes)
			m.inputs = append(m.inputs, p)
			return err
		case 12:
			p, err := readGraphInputOrOutput(f.Bytes)
			m.outputs = append(m.outputs, p)
			return err
		}
		return nil
	})
}

func readNode(b []byte) (node, error) {
	n := node{attrs: map[string]attr{}}
	err := forEachProtoField(b, func(f protoField) error {
		switch f.Number {
		case 1:
			n.in = append(n.in, string(f.Bytes))
		case 2:
			n.out = append(n.out, string(f.Bytes))
		case 4:
			n.op = string(f.Bytes)
		case 7:
			n.domain = normalizeDomain(string(f.Bytes))
		case 5:
			return n.readAttr(f.Bytes)
		}
		return nil
	})
	return n, err
}

func (n *node) readAttr(b []byte) error {
	var a attr
	var name string
	err := forEachProtoField(b, func(f protoField) (err error) {
		switch f.Number {
		case 1:
			name = string(f.Bytes)
		case 2:
			a.f = math.Float32frombits(uint32(f.Bits))
		case 3:
			a.i = int64(f.Bits)
		case 4:
			a.s = string(f.Bytes)
		case 5:
			_, a.t, err = readTensor(f.Bytes)
		case 6, 11:
			a.graph = true
		case 7:
			a.floats = f.floats(a.floats)
		case 8:
			a.ints, err = f.varints(a.ints)
		case 9:
			a.strings = append(a.strings, string(f.Bytes))
		}
		return err
	})
	n.attrs[name] = a
	return err
}

// floats appends the field's value, which is a single float or a packed list of floats.
func (f *protoField) floats(to []float32) []float32 {
	if f.Kind == protowire.Fixed32Type {
		return append(to, math.Float32frombits(uint32(f.Bits)))
	}
	for b := f.Bytes; len(b) >= 4; b = b[4:] {
		to = append(to, math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return to
}

func (f *protoField) doubles(to []float64) []float64 {
	if f.Kind == protowire.Fixed64Type {
		return append(to, math.Float64frombits(f.Bits))
	}
	for b := f.Bytes; len(b) >= 8; b = b[8:] {
		to = append(to, math.Float64frombits(binary.LittleEndian.Uint64(b)))
	}
	return to
}

func (f *protoField) varints(to []int64) ([]int64, error) {
	if f.Kind == protowire.VarintType {
		return append(to, int64(f.Bits)), nil
	}
	for b := f.Bytes; len(b) > 0; {
		x, n := protowire.ConsumeVarint(b)
		if n < 0 {
			return nil, errCut
		}
		to, b = append(to, int64(x)), b[n:]
	}
	return to, nil
}

func readTensor(b []byte) (name string, t *tensor, err error) {
	t = &tensor{}
	var dims []int64
	var raw []byte
	external, isRaw := false, false
	err = forEachProtoField(b, func(f protoField) (err error) {
		switch f.Number {
		case 1:
			dims, err = f.varints(dims)
		case 2:
			t.kind = elementType(f.Bits)
		case 4:
			t.f = f.floats(t.f)
		case 5, 7:
			t.i, err = f.varints(t.i)
		case 6:
			t.s = append(t.s, string(f.Bytes))
		case 8:
			name = string(f.Bytes)
		case 9:
			raw, isRaw = f.Bytes, true
		case 10:
			t.d = f.doubles(t.d)
		case 13:
			external = true
		case 14:
			external = external || f.Bits == 1
		}
		return err
	})
	switch {
	case err != nil:
		return name, nil, err
	case external:
		return name, nil, fmt.Errorf("the weights %.80q are stored in a second file: write torch.onnx.export(model, x, 'model.onnx', external_data=False)", name)
	}
	const most = 1 << 29 // no file within the size limit can hold more elements
	count := int64(1)
	for _, d := range dims {
		if d < 0 || d > most || count*d > most {
			return name, nil, fmt.Errorf("tensor %.80q has shape %v", name, dims)
		}
		count *= d
		t.shape = append(t.shape, int(d))
	}
	if isRaw {
		err = t.decodeRawData(raw, int(count))
	}
	if err == nil && t.len() != int(count) {
		err = fmt.Errorf("%d values", t.len())
	}
	if err != nil {
		return name, nil, fmt.Errorf("tensor %.80q of type %v and shape %v: %w", name, t.kind, t.shape, err)
	}
	return name, t, nil
}

// decodeRawData decodes count little-endian values from raw.
func (t *tensor) decodeRawData(raw []byte, count int) error {
	width := map[elementType]int{float: 4, double: 8, int32s: 4, int64s: 8, bools: 1}[t.kind]
	if width == 0 || len(raw) != width*count {
		return fmt.Errorf("%d bytes", len(raw))
	}
	all := protoField{protofields.Field{Bytes: raw}}
	switch t.kind {
	case float:
		t.f = all.floats(make([]float32, 0, count))
	case double:
		t.d = all.doubles(make([]float64, 0, count))
	default:
		t.i = make([]int64, count)
		for i := range t.i {
			switch width {
			case 8:
				t.i[i] = int64(binary.LittleEndian.Uint64(raw[8*i:]))
			case 4:
				t.i[i] = int64(int32(binary.LittleEndian.Uint32(raw[4*i:])))
			default:
				t.i[i] = int64(raw[i])
			}
		}
	}
	return nil
}

func readGraphInputOrOutput(b []byte) (graphInputOrOutput, error) {
	var p graphInputOrOutput
	err := forEachProtoField(b, func(f protoField) error {
		if f.Number == 1 {
			p.name = string(f.Bytes)
		}
		if f.Number != 2 {
			return nil
		}
		return forEachProtoField(f.Bytes, func(f protoField) error { // field 2 is a TypeProto message
			if f.Number != 1 { // not a tensor but a sequence or a map, such as the output of ZipMap
				return nil
			}
			return forEachProtoField(f.Bytes, p.readType)
		})
	})
	return p, err
}

// readType reads one field of a tensor type: the element type or the shape. A dimension of -1 means any size.
func (p *graphInputOrOutput) readType(f protoField) error {
	if f.Number == 1 {
		p.kind = elementType(f.Bits)
	}
	if f.Number != 2 {
		return nil
	}
	return forEachProtoField(f.Bytes, func(f protoField) error {
		d := int64(-1)
		err := forEachProtoField(f.Bytes, func(f protoField) error {
			if f.Number == 1 {
				d = int64(f.Bits)
			}
			return nil
		})
		p.shape = append(p.shape, d)
		return err
	})
}
