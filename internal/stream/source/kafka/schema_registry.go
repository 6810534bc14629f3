package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
	url          string
	user         string
	passwordFile string // path of the password file
	format       string // format of the records, such as tidemill.KafkaAvro
	http         *http.Client
	current      bool // false with KafkaSpec.PlainRecords
	keys         bool // whether the schemas are those of keys, which may have any format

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
	g := &schemaRegistry{
		url: strings.TrimRight(u.String(), "/"), user: spec.RegistryUser, passwordFile: spec.RegistryPasswordFile, format: spec.Format,
		http: &http.Client{Transport: t, Timeout: 10 * time.Second}, known: map[topicSchemaKey]schemaLookupResult{}, maxWait: registryLag,
		current: !spec.PlainRecords,
	}
	if g.passwordFile != "" {
		if _, err := readFile("registry_password_file", g.passwordFile); err != nil {
			return nil, err
		}
	}
	return g, nil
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
	var text registeredSchema
	err = tidemill.ErrNotFound
	if g.current && strings.HasPrefix(string(key.name), "/schemas/ids/") {
		text, err = g.getSchemaAtPath(ctx, string(key.name)+"?subject="+url.QueryEscape(g.subjectForTopic(key.topic)))
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		text, err = g.getSchemaAtPath(ctx, string(key.name))
	}
	if err == nil {
		w.format = text.format()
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
	r, err := g.getSchemaAtPath(ctx, "/subjects/"+url.PathEscape(g.subjectForTopic(topic))+"/versions/latest")
	if err != nil {
		return nil, err
	}
	return g.parse(ctx, r)
}

// registeredSchema is a schema in the form that the registry's API returns.
type registeredSchema struct {
	Subject    string `json:"subject"` // begins with :.CONTEXT: outside the default context; older registries omit it
	Schema     string `json:"schema"`
	Type       string `json:"schemaType"` // schema type; "" means Avro
	References []struct {
		Name    string `json:"name"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
	} `json:"references"`
}

// format returns the value of KafkaSpec.Format for records of this schema.
func (r *registeredSchema) format() string {
	return cmp.Or(strings.ToLower(r.Type), tidemill.KafkaAvro)
}

func (g *schemaRegistry) getSchemaAtPath(ctx context.Context, path string) (out registeredSchema, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, g.url+path, nil)
	if err != nil {
		return out, fmt.Errorf("query the schema registry: %w: %w", tidemill.ErrInvalid, err)
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if g.user != "" {
		password := ""
		if g.passwordFile != "" {
			b, err := readFile("registry_password_file", g.passwordFile)
			if err != nil {
				return out, err
			}
			password = strings.TrimRight(string(b), "\r\n")
		}
		req.SetBasicAuth(g.user, password)
	}
	resp, err := g.http.Do(req)
	if err != nil {
		return out, fmt.Errorf("query the schema registry: %w: %w", tidemill.ErrUnavailable, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4*maxAvroBytes))
	if err != nil {
		return out, fmt.Errorf("query the schema registry: %w: %w", tidemill.ErrUnavailable, err)
	}
	kind := tidemill.ErrUnavailable
	switch resp.StatusCode {
	case http.StatusOK:
		if err := json.Unmarshal(body, &out); err != nil || out.Schema == "" {
			return out, fmt.Errorf("the response from %s%s is not from a schema registry: %w", g.url, path, tidemill.ErrInvalid)
		}
		return out, nil
	case http.StatusNotFound:
		kind = tidemill.ErrNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		kind = tidemill.ErrDenied
	}
	return out, fmt.Errorf("the schema registry returned %s for %s: %w", resp.Status, path, kind)
}

// parse parses a schema together with the schemas that it references. If the schema is invalid, its records become bad
// records.
func (g *schemaRegistry) parse(ctx context.Context, r registeredSchema) (writerSchema, error) {
	format := r.format()
	if format != g.format && (!g.keys || format == tidemill.KafkaJSON) {
		return nil, fmt.Errorf("it is a schema for %s, and stream.kafka.format is %s", format, g.format)
	}
	if format == tidemill.KafkaProtobuf {
		imports := map[string]string{}
		if err := g.visitReferences(ctx, r, func(name, text string) error { imports[name] = text; return nil }, map[string]bool{}, 0); err != nil {
			return nil, err
		}
		return compileProto(ctx, r.Schema, imports, g.current)
	}
	p := newAvroParser(g.current)
	p.keys = g.keys
	if err := g.visitReferences(ctx, r, func(_, text string) error { return p.addReferencedSchema(text) }, map[string]bool{}, 0); err != nil {
		return nil, err
	}
	return p.record(r.Schema)
}

// visitReferences calls add once for each schema that r references, dependencies first. A schema may be reachable by
// several paths, and may have been soft-deleted in the registry.
func (g *schemaRegistry) visitReferences(ctx context.Context, r registeredSchema, add func(name, text string) error, seen map[string]bool, depth int) error {
	if depth > maxAvroDepth {
		return errors.New("its references nest too deeply")
	}
	for _, ref := range r.References {
		if parts := strings.SplitAfterN(r.Subject, ":", 3); g.current && len(parts) == 3 && parts[0] == ":" && !strings.HasPrefix(ref.Subject, ":") {
			ref.Subject = parts[0] + parts[1] + ref.Subject // a reference is in the context of the schema that has it
		}
		path := fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(ref.Subject), ref.Version)
		if seen[path] || ref.Name != "" && seen[ref.Name] {
			continue
		}
		seen[path], seen[ref.Name] = true, true
		other, err := g.getSchemaAtPath(ctx, path)
		if err != nil {
			return err
		}
		if err := g.visitReferences(ctx, other, add, seen, depth+1); err != nil {
			return err
		}
		if err := add(ref.Name, other.Schema); err != nil {
			return fmt.Errorf("subject %s: %w", ref.Subject, err)
		}
	}
	return nil
}
