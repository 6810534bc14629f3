package oip

import (
	"encoding/binary"
	"math"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill/serving"
)

// fastRequestDecoder is a fast decoder for the common form of a request: binary tensors without parameters. For a row with
// many columns, the generated decoder takes longer than the prediction. fastRequestDecoder reuses the previous request's names
// if they are unchanged, and does not copy values.
type fastRequestDecoder struct {
	req    request
	shapes []int64
}

// Field numbers of ModelInferRequest, ModelInferResponse and their tensors.
const (
	fieldModel, fieldVersion, fieldID = 1, 2, 3
	fieldTensors                      = 5 // inputs of a request, or outputs of a response
	fieldRequestRaw, fieldAnswerRaw   = 7, 6

	fieldName, fieldDatatype, fieldShape = 1, 2, 3

	fieldOutputParameters = 4
	fieldAnswerParameters = 4
	fieldKey, fieldValue  = 1, 2 // key and value of a map entry
	fieldText             = 3    // string value of an InferParameter
)

// read decodes a ModelInferRequest, and retains b. It returns false for an unusual or invalid request, which requestFromProto
// must then handle.
func (u *fastRequestDecoder) read(b []byte) bool {
	old := u.req.call
	inputs, raw := old.Inputs[:0], 0
	u.shapes = u.shapes[:0]
	u.req = request{call: serving.Call{Inputs: inputs}} // reset the request even if decoding fails
	c := &u.req.call
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || kind != protowire.BytesType {
			return false
		}
		v, m := protowire.ConsumeBytes(b[n:])
		if m < 0 {
			return false
		}
		b = b[n+m:]
		var ok bool
		switch field {
		case fieldModel:
			c.Model, ok = toStringReusingOld(old.Model, v)
		case fieldVersion:
			c.Version, ok = toStringReusingOld(old.Version, v)
		case fieldID:
			c.ID, ok = toStringReusingOld("", v)
		case fieldTensors:
			if raw > 0 || len(inputs) == maxInputs {
				return false
			}
			if len(inputs) < cap(inputs) {
				inputs = inputs[:len(inputs)+1] // keeps the previous request's names for reuse
			} else {
				inputs = append(inputs, serving.Input{})
			}
			ok = u.decodeInput(&inputs[len(inputs)-1], v)
		case fieldRequestRaw:
			if ok = raw < len(inputs); ok {
				inputs[raw].Raw = v
				raw++
			}
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	c.Inputs = inputs
	return raw > 0 && raw == len(inputs)
}

// decodeInput decodes one input, except for its values.
func (u *fastRequestDecoder) decodeInput(in *serving.Input, b []byte) bool {
	name, datatype := in.Name, in.Datatype
	*in = serving.Input{}
	from := len(u.shapes)
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || kind != protowire.BytesType {
			return false
		}
		v, m := protowire.ConsumeBytes(b[n:])
		if m < 0 {
			return false
		}
		b = b[n+m:]
		ok := true
		switch field {
		case fieldName:
			in.Name, ok = toStringReusingOld(name, v)
		case fieldDatatype:
			in.Datatype, ok = toStringReusingOld(datatype, v)
		case fieldShape:
			for len(v) > 0 && ok {
				d, n := protowire.ConsumeVarint(v)
				if ok = n > 0; ok {
					u.shapes = append(u.shapes, int64(d))
					v = v[n:]
				}
			}
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	in.Shape = u.shapes[from:len(u.shapes):len(u.shapes)]
	return in.Datatype != ""
}

// toStringReusingOld converts v to a string, reusing old if it is equal. It also reports whether the string is valid UTF-8.
func toStringReusingOld(old string, v []byte) (string, bool) {
	if old == string(v) {
		return old, true
	}
	return string(v), utf8.Valid(v)
}

// encodeResponse encodes predictions as a ModelInferResponse with raw contents. The only response parameter that it supports
// is paramCut, the offsets that live updates have reached.
func (r *inferResult) encodeResponse(id string) []byte {
	var shape, version [20]byte
	dims := shape[:0]
	for _, d := range r.shape() {
		dims = protowire.AppendVarint(dims, uint64(d))
	}
	texts := func(b []byte, field protowire.Number, v string) []byte {
		return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), v)
	}
	// parameter appends a map entry with a key and a string parameter.
	parameter := func(b []byte, field protowire.Number, key, v string) []byte {
		text := protowire.SizeTag(fieldText) + protowire.SizeBytes(len(v))
		b = protowire.AppendTag(b, field, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(2+len(key)+1+protowire.SizeBytes(text)))
		b = texts(b, fieldKey, key)
		b = protowire.AppendTag(b, fieldValue, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(text))
		return texts(b, fieldText, v)
	}
	var classes []byte
	for _, p := range r.outputParameters(nil) {
		classes = parameter(classes, fieldOutputParameters, p[0], p[1])
	}
	size := 2 + len(serving.OutputName) + 2 + len(r.datatype()) + 2 + len(dims) + len(classes) // each tag and each length takes one byte
	b := make([]byte, 0, 64+len(r.Model)+len(id)+size+4*len(r.Values))
	b = texts(b, fieldModel, r.Model)
	b = protowire.AppendTag(b, fieldVersion, protowire.BytesType)
	b = protowire.AppendBytes(b, strconv.AppendInt(version[:0], r.Version, 10))
	if id != "" {
		b = texts(b, fieldID, id)
	}
	if r.Cut != "" {
		b = parameter(b, fieldAnswerParameters, paramCut, r.Cut)
	}
	b = protowire.AppendTag(b, fieldTensors, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(size))
	b = texts(b, fieldName, serving.OutputName)
	b = texts(b, fieldDatatype, r.datatype())
	b = protowire.AppendTag(b, fieldShape, protowire.BytesType)
	b = append(protowire.AppendBytes(b, dims), classes...)
	b = protowire.AppendTag(b, fieldAnswerRaw, protowire.BytesType)
	if r.Offset != 0 {
		return protowire.AppendBytes(b, r.rawPredictions())
	}
	b = protowire.AppendVarint(b, uint64(4*len(r.Values)))
	for _, x := range r.Values {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}
