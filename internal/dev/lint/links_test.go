package lint

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

var (
	fence  = regexp.MustCompile("(?ms)^[ \t]*```.*?^[ \t]*```[ \t]*$")
	inline = regexp.MustCompile("`[^`\n]*`")
	link   = regexp.MustCompile(`\]\(\s*([^)\s]+)[^)]*\)`)
	title  = regexp.MustCompile(`(?m)^#{1,6}\s+(.+?)\s*$`)
)

// pages returns the tracked Markdown files.
func pages(t *testing.T) []string {
	var md []string
	for _, name := range tracked(t) {
		if strings.HasSuffix(name, ".md") {
			md = append(md, name)
		}
	}
	return md
}

// prose returns the text of a Markdown file without its code blocks and inline code.
func prose(b []byte) string {
	return inline.ReplaceAllString(fence.ReplaceAllString(string(b), ""), "``")
}

// targets returns the targets of the relative links in a Markdown file.
func targets(b []byte) []string {
	var out []string
	for _, m := range link.FindAllStringSubmatch(prose(b), -1) {
		if !strings.Contains(m[1], "://") && !strings.HasPrefix(m[1], "mailto:") {
			out = append(out, m[1])
		}
	}
	return out
}

func TestLinksLeadSomewhere(t *testing.T) {
	found := 0
	for _, page := range pages(t) {
		b := text(t, page)
		for _, target := range targets(b) {
			found++
			file, anchor, _ := strings.Cut(target, "#")
			to := page
			if file != "" {
				to = path.Join(path.Dir(page), file)
			}
			if strings.HasPrefix(to, "..") || path.IsAbs(file) {
				t.Errorf("%s: link %s leads out of the repository", page, target)
				continue
			}
			if _, err := os.Stat(at(to)); err != nil {
				t.Errorf("%s: link %s: there is no %s", page, target, to)
				continue
			}
			if anchor != "" && strings.HasSuffix(to, ".md") && !anchors(text(t, to))[anchor] {
				t.Errorf("%s: link %s: %s has no heading %q", page, target, to, anchor)
			}
		}
	}
	if found == 0 {
		t.Error("no link was found in any page")
	}
}

// The user docs are promises, so a page on design or formats that they linked to would become one.
func TestUserDocsLinkOnlyToPromises(t *testing.T) {
	user := regexp.MustCompile(`^(README|CHANGELOG|SECURITY|docs/guide/|docs/cluster/|deploy/|examples/|python/)`)
	inner := regexp.MustCompile(`^docs/(design/|format/|PROTOCOL)`)
	for _, page := range pages(t) {
		for _, target := range targets(text(t, page)) {
			if user.MatchString(page) && inner.MatchString(path.Join(path.Dir(page), target)) {
				t.Errorf("%s links to %s; state the fact in the user docs, or leave the link out", page, target)
			}
		}
	}
}

// anchors returns the link anchors of a page's headings, as GitHub generates them.
func anchors(b []byte) map[string]bool {
	names := map[string]bool{}
	for _, m := range title.FindAllStringSubmatch(fence.ReplaceAllString(string(b), ""), -1) {
		var s strings.Builder
		for _, r := range strings.ToLower(m[1]) {
			switch {
			case r == ' ':
				s.WriteByte('-')
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				s.WriteRune(r)
			}
		}
		names[s.String()] = true
	}
	return names
}

// Every page in docs/format and docs/design is listed in its folder's README.md.
func TestIndexesAreWhole(t *testing.T) {
	for _, dir := range []string{"docs/format", "docs/design"} {
		index := dir + "/README.md"
		named := map[string]bool{}
		for _, target := range targets(text(t, index)) {
			named[path.Join(dir, target)] = true
		}
		n := 0
		for _, page := range pages(t) {
			if path.Dir(page) == dir && page != index {
				n++
				if !named[page] {
					t.Errorf("%s does not name %s", index, page)
				}
			}
		}
		if n == 0 {
			t.Errorf("%s has no pages", dir)
		}
	}
}

// TestTargets tests the link parser on a page with one link of each kind.
func TestTargets(t *testing.T) {
	page := "# A title: its `code` & more\n[a](x.md) [b](https://example.com/y) [c](#a-title-its-code--more)\n" +
		"```\n[not](a.link)\n```\n`[nor](this)` ![picture](p.png \"words\")\n"
	got := strings.Join(targets([]byte(page)), " ")
	if want := "x.md #a-title-its-code--more p.png"; got != want {
		t.Errorf("targets = %q, want %q", got, want)
	}
	if !anchors([]byte(page))["a-title-its-code--more"] {
		t.Errorf("anchors = %v", anchors([]byte(page)))
	}
}

var (
	// citation matches a page's path from the repository root, with or without an anchor.
	citation = regexp.MustCompile(`docs/(?:[a-z0-9-]+/)*[A-Za-z0-9-]+\.md(?:#[\w-]+)?`)
	// numbered matches a design page cited by number. That is an error, because design pages have names.
	numbered = regexp.MustCompile(`design/\d+`)
)

// badCitations describes each citation in b whose page or heading does not exist.
func badCitations(t *testing.T, b []byte) []string {
	var bad []string
	for _, cited := range citation.FindAllString(string(b), -1) {
		page, anchor, _ := strings.Cut(cited, "#")
		if _, err := os.Stat(at(page)); err != nil {
			bad = append(bad, cited+": there is no such page")
		} else if anchor != "" && !anchors(text(t, page))[anchor] {
			bad = append(bad, cited+": the page has no such heading")
		}
	}
	for _, cited := range numbered.FindAllString(string(b), -1) {
		bad = append(bad, cited+": cite a decision as docs/design/PAGE.md#heading")
	}
	return bad
}

// Every page and heading that a tracked file cites must exist. This includes comments in Go, Python, YAML and shell.
func TestCitedPagesExist(t *testing.T) {
	for _, name := range tracked(t) {
		if name == "internal/dev/lint/links_test.go" {
			continue
		}
		for _, bad := range badCitations(t, text(t, name)) {
			t.Errorf("%s cites %s", name, bad)
		}
	}
}

// TestBadCitations tests the citation check on valid and invalid examples.
func TestBadCitations(t *testing.T) {
	for comment, want := range map[string]int{
		"// See docs/design/leases.md.":                      0,
		"# Why (docs/design/leases.md#create-only-chains).":  0,
		"// See docs/design/leases.md#create-only.":          1,
		"// See docs/design/hedges.md#create-only-chains.":   1,
		"// A decision by its number alone: docs/design/39.": 1,
	} {
		if got := badCitations(t, []byte(comment)); len(got) != want {
			t.Errorf("badCitations(%q) = %q, want %d", comment, got, want)
		}
	}
}

// Every protocol rule that a comment or design page cites by number must exist in docs/PROTOCOL.md.
func TestCitedRulesExist(t *testing.T) {
	rules := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^(\d+)\. \*\*`).FindAllStringSubmatch(string(text(t, "docs/PROTOCOL.md")), -1) {
		rules[m[1]] = true
	}
	if len(rules) == 0 {
		t.Fatal("docs/PROTOCOL.md has no numbered rules")
	}
	cited := regexp.MustCompile(`PROTOCOL (\d+(?:(?:, | and )\d+)*)`)
	number := regexp.MustCompile(`\d+`)
	for _, name := range tracked(t) {
		if !strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, ".md") {
			continue
		}
		for _, m := range cited.FindAllStringSubmatch(string(text(t, name)), -1) {
			for _, n := range number.FindAllString(m[1], -1) {
				if !rules[n] {
					t.Errorf("%s cites PROTOCOL %s, which docs/PROTOCOL.md does not have", name, n)
				}
			}
		}
	}
}
