package tfs

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving"
)

// inputsFromExamples converts examples to input columns. Each feature is a []string, []float64, []int64 or nil, regardless of
// the column's type. A list of one element counts as that element, except in list columns. The features of context are
// added to every example. grow is called with the size of the features as JSON text.
func inputsFromExamples(d *serving.Description, rows []map[string]any, context map[string]any, grow func(int64) error) ([]serving.Input, error) {
	lists := map[string]bool{}
	for _, f := range d.Takes() {
		lists[f.Name] = len(f.Shape) > 1
	}
	g := newColumnCollector(d)
	g.rows = len(rows)
	for i, row := range rows {
		for name, v := range row {
			text, err := featureToJSON(name, v, lists[d.Column(name)])
			if err == nil {
				err = grow(int64(len(text)))
			}
			if err == nil {
				err = g.setCell(i, []byte(name), text)
			}
			if err != nil {
				return nil, fmt.Errorf("example %d: %w", i, err)
			}
		}
	}
	shared := map[string]json.RawMessage{}
	for name, v := range context {
		text, err := featureToJSON(name, v, lists[d.Column(name)])
		if err != nil {
			return nil, fmt.Errorf("the context: %w", err)
		}
		shared[name] = text
	}
	if err := g.addContextToRows(shared, grow); err != nil {
		return nil, err
	}
	return g.inputs()
}

// featureToJSON encodes a feature as JSON.
func featureToJSON(name string, v any, list bool) (json.RawMessage, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("feature %s: %w", strconv.Quote(truncateForError(name)), err)
	}
	if list {
		if words, ok := v.([]string); ok && slices.ContainsFunc(words, func(w string) bool { return !utf8.ValidString(w) }) {
			return nil, tidemill.Invalid("feature %s has bytes that are not valid text", "lists hold text in UTF-8", strconv.Quote(truncateForError(name)))
		}
		return text, nil
	}
	n := 0
	switch v := v.(type) {
	case []string:
		n = len(v)
	case []float64:
		n = len(v)
	case []int64:
		n = len(v)
	}
	switch n {
	case 0:
		return json.RawMessage("null"), nil
	case 1:
		if words, ok := v.([]string); ok && !utf8.ValidString(words[0]) { // a JSON string cannot hold invalid UTF-8
			return json.Marshal(map[string][]byte{"b64": []byte(words[0])})
		}
		return text[1 : len(text)-1], nil
	}
	return nil, tidemill.Invalid("feature %s has %d values", "the column takes one value per row", strconv.Quote(truncateForError(name)), n)
}
