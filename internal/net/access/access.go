// Package access authorizes requests to a node by token or certificate, using rules in a file that
// the operator maintains. Requests that no rule allows are refused.
package access

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// # Access rules
//
// Teams that share a node need permissions per model, and many clients can send a header but no certificate. An operator's file of rules
// provides both, and is checked for changes once a second.
//
// With such a file, the prediction ports deny everything else, including health checks. The verb is checked before the request is read, and
// the model afterwards. Tokens have 192 random bits, so one round of SHA-256 is enough.
//
// Rejected:
//   - Rules in the cluster's records. Any process that can write records could open every model.
//   - Expiring tokens (JWT). They need an issuer, whereas deleting a line revokes a token at once.

// Watch is the verb for reading metrics, jobs, versions and members. Package serving defines the verbs probe, describe
// and predict.
const Watch = "watch"

// Produce is the verb for appending rows to the topics that a rule names.
const Produce = rights.Produce

// Read is the verb for seeing the values that a model looks up in the topics that a rule names.
const Read = "read"

// Profile is the verb for fetching Go's profiles of the node's process.
const Profile = "profile"

// AllPermissions returns all verbs that a rule can allow.
func AllPermissions() []string {
	return []string{"probe", "describe", "predict", Watch, Produce, Read, Profile}
}

// A Rule allows verbs to the callers that present its token or its certificate. A rule with neither applies to all
// callers.
type Rule struct {
	Name string `json:"name"` // name of the rule, shown to operators; also the user name to enter in a browser's login prompt
	// Token is the SHA-256 hash of the token, in hex. The token itself is not stored.
	Token string `json:"token,omitempty"`
	// Certificate is a role, common name or URI that the caller's certificate must contain.
	Certificate string   `json:"certificate,omitempty"`
	Models      []string `json:"models,omitempty"` // patterns of model names, such as shop-*; empty means all models
	Topics      []string `json:"topics,omitempty"` // patterns of the topic names that Produce and Read apply to; empty means no topic
	May         []string `json:"may"`
}

// Parse reads rules, one JSON object per line. It ignores empty lines and lines that begin with #.
func Parse(data []byte) ([]Rule, error) {
	var rules []Rule
	for i, line := range bytes.Split(data, []byte("\n")) {
		if line = bytes.TrimSpace(line); len(line) == 0 || line[0] == '#' {
			continue
		}
		var r Rule
		d := json.NewDecoder(bytes.NewReader(line))
		d.DisallowUnknownFields()
		if err := d.Decode(&r); err != nil {
			return nil, tidemill.Invalid("line %d of the access rules: %v", `write {"name": "shop", "token": "…", "may": ["predict"]}; tidemill token makes such lines`, i+1, err)
		}
		if err := r.validate(); err != nil {
			return nil, fmt.Errorf("line %d of the access rules: %w", i+1, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func (r *Rule) validate() error {
	for _, v := range r.May {
		if !slices.Contains(AllPermissions(), v) {
			return tidemill.Invalid("unknown permission %.80q", "use one of "+strings.Join(AllPermissions(), ", "), v)
		}
	}
	for _, m := range slices.Concat(r.Models, r.Topics) {
		if _, err := path.Match(m, ""); err != nil {
			return tidemill.Invalid("%.80q is not a valid pattern for models or topics", "write a name, which may contain *", m)
		}
	}
	if b, err := hex.DecodeString(r.Token); err != nil || len(b) != 0 && len(b) != sha256.Size {
		return tidemill.Invalid("the token field must hold the token's SHA-256 hash, as 64 hexadecimal digits", "make one with tidemill token")
	}
	if (slices.Contains(r.May, Produce) || slices.Contains(r.May, Read)) != (len(r.Topics) > 0) {
		return tidemill.Invalid("rule %.80q needs both the permission produce or read and its topics, or neither", "give --may produce or --may read together with --topics NAME, or --topics '*' for all", r.Name)
	}
	if slices.Contains(r.May, Profile) && r.Token == "" && r.Certificate == "" {
		return tidemill.Invalid("rule %.80q opens profiles to all clients", "give the permission profile to a token or a certificate: tidemill token NAME --may profile", r.Name)
	}
	if len(r.May) == 0 {
		return tidemill.Invalid("rule %.80q allows nothing", "list its permissions in the field may", r.Name)
	}
	return nil
}

// NewToken returns a random token and its hash, which is the value for Rule.Token.
func NewToken() (token, kept string) {
	b := make([]byte, 24)
	_, _ = rand.Read(b) // rand.Read never fails
	token = base64.RawURLEncoding.EncodeToString(b)
	return token, Hash(token)
}

// Hash returns the SHA-256 hash of a token in hex, as Rule.Token stores it.
func Hash(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// Caller holds the credentials that came with a request.
type Caller struct {
	Token string
	Names []string // names in the verified client certificate
}

// matchesCaller reports whether the rule applies to the caller.
func (r *Rule) matchesCaller(c *Caller) bool {
	switch {
	case r.Token != "":
		return c.Token != "" && subtle.ConstantTimeCompare([]byte(Hash(c.Token)), []byte(strings.ToLower(r.Token))) == 1
	case r.Certificate != "":
		return slices.Contains(c.Names, r.Certificate)
	}
	return true
}

// grantsPermission reports whether a rule allows verb on a model, or for Produce and Read on a topic.
func (r *Rule) grantsPermission(verb, name string) bool {
	matches := func(pattern string) bool { ok, _ := path.Match(pattern, name); return ok }
	switch {
	case !slices.Contains(r.May, verb):
		return false
	case verb == Produce, verb == Read:
		return slices.ContainsFunc(r.Topics, matches)
	}
	return name == "" || len(r.Models) == 0 || slices.ContainsFunc(r.Models, matches)
}

// CheckAllowed returns nil if the rules allow the caller to use verb on a model. The model "" stands for any model. For
// Produce and Read, model names a topic. The error is Unauthenticated for an unknown caller, and tidemill.ErrDenied for a known
// caller.
func CheckAllowed(rules []Rule, c *Caller, verb, model string) error {
	known := false
	for i := range rules {
		r := &rules[i]
		if !r.matchesCaller(c) {
			continue
		}
		known = known || r.Token != "" || r.Certificate != ""
		if r.grantsPermission(verb, model) {
			return nil
		}
	}
	if !known {
		return status.Error(codes.Unauthenticated, "the token is missing or unknown: send a valid one as Authorization: Bearer TOKEN")
	}
	what := verb
	if verb == Produce {
		what = fmt.Sprintf("to append to topic %.80q", model)
	} else if verb == Read {
		what = fmt.Sprintf("to read topic %.80q", model)
	} else if model != "" {
		what = fmt.Sprintf("%s of model %.80q", verb, model)
	}
	return fmt.Errorf("no rule allows the caller %s: %w", what, tidemill.ErrDenied)
}

type contextKey struct{}

// RequestToken returns the token of an HTTP request, or "". A browser sends it as the basic-auth password, with any user name.
func RequestToken(r *http.Request) string {
	if _, password, ok := r.BasicAuth(); ok {
		return password
	}
	return bearerToken(r.Header.Get("Authorization"))
}

// WithRequestCredentials returns a context that carries the credentials of an HTTP request.
func WithRequestCredentials(ctx context.Context, r *http.Request) context.Context {
	c := &Caller{Token: RequestToken(r)}
	if r.TLS != nil {
		c.Names = certificateNames(r.TLS)
	}
	return context.WithValue(ctx, contextKey{}, c)
}

func bearerToken(header string) string {
	kind, token, _ := strings.Cut(strings.TrimSpace(header), " ")
	if !strings.EqualFold(kind, "bearer") {
		return ""
	}
	return strings.TrimSpace(token)
}

// CallerFromContext returns the credentials that WithRequestCredentials stored in ctx. If there are none, it returns the credentials of the
// gRPC call.
func CallerFromContext(ctx context.Context) *Caller {
	if c, ok := ctx.Value(contextKey{}).(*Caller); ok {
		return c
	}
	c := &Caller{}
	if md, ok := metadata.FromIncomingContext(ctx); ok {
		for _, v := range md.Get("authorization") {
			c.Token = bearerToken(v)
		}
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			c.Names = certificateNames(&info.State)
		}
	}
	return c
}

// certificateNames returns the names in a verified client certificate: its common name, its URIs, and the role in each
// tidemill://role/ URI.
func certificateNames(state *tls.ConnectionState) []string {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	cert := state.PeerCertificates[0]
	all := []string{cert.Subject.CommonName}
	for _, u := range cert.URIs {
		all = append(all, u.String())
		if role, ok := strings.CutPrefix(u.String(), "tidemill://role/"); ok {
			all = append(all, role)
		}
	}
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}

// File is a rules file that is reloaded when it changes, so a removed token stops working within a second. If the
// changed file cannot be read or parsed, the previous rules stay in force.
type File struct {
	path string
	warn func(error)

	mu        sync.Mutex // guards the fields below
	checkedAt time.Time
	stamp     os.FileInfo
	rules     []Rule
}

// Open reads a rules file. warn is called with the error whenever a later reload fails.
func Open(name string, warn func(error)) (*File, error) {
	f := &File{path: name, warn: warn}
	return f, f.read()
}

func (f *File) read() error {
	info, err := os.Stat(f.path)
	var data []byte
	if err == nil {
		data, err = os.ReadFile(f.path)
	}
	if err != nil {
		return tidemill.Invalid("the access rules file %q cannot be read: %v", "make it with tidemill token", filepath.Base(f.path), errtext.WithoutPath(err))
	}
	f.stamp = info
	rules, err := Parse(data)
	if err == nil {
		f.rules = rules
	}
	return err
}

// Check calls CheckAllowed with the current rules and the caller in ctx.
func (f *File) Check(ctx context.Context, verb, model string) error {
	return CheckAllowed(f.reloadRulesIfChanged(), CallerFromContext(ctx), verb, model)
}

// RuleNameForToken returns the name of the first rule that has the caller's token, or "" if there is none.
func (f *File) RuleNameForToken(ctx context.Context) string {
	c := CallerFromContext(ctx)
	for _, r := range f.reloadRulesIfChanged() {
		if r.Token != "" && r.matchesCaller(c) {
			return r.Name
		}
	}
	return ""
}

// reloadRulesIfChanged returns the rules, after reading the file again if it has changed.
func (f *File) reloadRulesIfChanged() []Rule {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); now.Sub(f.checkedAt) >= time.Second {
		f.checkedAt = now
		if info, err := os.Stat(f.path); err != nil || !info.ModTime().Equal(f.stamp.ModTime()) || info.Size() != f.stamp.Size() {
			if err := f.read(); err != nil {
				f.warn(err)
			}
		}
	}
	return f.rules
}
