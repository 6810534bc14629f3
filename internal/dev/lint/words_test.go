package lint

import (
	"bytes"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// wording lists the patterns that no tracked file may contain, with their reasons. Each pattern is written so that it
// does not match itself. Every match contains one of the pattern's literals, so only files with such a literal are
// searched. That is ten times as fast.
var wording = []struct {
	pattern  string
	literals []string
	why      string
}{
	{`/(?:[w]ork|[f]arm|[h]ome|[U]sers)/[A-Za-z0-9._]`, []string{"work/", "farm/", "home/", "Users/"}, "a path of somebody's machine"},
	{`/[r]oot/[A-Za-z0-9._]`, []string{"root/"}, "a path of somebody's machine"},
	{`[A-Z]:\\[U]sers\\`, []string{`\Users\`}, "a path of somebody's machine"},
	{
		`[p]roxy\.golang\.org|[s]um\.golang\.org|[g]oproxy\.(?:io|cn)|[G]OPROXY=|[G]ONOSUMDB=|[G]OFLAGS=-mod`,
		[]string{"proxy.golang", "sum.golang", "goproxy.", "GOPROXY", "GONOSUMDB", "GOFLAGS"}, "where modules come from is the machine's own business",
	},
	{
		`[p]ypi\.org|[f]iles\.pythonhosted\.org|[r]egistry\.npmjs\.org|--(?:extra-)?[i]ndex-url`,
		[]string{"pypi.", "pythonhosted", "npmjs", "index-url"}, "where packages come from is the machine's own business",
	},
	{`\b(?:[T]ODO|[F]IXME|[X]XX)\b`, []string{"ODO", "IXME", "XX"}, "unfinished work is finished, or named in the README's limits"},
	{`-----BEGIN (?:[A-Z]+ )?[P]RIVATE KEY-----\n[A-Za-z0-9+/]{16}`, []string{"PRIVATE KEY"}, "a private key"},
	{`[A]KIA[0-9A-Z]{16}`, []string{"AKIA"}, "a cloud key"},
}

func TestWordsThatDoNotBelong(t *testing.T) {
	rules := make([]*regexp.Regexp, len(wording))
	for i, w := range wording {
		rules[i] = regexp.MustCompile(w.pattern)
	}
	hosts := proxyHosts()
	for _, name := range tracked(t) {
		if name == "go.sum" || strings.Contains("/"+name, "/testdata/fuzz/") {
			continue
		}
		b := text(t, name)
		for i, r := range rules {
			if !slices.ContainsFunc(wording[i].literals, func(l string) bool { return bytes.Contains(b, []byte(l)) }) {
				continue
			}
			if at := r.FindIndex(b); at != nil {
				t.Errorf("%s:%d: %q: %s", name, line(b, at[0]), b[at[0]:at[1]], wording[i].why)
			}
		}
		for _, h := range hosts {
			if at := strings.Index(string(b), h); at >= 0 {
				t.Errorf("%s:%d: the host of this machine's module proxy", name, line(b, at))
			}
		}
	}
}

// proxyHosts returns the hosts from which this machine downloads Go modules.
func proxyHosts() []string {
	out, err := exec.Command("go", "env", "GOPROXY").Output()
	if err != nil {
		return nil
	}
	var hosts []string
	for _, p := range strings.FieldsFunc(strings.TrimSpace(string(out)), func(r rune) bool { return r == ',' || r == '|' }) {
		if u, err := url.Parse(p); err == nil && strings.Contains(u.Hostname(), ".") {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

func line(b []byte, at int) int { return 1 + strings.Count(string(b[:at]), "\n") }

// people is a pattern that matches the masculine pronouns. Documentation and comments must not use them, and instead
// name the process or user that acts.
var people = regexp.MustCompile(`(?i)\b(?:he|him|his|himself)\b`)

func TestPagesAndCommentsNameWhoActs(t *testing.T) {
	for _, name := range pages(t) {
		if !strings.HasPrefix(name, "docs/") {
			continue
		}
		for i, l := range strings.Split(prose(text(t, name)), "\n") {
			if w := people.FindString(l); w != "" {
				t.Errorf("%s: %q in paragraph line %d (%.60s…): say which process or person it is", name, w, i+1, l)
			}
		}
	}
	fset, all := sources(t)
	for _, s := range all {
		if generated(s.file) {
			continue
		}
		for _, group := range s.file.Comments {
			for _, c := range group.List {
				if w := people.FindString(strings.ReplaceAll(c.Text, "He et al.", "")); w != "" {
					t.Errorf("%s:%d: %q: say which process or person it is", s.name, fset.Position(c.Pos()).Line, w)
				}
			}
		}
	}
}
