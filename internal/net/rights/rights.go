// Package rights decides what the holder of a certificate may do with single topics, jobs and models.
//
// A role allows whole methods. A right allows one kind of action on the names that match a pattern, and is written VERB:PATTERN,
// such as produce:shop-*. A certificate lists each right as a URI, tidemill://right/VERB/PATTERN. Rights only add to what a
// certificate's roles allow.
package rights

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// Verbs for topics.
const (
	Produce = "produce" // allows creating the topic, adding columns and appending rows
	Train   = "train"   // allows submitting jobs and pipes that read the topic
	Delete  = "delete"  // allows deleting the topic
)

// Verbs for jobs, pipes and models, which share one namespace.
const (
	View    = "view"    // allows reading the state, spec, events and versions
	Manage  = "manage"  // allows submitting, controlling, promoting and deleting; includes View
	Predict = "predict" // allows requesting predictions
)

// AllVerbs returns all verbs.
func AllVerbs() []string { return []string{Produce, Train, Delete, View, Manage, Predict} }

const uriPrefix = "tidemill://right/"

// Right allows a verb on the names that match a pattern. In the pattern, * stands for any text.
type Right struct{ Verb, Pattern string }

// Parse reads VERB:PATTERN.
func Parse(s string) (Right, error) {
	verb, pattern, _ := strings.Cut(s, ":")
	if !slices.Contains(AllVerbs(), verb) {
		return Right{}, tidemill.Invalid("%.80q is not a valid right", "write VERB:NAME, where VERB is one of "+strings.Join(AllVerbs(), ", "), s)
	}
	if pattern == "" || strings.Trim(pattern, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.*") != "" {
		return Right{}, tidemill.Invalid("right %.80q has no valid name", "write "+verb+":NAME, with letters, digits, - _ . and * for any text", s)
	}
	return Right{verb, pattern}, nil
}

func (r Right) String() string { return r.Verb + ":" + r.Pattern }

// URI returns the right as a certificate lists it.
func (r Right) URI() *url.URL {
	p := "/" + r.Verb + "/" + r.Pattern
	return &url.URL{Scheme: "tidemill", Host: "right", Path: p, RawPath: p}
}

// Set is the rights of one certificate.
type Set []Right

// FromURIs returns the rights among a certificate's URIs. It skips rights that this program cannot parse.
func FromURIs(uris []*url.URL) Set {
	var s Set
	for _, u := range uris {
		if rest, ok := strings.CutPrefix(u.Scheme+"://"+u.Host+u.Path, uriPrefix); ok {
			if r, err := Parse(strings.Replace(rest, "/", ":", 1)); err == nil {
				s = append(s, r)
			}
		}
	}
	return s
}

func (s Set) String() string {
	all := make([]string, len(s))
	for i, r := range s {
		all[i] = r.String()
	}
	return strings.Join(all, ", ")
}

// Allows reports whether a right allows verb on name.
func (s Set) Allows(verb, name string) bool {
	return slices.ContainsFunc(s, func(r Right) bool {
		matches, _ := path.Match(r.Pattern, name) // Parse has already rejected malformed patterns
		return matches && (r.Verb == verb || r.Verb == Manage && verb == View)
	})
}

// Check returns nil if verb is allowed on name. Otherwise it returns a tidemill.ErrDenied that names the missing right.
func (s Set) Check(verb, name string) error {
	if s.Allows(verb, name) {
		return nil
	}
	if name == "" {
		name = "*"
	}
	return s.DeniedError(fmt.Sprintf("the right %s:%.200s", verb, name))
}

// CheckVerbOnAnyName returns nil if s has any right with the given verb, whatever its pattern. It is for requests that name no
// topic or model.
func (s Set) CheckVerbOnAnyName(verb string) error {
	if slices.ContainsFunc(s, func(r Right) bool { return r.Verb == verb }) {
		return nil
	}
	return s.DeniedError("a right " + verb + ":NAME")
}

// DeniedError returns the error for a request that needs a right or role that s does not include.
func (s Set) DeniedError(needed string) error {
	return fmt.Errorf("this needs a certificate with %s, and the caller's has %s; tidemill certs makes one: %w", needed, s, tidemill.ErrDenied)
}
