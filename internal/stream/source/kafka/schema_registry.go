package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # Schema registries
//
// Avro or Protobuf data read with the wrong schema can yield values from the wrong columns without an error. Each record is therefore
// decoded with the schema whose id precedes it. The registry is asked once per id. An id never changes its meaning, so every node and every
// replay reads the same values.
//
// The columns come from the job's spec and not from the newest schema, so a job keeps its meaning.
//
// Rejected:
//   - Reading Debezium's placeholder as a missing value. Requests carry the real text, so the model would be trained on inputs that it
//     never gets. The record is skipped and counted instead.
//   - A Protobuf parser or decoder of our own. The language has imports, options and editions, and the library's dynamic messages handle
//     every encoding. They take hundreds of bytes per nested message, so the reader first cuts out the fields that no column reads.

// schemaRegistry fetches the schemas that records refer to. A schema never changes, so each is fetched only once. A schema
// that was not found is requested again later, because registry replicas can lag.
type schemaRegistry struct {
	client  *sr.Client
	url     string
	format  string // format of the records, such as tidemill.KafkaAvro
	http    *http.Client
	current bool // false with KafkaSpec.PlainRecords
	keys    bool // whether the schemas are those of keys, which may have any format

	maxWait time.Duration // how long to wait for a schema that the registry does not have yet

	mu    sync.Mutex
	known map[topicSchemaKey]schemaLookupResult // guarded by mu; cached results of schema lookups
}

// schemaURLPath identifies the schema of a record, in the form of its URL path in the registry.
type schemaURLPath string

// topicSchemaKey identifies a schema for the records of one topic. In a registry with contexts, an id may stand for
// different schemas in different topics.
type topicSchemaKey struct {
	topic string
	name  schemaURLPath
}

// maxLookups is the number of cached results above which those for unknown schemas are dropped.
const maxLookups = 1 << 16

// registryLag is how long records wait for a schema that the registry does not have, before they count as bad records.
// A registry's replicas catch up with its leader within seconds.
const registryLag = 10 * time.Second

// schemaLookupResult is the result of fetching a record's schema: the schema, or the reason why its records cannot be
// decoded.
type schemaLookupResult struct {
	schema   writerSchema
	format   string // format of the schema; "" if the schema was not found
	why      error
	notFound bool // whether the last request found no such schema in the registry
}

func newRegistry(spec *tidemill.KafkaSpec, address string) (*schemaRegistry, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, tidemill.Invalid("the schema registry's address is not a URL", "write stream.kafka.registry: http://HOST:8081")
	}
	if u.User != nil {
		return nil, tidemill.Invalid("the schema registry's address contains credentials", "write registry_user and registry_password_file under stream.kafka")
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	if spec.TLS != nil {
		if t.TLSClientConfig, err = tlsConfig(spec.TLS); err != nil {
			return nil, err
		}
		t.TLSClientConfig.ServerName = "" // the spec's server name applies only to the brokers
	}
	if spec.RegistryPasswordFile != "" {
		if _, err := readFile("registry_password_file", spec.RegistryPasswordFile); err != nil {
			return nil, err
		}
	}
	g := &schemaRegistry{
		url: strings.TrimRight(u.String(), "/"), format: spec.Format, current: !spec.PlainRecords, maxWait: registryLag,
		http: &http.Client{Transport: boundedResponses{t}, Timeout: 10 * time.Second}, known: map[topicSchemaKey]schemaLookupResult{},
	}
	g.client, err = sr.NewClient(sr.URLs(g.url), sr.HTTPClient(g.http), sr.PreReq(signIn(spec.RegistryUser, spec.RegistryPasswordFile)))
	return g, err
}

// signIn returns a function that adds the user's credentials to a request. It reads the password each time, because that may change.
func signIn(user, passwordFile string) func(*http.Request) error {
	return func(req *http.Request) (err error) {
		var password []byte
		if user != "" && passwordFile != "" {
			password, err = readFile("registry_password_file", passwordFile)
		}
		if user != "" {
			req.SetBasicAuth(user, strings.TrimRight(string(password), "\r\n"))
		}
		return err
	}
}

// boundedResponses cuts a response off at a size that no schema has.
type boundedResponses struct{ *http.Transport }

func (t boundedResponses) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(req)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, 4*maxAvroBytes)
	}
	return resp, err
}

func (g *schemaRegistry) close() { g.http.CloseIdleConnections() }

// valueSchemaHeader is the record header that holds the id of the value's schema. Without this header, the id is a
// prefix of the value.
const valueSchemaHeader = "__value_schema_id"

// registryHeader is the size in bytes of a prefix with a numeric schema id.
const registryHeader = 5

// schemaIDOfRecord returns the id of the schema that a record refers to, and the bytes that follow the id. They are taken from a
// record header if inHeader is true, and from the record's value otherwise.
func schemaIDOfRecord(r *kgo.Record) (name schemaURLPath, rest []byte, inHeader, ok bool) {
	rest = r.Value
	for _, h := range r.Headers {
		if h.Key == valueSchemaHeader {
			rest, inHeader = h.Value, true
			break
		}
	}
	name, n, ok := parseSchemaID(rest)
	return name, rest[n:], inHeader, ok
}

// parseSchemaID parses the schema id at the start of b: a zero byte and a 32-bit number, or a one byte and a GUID.
func parseSchemaID(b []byte) (name schemaURLPath, size int, ok bool) {
	switch {
	case len(b) >= registryHeader && b[0] == 0:
		return schemaURLPath("/schemas/ids/" + strconv.FormatUint(uint64(binary.BigEndian.Uint32(b[1:])), 10)), registryHeader, true
	case len(b) >= 1+16 && b[0] == 1:
		g := b[1:17]
		return schemaURLPath(fmt.Sprintf("/schemas/guids/%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])), 17, true
	}
	return "", 0, false
}

func (n schemaURLPath) String() string {
	return "schema " + string(n[strings.LastIndexByte(string(n), '/')+1:])
}

// fetchSchemas fetches the records' schemas that are not cached yet. It waits up to maxWait in all for those that the
// registry does not have. The error tidemill.ErrUnavailable is transient.
func (g *schemaRegistry) fetchSchemas(ctx context.Context, records []*kgo.Record) error {
	var pending []topicSchemaKey
	waited := map[topicSchemaKey]bool{} // whether earlier records have waited for each schema
	g.mu.Lock()
	if len(g.known) > maxLookups {
		maps.DeleteFunc(g.known, func(_ topicSchemaKey, w schemaLookupResult) bool { return w.notFound })
	}
	for _, r := range records {
		name, _, _, ok := schemaIDOfRecord(r)
		key := topicSchemaKey{r.Topic, name}
		if _, listed := waited[key]; !ok || listed {
			continue
		}
		w, known := g.known[key]
		waited[key] = known
		if !known || w.notFound {
			pending = append(pending, key)
		}
	}
	g.mu.Unlock()
	began := time.Now()
	for pause := 50 * time.Millisecond; len(pending) > 0; pause = min(2*pause, time.Second) {
		last, again := time.Since(began)+pause > g.maxWait, pending[:0]
		for _, key := range pending {
			w, err := g.lookUp(ctx, key)
			if err != nil {
				return err
			}
			if w.notFound && !last && !waited[key] {
				again = append(again, key)
				continue
			}
			g.mu.Lock()
			g.known[key] = w
			g.mu.Unlock()
		}
		if pending = again; len(pending) > 0 {
			retry.Sleep(ctx, pause)
		}
	}
	return nil
}

// lookUp requests a schema once. It names the topic's subject, by which a registry finds the context of the id. If the
// schema is registered under another subject, it asks again without one.
func (g *schemaRegistry) lookUp(ctx context.Context, key topicSchemaKey) (w schemaLookupResult, err error) {
	var text *sr.SubjectSchema
	err = tidemill.ErrNotFound
	if g.current && strings.HasPrefix(string(key.name), "/schemas/ids/") {
		text, err = g.schemaByID(sr.WithParams(ctx, sr.Subject(g.subjectForTopic(key.topic))), key.name)
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		text, err = g.schemaByID(ctx, key.name)
	}
	if err == nil {
		w.format = formatOfSchema(text)
		if w.schema, err = g.parse(ctx, text); err != nil {
			w.why = fmt.Errorf("%s: %w", key.name, err)
		}
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return w, ctx.Err()
	case errors.Is(err, tidemill.ErrUnavailable), errors.Is(err, tidemill.ErrDenied):
		return w, err
	case errors.Is(err, tidemill.ErrNotFound):
		w.why, w.notFound = key.name.notFoundError(), true
	case w.why == nil:
		return w, err // if there is an error, the response did not come from a schema registry
	}
	return w, nil
}

func (n schemaURLPath) notFoundError() error { return fmt.Errorf("%s is not in the registry", n) }

// subjectForTopic returns the subject under which producers register a topic's schemas by default.
func (g *schemaRegistry) subjectForTopic(topic string) string {
	if g.keys {
		return topic + "-key"
	}
	return topic + "-value"
}

// cachedSchema returns a schema that fetchSchemas has cached, or the reason why it cannot be used.
func (g *schemaRegistry) cachedSchema(topic string, name schemaURLPath) (writerSchema, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w, ok := g.known[topicSchemaKey{topic, name}]
	if !ok {
		return nil, name.notFoundError()
	}
	return w.schema, w.why
}

// formatOf returns the format of a cached schema, or "".
func (g *schemaRegistry) formatOf(topic string, name schemaURLPath) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known[topicSchemaKey{topic, name}].format
}

// latestSchema returns the newest schema of a topic's subject.
func (g *schemaRegistry) latestSchema(ctx context.Context, topic string) (writerSchema, error) {
	r, err := g.schemaByVersion(ctx, g.subjectForTopic(topic), -1)
	if err != nil {
		return nil, err
	}
	return g.parse(ctx, r)
}

// formatOfSchema returns the value of KafkaSpec.Format for records of a schema.
func formatOfSchema(r *sr.SubjectSchema) string { return strings.ToLower(r.Type.String()) }

// schemaByID requests the schema that records name. Its subject begins with :.CONTEXT: outside the default context; older registries omit
// it.
func (g *schemaRegistry) schemaByID(ctx context.Context, name schemaURLPath) (*sr.SubjectSchema, error) {
	r := new(sr.SubjectSchema)
	err := g.client.Do(ctx, http.MethodGet, string(name), nil, r)
	return r, g.classify(err, r, string(name))
}

// schemaByVersion requests a version of a subject, or its newest one for -1.
func (g *schemaRegistry) schemaByVersion(ctx context.Context, subject string, version int) (*sr.SubjectSchema, error) {
	r, err := g.client.SchemaByVersion(ctx, subject, version)
	return &r, g.classify(err, &r, "subject "+subject)
}

// classify gives the result of a request its kind of error.
func (g *schemaRegistry) classify(err error, r *sr.SubjectSchema, what string) error {
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		kinds := map[int]error{http.StatusNotFound: tidemill.ErrNotFound, http.StatusUnauthorized: tidemill.ErrDenied, http.StatusForbidden: tidemill.ErrDenied}
		code := refusal.StatusCode
		return fmt.Errorf("the schema registry returned %d %s for %s: %w", code, http.StatusText(code), what, cmp.Or(kinds[code], tidemill.ErrUnavailable))
	}
	isOther := errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError)) || errors.As(err, new(*http.MaxBytesError))
	switch {
	case isOther || err == nil && r.Schema.Schema == "":
		return fmt.Errorf("the response from %s for %s is not from a schema registry: %w", g.url, what, tidemill.ErrInvalid)
	case err == nil || errors.Is(err, tidemill.ErrInvalid):
		return err
	}
	return fmt.Errorf("query the schema registry: %w: %w", tidemill.ErrUnavailable, err)
}

// parse parses a schema together with the schemas that it references. If the schema is invalid, its records become bad
// records.
func (g *schemaRegistry) parse(ctx context.Context, r *sr.SubjectSchema) (writerSchema, error) {
	format := formatOfSchema(r)
	if format != g.format && (!g.keys || format == tidemill.KafkaJSON) {
		return nil, fmt.Errorf("it is a schema for %s, and stream.kafka.format is %s", format, g.format)
	}
	if format == tidemill.KafkaProtobuf {
		imports := map[string]string{}
		if err := g.visitReferences(ctx, r, func(name, text string) error { imports[name] = text; return nil }, map[string]bool{}, 0); err != nil {
			return nil, err
		}
		return compileProto(ctx, r.Schema.Schema, imports, g.current)
	}
	p := newAvroParser(g.current)
	p.keys = g.keys
	if err := g.visitReferences(ctx, r, func(_, text string) error { return p.addReferencedSchema(text) }, map[string]bool{}, 0); err != nil {
		return nil, err
	}
	return p.record(r.Schema.Schema)
}

// visitReferences calls add once for each schema that r references, dependencies first. A schema may be reachable by
// several paths, and may have been soft-deleted in the registry.
func (g *schemaRegistry) visitReferences(ctx context.Context, r *sr.SubjectSchema, add func(name, text string) error, seen map[string]bool, depth int) error {
	if depth > maxAvroDepth {
		return errors.New("its references nest too deeply")
	}
	for _, ref := range r.References {
		if parts := strings.SplitAfterN(r.Subject, ":", 3); g.current && len(parts) == 3 && parts[0] == ":" && !strings.HasPrefix(ref.Subject, ":") {
			ref.Subject = parts[0] + parts[1] + ref.Subject // a reference is in the context of the schema that has it
		}
		version := fmt.Sprintf("version %d of %s", ref.Version, ref.Subject)
		if seen[version] || ref.Name != "" && seen[ref.Name] {
			continue
		}
		seen[version], seen[ref.Name] = true, true
		other, err := g.schemaByVersion(sr.WithParams(ctx, sr.ShowDeleted), ref.Subject, ref.Version)
		if err != nil {
			return err
		}
		if err := g.visitReferences(ctx, other, add, seen, depth+1); err != nil {
			return err
		}
		if err := add(ref.Name, other.Schema.Schema); err != nil {
			return fmt.Errorf("subject %s: %w", ref.Subject, err)
		}
	}
	return nil
}
