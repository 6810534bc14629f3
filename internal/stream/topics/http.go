package topics

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/httpbody"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// Limits of an append over HTTP.
const (
	maxDecodedBytes     = 4 * httpbody.DefaultMax // limit on the decoded rows of one request, in bytes
	maxIdempotencyKey   = 512                     // limit on the length of an idempotency key, in bytes
	appendsPerProcessor = 64                      // limit on concurrent requests per processor
	streamTimeout       = 30 * time.Second        // timeout for one call to the stream
)

// HTTPAppender appends the rows of HTTP requests to topics. It is safe for concurrent use.
type HTTPAppender struct {
	stream   source.Stream
	bodies   *rpc.Bodies
	handling chan struct{} // semaphore with one element per request being handled
	decoding chan struct{} // semaphore with one element per large body being decoded
}

// NewHTTPAppender returns an HTTPAppender that counts the memory of its requests in bodies.
func NewHTTPAppender(stream source.Stream, bodies *rpc.Bodies) *HTTPAppender {
	n := runtime.GOMAXPROCS(0)
	return &HTTPAppender{stream: stream, bodies: bodies, handling: make(chan struct{}, appendsPerProcessor*n), decoding: make(chan struct{}, n)}
}

// AppendResponse is the response to an append.
type AppendResponse struct {
	Topic   string   `json:"topic"`
	Rows    int64    `json:"rows"`          // number of rows appended by this request
	Skipped int64    `json:"skipped"`       // number of rows that an earlier request with the same idempotency key had stored
	Bad     int64    `json:"bad,omitempty"` // number of malformed rows, which are dead letters
	Notices []string `json:"notices,omitempty"`
	// Refusals counts what the request held and the topic does not. It is also set if the request fails.
	Refusals []refusals.Count `json:"-"`
}

// appendOptions holds the parameters of a request's URL.
type appendOptions struct {
	cfg         produce.Config
	deadLetters bool   // see produce.Request.DeadLetters
	rowsMember  string // member of the body that holds the rows; "" if the parameter is not given
}

// Append adds the rows in the body of r to a topic, and returns when they are durable. The caller has authorized the request, and
// writes the response.
func (a *HTTPAppender) Append(w http.ResponseWriter, r *http.Request, topic string) (AppendResponse, error) {
	out := AppendResponse{Topic: topic}
	unstored, err := a.append(w, r, &out)
	if c, refused := refusals.OfError(topic, err, unstored, time.Now()); refused {
		out.Refusals = append(out.Refusals, c)
	}
	return out, err
}

// append does the work of Append. After an error, unstored is the number of rows that were read and not stored.
func (a *HTTPAppender) append(w http.ResponseWriter, r *http.Request, out *AppendResponse) (unstored int64, err error) {
	o := appendOptions{cfg: produce.Config{Topic: out.Topic, Timeout: streamTimeout, Warn: func(_, what string) { out.Notices = append(out.Notices, what) }}}
	key, err := idempotencyKey(r.Header)
	if err := cmp.Or(err, source.CheckName("topic", out.Topic), o.parse(r.URL.RawQuery)); err != nil {
		return 0, err
	}
	held := httpbody.NewRequestMemoryTracker(a.bodies)
	defer held.Release()
	body, err := httpbody.Read(w, r, httpbody.DefaultMax, &held)
	if err != nil {
		return 0, err
	}
	sent := len(body)
	body, leftOut, err := a.rowsOfBody(r, body, &o)
	if err != nil || o.cfg.Read.Format == file.JSONL && isEmptyJSONArray(body) {
		return 0, err
	}
	if key == "" && IsCloudEvent(r.Header) {
		key = cloudEventKey(r, body)
	}
	var res produce.RequestResult
	if err = held.Add(int64(max(0, len(body)-sent))); err == nil {
		res, err = a.appendRows(r.Context(), o.cfg, produce.Request{Body: body, Key: key, Hold: held.Add, MaxBytes: maxDecodedBytes, DeadLetters: o.deadLetters})
	}
	out.Rows, out.Skipped, out.Bad = res.Rows, res.Skipped, res.Bad
	if res.NewLetters > 0 {
		out.Refusals = append(out.Refusals, refusals.New(out.Topic, refusals.DeadLetter, res.FirstBad, res.NewLetters, time.Now()))
	}
	if err != nil {
		return max(0, int64(file.CountRows(body, o.cfg.Read.Format))-res.Rows-res.Skipped), err
	}
	if leftOut != "" {
		out.Notices = append(out.Notices, leftOut)
	}
	if len(res.LeftOut) > 0 {
		leftOut = fmt.Sprintf("field %q cannot be a column", res.LeftOut[0])
	}
	if leftOut != "" && res.Rows > 0 {
		out.Refusals = append(out.Refusals, refusals.New(out.Topic, refusals.LeftOut, leftOut, 0, time.Now()))
	}
	return 0, nil
}

// rowsOfBody sets the format of a body in o, and returns the text of its rows. It may overwrite body. The result leftOut
// is a notice about attributes of the request that the rows lack, or "".
func (a *HTTPAppender) rowsOfBody(r *http.Request, body []byte, o *appendOptions) (rows []byte, leftOut string, err error) {
	isCloudEvent := IsCloudEvent(r.Header)
	if !isCloudEvent {
		if err := readContentType(r.Header, body, &o.cfg.Read); err != nil {
			return nil, "", err
		}
	}
	if o.cfg.Read.Format == file.JSONL || o.rowsMember != "" {
		notice, err := unwrapEventList(body, o.rowsMember)
		if err != nil {
			return nil, "", err
		}
		if notice != "" {
			o.cfg.Warn("", notice)
		}
	}
	if isCloudEvent {
		return a.readCloudEvent(r.Context(), r.Header, o.cfg.Topic, body, &o.cfg.Read)
	}
	return body, "", nil
}

// appendRows appends the rows of a request, if the node is not busy. The body must have arrived, so that slow clients cannot
// occupy all slots.
func (a *HTTPAppender) appendRows(ctx context.Context, cfg produce.Config, req produce.Request) (produce.RequestResult, error) {
	select {
	case a.handling <- struct{}{}:
		defer func() { <-a.handling }()
	default:
		return produce.RequestResult{}, fmt.Errorf("%d appends are in progress, try again: %w", cap(a.handling), tidemill.ErrUnavailable)
	}
	if len(req.Body) > rpc.SmallBody {
		req.Decoding = a.acquireDecodeSlot
	}
	return produce.Append(ctx, a.stream, cfg, req)
}

// acquireDecodeSlot lets one large body per processor be decoded at a time.
func (a *HTTPAppender) acquireDecodeSlot(ctx context.Context) (done func(), err error) {
	select {
	case a.decoding <- struct{}{}:
		return func() { <-a.decoding }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// idempotencyKey returns the value of the header Idempotency-Key, or "" if there is none.
func idempotencyKey(h http.Header) (string, error) {
	values := h.Values("Idempotency-Key")
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	if len(key) >= 2 && key[0] == '"' && key[len(key)-1] == '"' { // remove the quotes of an RFC 8941 string
		key = key[1 : len(key)-1]
	}
	if len(values) > 1 || key == "" || len(key) > maxIdempotencyKey {
		return "", tidemill.Invalid("the header Idempotency-Key is empty, repeated or longer than %d bytes", "send one key, such as a UUID, or leave the header out", maxIdempotencyKey)
	}
	return key, nil
}

// parse sets the options given in a URL's query. A parameter that tidemill produce has as a flag has the same name.
func (o *appendOptions) parse(query string) error {
	cfg := &o.cfg
	const remedy = "the parameters are key (a column), partitions, dates (dmy or mdy), decimal (a point or a comma), dead-letter (true or false) and rows (a member of the body)"
	all, err := url.ParseQuery(query)
	if err != nil {
		return tidemill.Invalid("the URL's query is malformed: %v", remedy, err)
	}
	for name, values := range all {
		v := values[0]
		ok := len(values) == 1 && v != ""
		switch name {
		case "key":
			cfg.KeyColumn = v
		case "partitions":
			cfg.Partitions, err = strconv.Atoi(v)
			ok = ok && err == nil && cfg.Partitions > 0
		case "dead-letter":
			o.deadLetters = v == "true"
			ok = ok && (o.deadLetters || v == "false")
		case "rows":
			o.rowsMember = v
		case "dates":
			cfg.Read.Dates = file.Order(v)
		case "decimal":
			if ok = ok && len(v) == 1; ok {
				cfg.Read.Decimal = v[0]
			}
		default:
			return tidemill.Invalid("there is no parameter %.80q", remedy, name)
		}
		if !ok {
			return tidemill.Invalid("parameter %s cannot be %.80q", remedy, name, strings.Join(values, ", "))
		}
	}
	return nil
}

// readContentType sets the format and encoding of a body.
func readContentType(h http.Header, body []byte, opts *file.Options) error {
	const remedy = "send Content-Type: application/json (a list, or one object per line), text/csv or text/tab-separated-values"
	given := h.Get("Content-Type")
	kind, params, err := mime.ParseMediaType(given)
	if err != nil && given != "" {
		return tidemill.Invalid("the content type %.80q is malformed", remedy, given)
	}
	text := bytes.TrimSpace(body)
	if len(text) == 0 {
		return tidemill.Invalid("the body is empty", "send rows as JSON or CSV")
	}
	if bytes.HasPrefix(body, []byte("\x1f\x8b")) || bytes.HasPrefix(body, []byte("\x28\xb5\x2f\xfd")) || bytes.HasPrefix(body, []byte("PK\x03\x04")) {
		return tidemill.Invalid("the body is compressed, or a workbook", "send text, or name its compression, as in Content-Encoding: gzip")
	}
	// A body that starts with a byte order mark declares its own encoding. Any other defaults to UTF-8, because a few
	// rows are too little to detect an encoding.
	if opts.Encoding = params["charset"]; opts.Encoding == "" && body[0] < 0xFE {
		opts.Encoding = "utf-8"
	}
	if strings.HasSuffix(kind, "+json") { // such as application/cloudevents+json
		kind = "application/json"
	}
	switch kind {
	case "application/msgpack":
		return tidemill.Invalid("the content type %q is not supported", "send JSON; in Fluent Bit, set the output's format to json", kind)
	case "application/json", "text/json", "application/jsonl", "application/jsonlines", "application/x-jsonlines", "application/ndjson", "application/x-ndjson":
		opts.Format = file.JSONL
	case "text/csv", "application/csv":
		opts.Format, opts.Header = file.CSV, true
	case "text/tab-separated-values":
		opts.Format, opts.Header = file.TSV, true
	default:
		if !hasDefaultContentType(kind) {
			return tidemill.Invalid("the content type %.80q is not supported", remedy, kind)
		}
		// Any web page can send these types without a CORS check, so they are accepted only for JSON without an Origin
		// header.
		if text[0] != '{' && text[0] != '[' || h.Get("Origin") != "" {
			return tidemill.Invalid("the content type %q does not name a format of rows", remedy, kind)
		}
		opts.Format = file.JSONL
	}
	if opts.Format != file.JSONL && !bytes.ContainsAny(body, "\r\n") {
		return tidemill.Invalid("the body has one line, and needs a header and rows", "with curl, use --data-binary: -d removes line breaks")
	}
	return nil
}

// hasDefaultContentType reports whether a media type is one that clients such as curl send by default.
func hasDefaultContentType(kind string) bool {
	return kind == "" || kind == "text/plain" || kind == "application/x-www-form-urlencoded" || kind == "application/octet-stream"
}

// isEmptyJSONArray reports whether a JSON text is [].
func isEmptyJSONArray(body []byte) bool {
	rest, ok := bytes.CutPrefix(bytes.TrimSpace(body), []byte("["))
	return ok && string(bytes.TrimSpace(rest)) == "]"
}
