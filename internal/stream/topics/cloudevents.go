package topics

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// This file reads CloudEvents. In binary mode, an event's attributes are the headers ce-NAME, and the body is its data. Such an
// event is rewritten to structured mode, so that both modes give the same columns.

const attributePrefix = "ce-"

// IsCloudEvent reports whether a request holds CloudEvents, in either mode.
func IsCloudEvent(h http.Header) bool { return isBinaryCloudEvent(h) || isStructuredCloudEvent(h) }

// cloudEventKey returns the idempotency key of a request with CloudEvents, or "" if it has no id. The source and the id
// identify an event. The key also covers the rows, so that a sender which reuses its ids loses no event.
func cloudEventKey(r *http.Request, rows []byte) string {
	id := r.Header.Get(attributePrefix + "id")
	if id == "" && !isStructuredCloudEvent(r.Header) {
		return ""
	}
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %q %q %s", r.Header.Get(attributePrefix+"source"), id, r.URL.RawQuery, rows)
	return fmt.Sprintf("cloudevent-%x", sum.Sum(nil))
}

// isStructuredCloudEvent reports whether the body holds CloudEvents with their attributes.
func isStructuredCloudEvent(h http.Header) bool {
	return strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), "application/cloudevents")
}

// isBinaryCloudEvent reports whether the headers hold the attributes of a CloudEvent.
func isBinaryCloudEvent(h http.Header) bool {
	return h.Get(attributePrefix+"specversion") != "" && !isStructuredCloudEvent(h)
}

// readCloudEvent prepares a request with CloudEvents for package produce. It returns the body as JSON, unless the event's data is a
// table. The result lost is a notice about attributes that are not stored, or "".
func (a *HTTPAppender) readCloudEvent(ctx context.Context, h http.Header, topic string, body []byte, opts *file.Options) (_ []byte, lost string, err error) {
	schema, err := a.topicSchema(ctx, topic)
	if err != nil {
		return nil, "", err
	}
	flat := !isStructuredCloudEvent(h) && hasDataAtTopLevel(schema)
	opts.Types = map[string]arrow.DataType{}
	for _, name := range []string{"id", "subject", "partitionkey"} { // these are texts, even if the first ones look like numbers
		if flat {
			name = "ce." + name
		}
		if !schema.HasField(name) {
			opts.Types[name] = arrow.BinaryTypes.String
		}
	}
	notRows := readContentType(h, body, opts)
	switch {
	case isStructuredCloudEvent(h):
		return body, "", notRows
	case notRows == nil && (opts.Format != file.JSONL || !strings.EqualFold(opts.Encoding, "utf-8")):
		opts.Types = nil
		return body, "the attributes of the CloudEvent are left out, because its data is not JSON in UTF-8", nil
	}
	opts.Format, opts.Encoding = file.JSONL, "utf-8"
	events, err := structuredEvents(h, body, flat)
	return events, "", err
}

// topicSchema returns the schema of a topic. It has no columns if the topic does not exist.
func (a *HTTPAppender) topicSchema(ctx context.Context, name string) (*arrow.Schema, error) {
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	topic, err := a.stream.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return arrow.NewSchema(nil, nil), nil
	}
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return info.Schema, err
}

// hasDataAtTopLevel reports whether a topic has columns, and none of them is that of a CloudEvent. The data of an event
// then keeps the names that the topic's jobs read.
func hasDataAtTopLevel(topic *arrow.Schema) bool {
	return topic.NumFields() > 0 && !slices.ContainsFunc(topic.Fields(), func(f arrow.Field) bool {
		return f.Name == "specversion" || strings.HasPrefix(f.Name, "data.")
	})
}

// structuredEvents returns a JSON list of the events of a request in binary mode. Data with several objects gives one event
// for each. If flat is set, the members of the data stay at the top level, and the attributes are in the member ce.
func structuredEvents(h http.Header, body []byte, flat bool) ([]byte, error) {
	attributes, err := attributesAsJSON(h)
	if err != nil {
		return nil, err
	}
	if flat {
		attributes = slices.Concat([]byte(`"ce":{`), attributes, []byte("}"))
	}
	member, values := dataAsJSON(h, body)
	if len(body)+len(values)*len(attributes) > httpbody.DefaultMax {
		return nil, httpbody.TooLargeError(httpbody.DefaultMax)
	}
	list := []byte{'['}
	for _, value := range values {
		list = append(append(list, '{'), attributes...)
		if members, isObject := bytes.CutPrefix(value, []byte("{")); flat && isObject {
			list = append(append(list, ','), members...)
		} else {
			list = append(append(append(list, `,"`+member+`":`...), value...), '}')
		}
		list = append(list, ',')
	}
	list[len(list)-1] = ']'
	return list, nil
}

// attributesAsJSON returns the headers ce-NAME as the members of a JSON object, without its braces.
func attributesAsJSON(h http.Header) ([]byte, error) {
	var members [][]byte
	for _, header := range slices.Sorted(maps.Keys(h)) {
		name, ok := strings.CutPrefix(strings.ToLower(header), attributePrefix)
		if !ok {
			continue
		}
		value := h[header][0]
		if unquoted, err := strconv.Unquote(value); err == nil && value[0] == '"' {
			value = unquoted
		}
		if decoded, err := url.PathUnescape(value); err == nil { // many senders do not escape a percent sign
			value = decoded
		}
		if len(h[header]) > 1 || !utf8.ValidString(value) {
			return nil, tidemill.Invalid("the header %.80q is repeated, or is not UTF-8", "send each attribute of a CloudEvent once, as percent-encoded UTF-8", header)
		}
		members = append(members, slices.Concat(marshal(name), []byte(":"), marshal(value)))
	}
	return bytes.Join(members, []byte(",")), nil
}

// dataAsJSON returns the name of the member that holds an event's data, and at least one JSON value for it.
func dataAsJSON(h http.Header, body []byte) (member string, values [][]byte) {
	text := bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	kind, _, _ := mime.ParseMediaType(h.Get("Content-Type"))
	isJSON := strings.Contains(kind, "json")
	switch {
	case len(text) == 0:
		return "data", [][]byte{[]byte("null")}
	case isJSON || hasDefaultContentType(kind) && (text[0] == '{' || text[0] == '['):
		return "data", splitJSONObjects(text)
	case utf8.Valid(body):
		return "data", [][]byte{marshal(string(body))}
	}
	return "data_base64", [][]byte{marshal(body)}
}

// splitJSONObjects returns the objects of a list or a sequence of objects. Any other text is returned as one value, which
// the parser of rows then accepts or refuses.
func splitJSONObjects(text []byte) (objects [][]byte) {
	d := json.NewDecoder(bytes.NewReader(text))
	isList := text[0] == '['
	if isList {
		_, _ = d.Token() // the opening bracket
	}
	for d.More() {
		var value json.RawMessage
		if d.Decode(&value) != nil || value[0] != '{' {
			return [][]byte{text}
		}
		objects = append(objects, value)
	}
	if isList {
		if _, err := d.Token(); err != nil { // the closing bracket
			return [][]byte{text}
		}
	}
	if _, err := d.Token(); err != io.EOF || len(objects) == 0 {
		return [][]byte{text}
	}
	return objects
}

// marshal returns a text as a JSON string, and bytes as a string in base64.
func marshal[T string | []byte](v T) []byte {
	text, _ := json.Marshal(v) // these types have no invalid values
	return text
}
