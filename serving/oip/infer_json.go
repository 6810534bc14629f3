package oip

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/tensor"
	source "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// maxInputs limits the number of inputs, and of outputs, while a request is parsed.
const maxInputs = 4096

// httpRequest is a request with the options that determine the encoding of its HTTP response.
type httpRequest struct {
	request
	id              string
	binaryOutput    bool  // value of the parameter binary_data_output: outputs are binary by default
	binaryPerOutput []int // value of the parameter binary_data for each requested output: 1 for true, 0 for false, -1 if it is not given
}

// isBinaryOutput reports whether output i of the response must be binary.
func (r *httpRequest) isBinaryOutput(i int) bool {
	if i < len(r.binaryPerOutput) && r.binaryPerOutput[i] >= 0 {
		return r.binaryPerOutput[i] == 1
	}
	return r.binaryOutput
}

// parseInferRequest parses the body of an inference request. If the header Inference-Header-Content-Length is set, it gives
// the length of the JSON, which is followed by binary tensors in input order.
func parseInferRequest(body []byte, header []string) (*httpRequest, error) {
	text, rest := body, []byte(nil)
	switch len(header) {
	case 0:
	case 1:
		n, err := strconv.ParseUint(header[0], 10, 63)
		if err != nil || n > uint64(len(body)) {
			return nil, tidemill.Invalid("header "+headerLength+" is %s", "it is the length of the JSON at the body's start", serving.Quote(header[0]))
		}
		if n == 0 {
			return nil, tidemill.Invalid("a body without JSON", "describe the inputs in JSON before the binary data")
		}
		text, rest = body[:n], body[n:]
	default:
		return nil, tidemill.Invalid("header "+headerLength+" is given %d times", "", len(header))
	}
	req := &httpRequest{}
	p := parser{Reader: jsonread.New(text), req: req}
	if p.Next() != '{' {
		return nil, p.ErrorAtOffset("the body is an object with inputs")
	}
	if err := p.Object(p.parseTopLevelField); err != nil {
		return nil, err
	}
	if err := p.End(); err != nil {
		return nil, err
	}
	if !p.inputs {
		return nil, tidemill.Invalid("the request has no inputs", "send {\"inputs\": [{\"name\": …, \"shape\": …, \"datatype\": …, \"data\": …}]}")
	}
	for i, size := range p.sizes {
		if size < 0 {
			continue
		}
		t := &req.call.Inputs[i]
		if size > int64(len(rest)) {
			return nil, tidemill.Invalid("input %s has binary_data_size %d, and %d bytes are left in the body", "", serving.Quote(t.Name), size, len(rest))
		}
		t.Raw, rest = rest[:size:size], rest[size:]
	}
	if len(rest) > 0 {
		return nil, tidemill.Invalid("%d bytes are left in the body after the inputs' binary data", "", len(rest))
	}
	return req, nil
}

// parser reads the JSON of an infer request.
type parser struct {
	jsonread.Reader
	req    *httpRequest
	inputs bool
	sizes  []int64 // size of each input's binary data; -1 if it has none
}

func (p *parser) parseTopLevelField(key string) (err error) {
	switch key { // some clients send null for omitted fields
	case "id", "parameters", "outputs":
		if p.ConsumeLiteral("null") {
			return nil
		}
	}
	switch key {
	case "id":
		p.req.id, err = p.Text()
	case "parameters":
		err = p.Object(func(name string) error {
			value, err := p.parseParameter()
			if err != nil {
				return err
			}
			if name == "binary_data_output" {
				p.req.binaryOutput = value.b
			}
			return p.req.applyParameter(name, value)
		})
	case "inputs":
		p.inputs = true
		err = p.Array(func(i int) error {
			if i >= maxInputs {
				return p.ErrorAtOffset("more than 4096 inputs")
			}
			return p.parseInputTensor()
		})
	case "outputs":
		err = p.Array(func(i int) error {
			if i >= maxInputs {
				return p.ErrorAtOffset("more than 4096 outputs")
			}
			return p.parseRequestedOutput()
		})
	default:
		_, err = p.Skip()
	}
	return err
}

func (p *parser) parseInputTensor() error {
	t, size := serving.Input{}, int64(-1)
	err := p.Object(func(key string) (err error) {
		switch key {
		case "name":
			t.Name, err = p.Text()
		case "datatype":
			t.Datatype, err = p.Text()
		case "shape":
			t.Shape = []int64{}
			err = p.Array(func(i int) error {
				if i >= 8 {
					return p.ErrorAtOffset("more than 8 dimensions")
				}
				d, err := p.Int()
				t.Shape = append(t.Shape, d)
				return err
			})
		case "data":
			t.JSON, err = p.Skip()
		case "parameters":
			if p.ConsumeLiteral("null") {
				return nil
			}
			err = p.Object(func(name string) error {
				value, err := p.parseParameter()
				if name == "shared_memory_region" {
					return errShared
				}
				if err == nil && name == paramNulls {
					if value.kind != 's' {
						return p.ErrorAtOffset("nulls is a text with the positions of missing elements, as in 0,5")
					}
					t.Nulls = value.s
				}
				t.Omitted = t.Omitted || (name == paramOmitted && value.b)
				t.ForLog = t.ForLog || (name == paramForLog && value.b)
				if err == nil && name == paramLengths {
					if value.kind != 's' {
						return p.ErrorAtOffset("lengths is a text with the length of each row's list, as in 2,0,3")
					}
					t.Lengths = value.s
				}
				if err == nil && name == "binary_data_size" {
					if value.kind != 'i' || value.i < 0 {
						return p.ErrorAtOffset("binary_data_size is a number of bytes ≥ 0")
					}
					size = value.i
				}
				return err
			})
		default:
			_, err = p.Skip()
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case t.JSON != nil && size >= 0:
		return tidemill.Invalid("input %s has data and binary_data_size", "send one of them", serving.Quote(t.Name))
	case t.Datatype == "":
		return errNoDatatype(t.Name)
	case t.JSON == nil && size < 0:
		return tidemill.Invalid("input %s has no data", "send data, or binary_data_size with the bytes behind the JSON", serving.Quote(t.Name))
	}
	p.req.call.Inputs = append(p.req.call.Inputs, t)
	p.sizes = append(p.sizes, size)
	return nil
}

func (p *parser) parseRequestedOutput() error {
	name, binary := "", -1
	err := p.Object(func(key string) (err error) {
		switch key {
		case "name":
			name, err = p.Text()
		case "parameters":
			if p.ConsumeLiteral("null") {
				return nil
			}
			err = p.Object(func(key string) error {
				value, err := p.parseParameter()
				if err != nil || key != "binary_data" {
					return cmp.Or(err, p.req.applyOutputParameter(key, value))
				}
				if value.kind != 'b' {
					return p.ErrorAtOffset("binary_data is true or false")
				}
				binary = 0
				if value.b {
					binary = 1
				}
				return nil
			})
		default:
			_, err = p.Skip()
		}
		return err
	})
	p.req.outputs = append(p.req.outputs, name)
	p.req.binaryPerOutput = append(p.req.binaryPerOutput, binary)
	return err
}

// parseParameter reads the value of a parameter. A value of a type that the protocol does not define gets kind 0.
func (p *parser) parseParameter() (parameter, error) {
	switch c := p.Next(); {
	case c == 't' || c == 'f':
		b, err := p.Bool()
		return parameter{kind: 'b', b: b}, err
	case c == '"':
		s, err := p.Text()
		return parameter{kind: 's', s: s}, err
	case c == '-' || c >= '0' && c <= '9':
		text, whole, err := p.Number()
		if i, perr := strconv.ParseInt(string(text), 10, 64); err == nil && whole && perr == nil {
			return parameter{kind: 'i', i: i}, nil
		}
		return parameter{kind: 'f', s: string(text)}, err
	}
	text, err := p.Skip()
	return parameter{s: string(text)}, err
}

// encodeInferResponse encodes a response as JSON, followed by the outputs that were requested in binary form.
func encodeInferResponse(req *httpRequest, a *inferResult) (head, tail []byte, err error) {
	b := append([]byte(`{"model_name":`), quoteJSON(a.Model)...)
	b = append(b, `,"model_version":"`...)
	b = strconv.AppendInt(b, a.Version, 10)
	b = append(b, '"')
	if all := a.parameters(); all != nil || a.Cut != "" {
		b = append(b, `,"parameters":{`...)
		if a.Cut != "" {
			b = append(append(append(b, `"`+paramCut+`":"`...), a.Cut...), '"')
		}
		for i, name := range slices.Sorted(maps.Keys(all)) {
			if i > 0 || a.Cut != "" {
				b = append(b, ',')
			}
			b = append(append(b, quoteJSON(name)...), ':')
			if isBoolParam(name) {
				b = strconv.AppendBool(b, all[name] != 0)
			} else {
				b = strconv.AppendInt(b, all[name], 10)
			}
		}
		b = append(b, '}')
	}
	if req.id != "" {
		b = append(append(b, `,"id":`...), quoteJSON(req.id)...)
	}
	b = append(b, `,"outputs":[`...)
	for i, name := range a.outputNames() {
		if i > 0 {
			b = append(b, ',')
		}
		var raw []byte
		made, nulls := a.extraOutput(name), ""
		if made != nil {
			b = append(append(b, `{"name":`...), quoteJSON(name)...)
			b = append(b, `,"datatype":"`+made.Datatype+`","shape":[`...)
			b = appendShape(b, made.Shape(a.Rows))
			raw, nulls = made.Raw, made.Nulls
		} else {
			b = append(b, `{"name":"`+serving.OutputName+`","datatype":"`+a.datatype()+`","shape":[`...)
			b = appendShape(b, a.shape())
		}
		b = append(b, ']')
		parameters := a.outputParameters(made)
		if parameters != nil && !req.isBinaryOutput(i) {
			b = append(appendParameters(append(b, `,"parameters":{`...), parameters), '}')
		}
		switch {
		case req.isBinaryOutput(i):
			if made == nil {
				raw = a.rawPredictions()
			}
			b = append(b, `,"parameters":{"binary_data_size":`...)
			b = strconv.AppendInt(b, int64(len(raw)), 10)
			if nulls != "" {
				b = append(b, `,"nulls":"`+nulls+`"`...)
			}
			if parameters != nil {
				b = appendParameters(append(b, ','), parameters)
			}
			b = append(b, `}}`...)
			tail = append(tail, raw...)
		case made != nil:
			b = append(b, `,"data":[`...)
			if b, err = appendExtraOutput(b, made, a.Rows); err != nil {
				return nil, nil, err
			}
			b = append(b, `]}`...)
		default:
			b = append(a.appendData(append(b, `,"data":[`...)), `]}`...)
		}
	}
	return append(b, `]}`...), tail, nil
}

func appendShape(b []byte, shape []int64) []byte {
	for i, d := range shape {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, d, 10)
	}
	return b
}

// namesAsJSONArray returns names as a JSON array.
func namesAsJSONArray(names []string) string {
	b, err := json.Marshal(names)
	if err != nil { // cannot happen, because strings always marshal
		panic(err)
	}
	return string(b)
}

// outputParameters returns the name and value of each parameter that describes the elements of an output. m is nil for
// the prediction.
func (r *inferResult) outputParameters(m *serving.Made) [][2]string {
	switch {
	case m == nil && r.Outputs > 1 && r.labels == nil && r.Classes != nil:
		return [][2]string{{paramClassNames, namesAsJSONArray(r.Classes)}}
	case m == nil || m.Columns == nil:
		return nil
	}
	all := [][2]string{{paramColumns, namesAsJSONArray(m.Columns)}}
	if m.Classes != nil {
		all = append(all, [2]string{paramClassNames, namesAsJSONArray(m.Classes)})
	}
	if m.Background != "" {
		all = append(all, [2]string{paramBackground, m.Background})
	}
	return all
}

// appendParameters appends name-value pairs as members of a JSON object.
func appendParameters(b []byte, all [][2]string) []byte {
	for i, p := range all {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, `"`+p[0]+`":`...), quoteJSON(p[1])...)
	}
	return b
}

// appendExtraOutput appends the elements of an extra output as JSON.
func appendExtraOutput(b []byte, m *serving.Made, rows int) ([]byte, error) {
	col, err := tensor.Decode(m.Datatype, m.Raw, m.Nulls, m.Elements(rows))
	if err != nil {
		return nil, err
	}
	defer col.Release()
	for i := range col.Len() {
		if i > 0 {
			b = append(b, ',')
		}
		b = source.AppendJSONValue(b, col, i)
	}
	return b, nil
}

// appendData writes the elements of the prediction.
func (r *inferResult) appendData(b []byte) []byte {
	for i, l := range r.labels {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, quoteJSON(l)...)
	}
	for i, x := range r.Values {
		if r.labels != nil {
			break
		}
		if i > 0 {
			b = append(b, ',')
		}
		if r.Offset != 0 {
			b = strconv.AppendFloat(b, r.Offset+float64(x), 'f', -1, 64)
		} else {
			b = appendFloat(b, x)
		}
	}
	return b
}

// appendFloat appends the shortest text that parses back to x, which must be finite.
func appendFloat(b []byte, x float32) []byte {
	format := byte('f')
	if a := math.Abs(float64(x)); a != 0 && (a < 1e-6 || a >= 1e21) {
		format = 'e'
	}
	return strconv.AppendFloat(b, float64(x), format, -1, 32)
}

func quoteJSON(s string) []byte {
	b, err := json.Marshal(s)
	if err != nil { // cannot happen, because a string always marshals
		panic(err)
	}
	return b
}
