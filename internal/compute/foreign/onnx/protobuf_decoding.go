package onnx

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill/internal/compute/foreign/onnx/onnxpb"
)

// This file converts the messages of a model file, which the caller has limited in size.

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

var errCut = errors.New("this is not an ONNX model, or it is cut off")

func readModel(b []byte) (m *model, err error) {
	var file onnxpb.Model
	err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, &file)
	g := file.GetGraph()
	switch {
	case err != nil || len(g.GetNode()) == 0 || len(file.GetOpsetImport()) == 0:
		return nil, errCut
	case len(file.GetFunctions()) > 0:
		return nil, errors.New("it defines its own functions: export it with onnxscript's or torch's optimizer, which inlines them")
	case len(g.GetSparseInitializer()) > 0:
		return nil, errors.New("it has sparse initializers, which are not supported")
	}
	m = &model{
		opsets: map[string]int64{}, meta: map[string]string{}, fixed: map[string]*tensor{}, nodes: make([]node, len(g.GetNode())),
		producer: file.GetProducerName(), version: file.GetProducerVersion(), inputs: readPorts(g.GetInput()), outputs: readPorts(g.GetOutput()),
	}
	for _, set := range file.GetOpsetImport() {
		m.opsets[normalizeDomain(set.GetDomain())] = set.GetVersion()
	}
	for _, entry := range file.GetMetadataProps() {
		m.meta[entry.GetKey()] = entry.GetValue()
	}
	for _, t := range g.GetInitializer() {
		if m.fixed[t.GetName()], err = readTensor(t); err != nil {
			return nil, err
		}
	}
	for i, n := range g.GetNode() {
		if m.nodes[i], err = readNode(n); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func normalizeDomain(domain string) string {
	if domain == "ai.onnx" {
		return ""
	}
	return domain
}

func readPorts(all []*onnxpb.ValueInfo) (ports []graphInputOrOutput) {
	for _, v := range all {
		t := v.GetType().GetTensorType()
		p := graphInputOrOutput{name: v.GetName(), kind: elementType(t.GetElemType())}
		for _, d := range t.GetShape().GetDim() {
			p.shape = append(p.shape, d.GetDimValue())
		}
		ports = append(ports, p)
	}
	return ports
}

func readNode(m *onnxpb.Node) (n node, err error) {
	n = node{op: m.GetOpType(), domain: normalizeDomain(m.GetDomain()), in: m.GetInput(), out: m.GetOutput(), attrs: map[string]attr{}}
	for _, given := range m.GetAttribute() {
		a := attr{
			f: given.GetF(), i: given.GetI(), s: given.GetS(), floats: given.GetFloats(), ints: given.GetInts(), strings: given.GetStrings(),
			graph: given.GetG() != nil || len(given.GetGraphs()) > 0,
		}
		if given.GetT() != nil {
			if a.t, err = readTensor(given.GetT()); err != nil {
				return n, err
			}
		}
		n.attrs[given.GetName()] = a
	}
	return n, nil
}

func readTensor(m *onnxpb.Tensor) (t *tensor, err error) {
	if len(m.GetExternalData()) > 0 || m.GetDataLocation() == 1 {
		return nil, fmt.Errorf("the weights %.80q are stored in a second file: write torch.onnx.export(model, x, 'model.onnx', external_data=False)", m.GetName())
	}
	t = &tensor{kind: elementType(m.GetDataType()), f: m.GetFloatData(), d: m.GetDoubleData(), i: slices.Concat(m.GetInt32Data(), m.GetInt64Data()), s: m.GetStringData()}
	const most = 1 << 29 // no file within the size limit can hold more elements
	count := int64(1)
	for _, d := range m.GetDims() {
		if d < 0 || d > most || count*d > most {
			return nil, fmt.Errorf("tensor %.80q has shape %v", m.GetName(), m.GetDims())
		}
		count *= d
		t.shape = append(t.shape, int(d))
	}
	if m.GetRawData() != nil {
		err = t.decodeRawData(m.GetRawData(), int(count))
	}
	if err == nil && t.len() != int(count) {
		err = fmt.Errorf("%d values", t.len())
	}
	if err != nil {
		return nil, fmt.Errorf("tensor %.80q of type %v and shape %v: %w", m.GetName(), t.kind, t.shape, err)
	}
	return t, nil
}

// decodeRawData decodes count little-endian values from raw.
func (t *tensor) decodeRawData(raw []byte, count int) (err error) {
	width := map[elementType]int{float: 4, double: 8, int32s: 4, int64s: 8, bools: 1}[t.kind]
	if width == 0 || len(raw) != width*count {
		return fmt.Errorf("%d bytes", len(raw))
	}
	switch t.kind {
	case float:
		t.f = make([]float32, count)
		_, err = binary.Decode(raw, binary.LittleEndian, t.f)
	case double:
		t.d = make([]float64, count)
		_, err = binary.Decode(raw, binary.LittleEndian, t.d)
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
	return err
}
