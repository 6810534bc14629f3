package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
)

// registry fetches the schemas that records name. The schema of a name never changes, so each is
// asked for once. One that is not in the registry is asked for again: registries lag behind each other.
type registry struct {
	url    string
	user   string
	secret string // file of the password
	format string // of the records
	http   *http.Client

	patience time.Duration // how long rows wait for a schema that is not in the registry

	mu    sync.Mutex
	known map[schemaName]written // guarded by mu
}

// schemaName is what a record says of its schema, as the path that a registry answers.
type schemaName string

// lagOfRegistries is how long rows wait for a schema that the registry does not know, before they are put aside. The replicas of a registry
// follow its leader within seconds.
const lagOfRegistries = 10 * time.Second

// written is the schema that a record was written with, or why its records are no rows.
type written struct {
	schema writerSchema
	format string // of the schema; "" if it was not found
	why    error
	gone   bool // it was not in the registry when it was asked for last
}

func newRegistry(spec *tidemill.KafkaSpec, address string) (*registry, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, tidemill.Invalid("the schema registry's address is no URL", "write stream.kafka.registry: http://HOST:8081")
	}
	if u.User != nil {
		return nil, tidemill.Invalid("the schema registry's address holds who signs in", "write registry_user and registry_password_file under stream.kafka")
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	if spec.TLS != nil {
		if t.TLSClientConfig, err = tlsConfig(spec.TLS); err != nil {
			return nil, err
		}
		t.TLSClientConfig.ServerName = "" // that is the brokers'
	}
	g := &registry{
		url: strings.TrimRight(u.String(), "/"), user: spec.RegistryUser, secret: spec.RegistryPasswordFile, format: spec.Format,
		http: &http.Client{Transport: t, Timeout: 10 * time.Second}, known: map[schemaName]written{}, patience: lagOfRegistries,
	}
	if g.secret != "" {
		if _, err := readFile("registry_password_file", g.secret); err != nil {
			return nil, err
		}
	}
	return g, nil
}

func (g *registry) close() { g.http.CloseIdleConnections() }

// valueSchemaHeader is the header of a record that names the schema of its value. Without it the value begins with the name.
const valueSchemaHeader = "__value_schema_id"

// registryHeader is the size of the prefix that names a schema by its number.
const registryHeader = 5

// named returns the schema that a record names, and the bytes after that name: the rest of the header if inHeader, and else of the value.
func named(r *kgo.Record) (name schemaName, rest []byte, inHeader, ok bool) {
	rest = r.Value
	for _, h := range r.Headers {
		if h.Key == valueSchemaHeader {
			rest, inHeader = h.Value, true
			break
		}
	}
	name, n, ok := nameIn(rest)
	return name, rest[n:], inHeader, ok
}

// nameIn reads the name that b begins with: a zero and a number, or a one and a GUID.
func nameIn(b []byte) (name schemaName, size int, ok bool) {
	switch {
	case len(b) >= registryHeader && b[0] == 0:
		return schemaName(fmt.Sprintf("/schemas/ids/%d", binary.BigEndian.Uint32(b[1:]))), registryHeader, true
	case len(b) >= 1+16 && b[0] == 1:
		g := b[1:17]
		return schemaName(fmt.Sprintf("/schemas/guids/%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])), 17, true
	}
	return "", 0, false
}

func (n schemaName) String() string {
	return "schema " + string(n[strings.LastIndexByte(string(n), '/')+1:])
}

// learn asks for the schemas of records that are not known yet. tidemill.ErrUnavailable may pass.
func (g *registry) learn(ctx context.Context, records []*kgo.Record) error {
	asked := map[schemaName]bool{}
	for _, r := range records {
		name, _, _, ok := named(r)
		if !ok || asked[name] {
			continue
		}
		asked[name] = true
		g.mu.Lock()
		w, known := g.known[name]
		g.mu.Unlock()
		if known && !w.gone {
			continue
		}
		patience := g.patience
		if known {
			patience = 0 // its rows have waited
		}
		w, err := g.await(ctx, name, patience)
		if err != nil {
			return err
		}
		g.mu.Lock()
		g.known[name] = w
		g.mu.Unlock()
	}
	return nil
}

// await asks for a schema until it is there, or patience is over.
func (g *registry) await(ctx context.Context, name schemaName, patience time.Duration) (w written, err error) {
	began := time.Now()
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		text, err := g.get(ctx, string(name))
		if err == nil {
			w.format = text.format()
			if w.schema, w.why = g.parse(ctx, text); w.why != nil {
				w.why = fmt.Errorf("%s: %w", name, w.why)
			}
			err = w.why
		}
		switch {
		case err != nil && ctx.Err() != nil, errors.Is(err, tidemill.ErrUnavailable), errors.Is(err, tidemill.ErrDenied):
			return w, err
		case !errors.Is(err, tidemill.ErrNotFound):
			if w.why == nil && err != nil {
				return w, err // no answer of a registry
			}
			return w, nil
		case time.Since(began)+pause > patience:
			w.why, w.gone = fmt.Errorf("%s is not in the registry", name), true
			return w, nil
		}
		if retry.Sleep(ctx, pause); ctx.Err() != nil {
			return w, ctx.Err()
		}
	}
}

// of returns a schema that was learnt.
func (g *registry) of(name schemaName) (writerSchema, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.known[name]
	return w.schema, w.why
}

// formatOf returns the format of a schema that was learnt, or "".
func (g *registry) formatOf(name schemaName) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known[name].format
}

// latest returns the newest schema of a subject.
func (g *registry) latest(ctx context.Context, subject string) (writerSchema, error) {
	r, err := g.get(ctx, "/subjects/"+url.PathEscape(subject)+"/versions/latest")
	if err != nil {
		return nil, err
	}
	return g.parse(ctx, r)
}

// registered is a schema as a registry answers.
type registered struct {
	Schema     string `json:"schema"`
	Type       string `json:"schemaType"` // "": Avro
	References []struct {
		Name    string `json:"name"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
	} `json:"references"`
}

// format returns the value of KafkaSpec.Format for records of this schema.
func (r *registered) format() string { return cmp.Or(strings.ToLower(r.Type), tidemill.KafkaAvro) }

func (g *registry) get(ctx context.Context, path string) (out registered, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, g.url+path, nil)
	if err != nil {
		return out, fmt.Errorf("ask the schema registry: %w: %w", tidemill.ErrInvalid, err)
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if g.user != "" {
		password := ""
		if g.secret != "" {
			b, err := readFile("registry_password_file", g.secret)
			if err != nil {
				return out, err
			}
			password = strings.TrimRight(string(b), "\r\n")
		}
		req.SetBasicAuth(g.user, password)
	}
	resp, err := g.http.Do(req)
	if err != nil {
		return out, fmt.Errorf("ask the schema registry: %w: %w", tidemill.ErrUnavailable, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4*maxAvroBytes))
	if err != nil {
		return out, fmt.Errorf("ask the schema registry: %w: %w", tidemill.ErrUnavailable, err)
	}
	kind := tidemill.ErrUnavailable
	switch resp.StatusCode {
	case http.StatusOK:
		if err := json.Unmarshal(body, &out); err != nil || out.Schema == "" {
			return out, fmt.Errorf("%s%s is no schema registry's answer: %w", g.url, path, tidemill.ErrInvalid)
		}
		return out, nil
	case http.StatusNotFound:
		kind = tidemill.ErrNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		kind = tidemill.ErrDenied
	}
	return out, fmt.Errorf("the schema registry answers %s to %s: %w", resp.Status, path, kind)
}

// parse reads a schema with those that it refers to. A fault in it makes bad rows of its records.
func (g *registry) parse(ctx context.Context, r registered) (writerSchema, error) {
	if format := r.format(); format != g.format {
		return nil, fmt.Errorf("it is a schema for %s, and stream.kafka.format is %s", format, g.format)
	}
	if g.format == tidemill.KafkaProtobuf {
		imports := map[string]string{}
		if err := g.refer(ctx, r, func(name, text string) error { imports[name] = text; return nil }, map[string]bool{}, 0); err != nil {
			return nil, err
		}
		return compileProto(ctx, r.Schema, imports)
	}
	p := newAvroParser()
	if err := g.refer(ctx, r, func(_, text string) error { return p.know(text) }, map[string]bool{}, 0); err != nil {
		return nil, err
	}
	return p.record(r.Schema)
}

// refer calls add with each schema that r uses, once and after those that it uses itself. References may lead to a schema by several
// ways, and to one that was deleted since.
func (g *registry) refer(ctx context.Context, r registered, add func(name, text string) error, seen map[string]bool, depth int) error {
	if depth > maxAvroDepth {
		return errors.New("its references nest too deeply")
	}
	for _, ref := range r.References {
		path := fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(ref.Subject), ref.Version)
		if seen[path] || ref.Name != "" && seen[ref.Name] {
			continue
		}
		seen[path], seen[ref.Name] = true, true
		other, err := g.get(ctx, path)
		if err != nil {
			return err
		}
		if err := g.refer(ctx, other, add, seen, depth+1); err != nil {
			return err
		}
		if err := add(ref.Name, other.Schema); err != nil {
			return fmt.Errorf("subject %s: %w", ref.Subject, err)
		}
	}
	return nil
}
