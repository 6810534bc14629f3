package tfs

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// This file handles the named outputs of package predict, such as quantiles.

// namedOutputs returns the outputs in a request's output_filter, apart from the prediction.
func namedOutputs(d *serving.Description, filter []string) (names []string, err error) {
	if len(filter) > maxNames {
		return nil, errTooManyColumns()
	}
	var listed []string
	for _, f := range d.Further {
		listed = append(listed, f.Name)
	}
	for i, name := range filter {
		known := name == serving.OutputName || slices.Contains(listed, name) || predict.IsNamedOutput(name)
		if !known || slices.Contains(filter[:i], name) {
			others := cmp.Or(truncateForError(strings.Join(listed, ", ")), "stale, or such as quantile_0.9")
			remedy := "name each output once; the main output is called prediction, and others are " + others
			return nil, tidemill.Invalid("output_filter %s", remedy, strconv.Quote(truncateForError(name)))
		}
		if name != serving.OutputName {
			names = append(names, name)
		}
	}
	return names, nil
}

// readOutputOptions reads the value of the keys quantiles and stale of a REST request.
func (b *restRequestBody) readOutputOptions(r *jsonread.Reader, key string) error {
	if key == predict.StaleOutput {
		var err error
		b.stale, err = r.Bool()
		return err
	}
	text, err := r.Skip()
	b.quantiles = text
	return err
}

// requestedOutputs returns the named outputs that a REST request asks for.
func (b *restRequestBody) requestedOutputs() (names []string, err error) {
	if b.quantiles != nil {
		var text string
		if json.Unmarshal(b.quantiles, &text) != nil {
			text = string(b.quantiles)
		}
		names, err = predict.ParseQuantiles(text)
	}
	if b.stale {
		names = append(names, predict.StaleOutput)
	}
	return names, err
}

// predictionsAndNamedOutputs returns the predictions and the named outputs of an answer: as one object per row if byRow is set, and
// otherwise as an object of columns.
func predictionsAndNamedOutputs(a *serving.Answer, byRow bool) (any, error) {
	var values []json.RawMessage
	if err := json.Unmarshal(encodePredictions(a), &values); err != nil {
		return nil, err
	}
	columns := map[string][]json.RawMessage{serving.OutputName: values}
	for _, m := range a.Made {
		col, err := tensor.Decode(m.Datatype, m.Raw, m.Nulls, m.Elements(a.Rows))
		if err != nil {
			return nil, err
		}
		for i := range a.Rows {
			columns[m.Name] = append(columns[m.Name], rowAsJSON(&m, col, i))
		}
		col.Release()
	}
	if !byRow {
		return columns, nil
	}
	objects := make([]map[string]json.RawMessage, a.Rows)
	for i := range objects {
		objects[i] = map[string]json.RawMessage{}
		for name, column := range columns {
			objects[i][name] = column[i]
		}
	}
	return objects, nil
}

// rowAsJSON returns row i of an output, given its elements. A list omits its padding.
func rowAsJSON(m *serving.Made, elements arrow.Array, i int) []byte {
	if m.Width == nil {
		return rows.AppendJSONValue(nil, elements, i)
	}
	text, width := []byte{'['}, m.Elements(1)
	if m.Unpadded && elements.IsNull(i*width) {
		return []byte("null")
	}
	for k := 0; k < width && elements.IsValid(i*width+k); k++ {
		if k > 0 {
			text = append(text, ',')
		}
		text = rows.AppendJSONValue(text, elements, i*width+k)
	}
	return append(text, ']')
}
