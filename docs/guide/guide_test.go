package guide

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

var key = regexp.MustCompile("`([a-z][a-zA-Z0-9_.\\[\\]]*)`")

// The reference page for the job file lists every key that a job file may have, and no other. The keys that only concern an upgrade are
// on the page about upgrades instead.
func TestJobHasEveryKey(t *testing.T) {
	written := map[string]bool{}
	for line := range strings.Lines(job) {
		if cells := strings.Split(line, "|"); len(cells) > 3 {
			for _, m := range key.FindAllStringSubmatch(cells[1], -1) {
				written[m[1]] = true
			}
		}
	}
	upgrading := read(t, "docs/cluster/upgrading.md")
	for _, k := range []string{"rules", "gate.clip"} {
		if written[k] || !strings.Contains(upgrading, "\n| `"+k+"` |") {
			t.Errorf("%s must be listed in upgrading.md, and not in job.md", k)
		}
		written[k] = true
	}
	keys := []string{"rules"} // it sets no field
	collect(reflect.TypeFor[tidemill.Spec](), "", &keys)
	for _, k := range keys {
		if !written[k] {
			t.Errorf("job.md lacks %s", k)
		}
		delete(written, k)
	}
	for k := range written {
		t.Errorf("job.md has %s, which is no key", k)
	}
	if len(keys) < 80 {
		t.Errorf("only %d keys were found", len(keys))
	}
}

// collect appends the job-file keys of a struct type to keys. Each has the given path as its prefix, as on the
// reference page.
func collect(of reflect.Type, path string, keys *[]string) {
	for i := range of.NumField() {
		f := of.Field(i)
		name := f.Tag.Get("yaml")
		at := strings.TrimPrefix(path+"."+name, ".")
		kind := f.Type
		switch {
		case kind == reflect.TypeFor[tidemill.Interval]():
			at = path + "." + strings.ToLower(f.Name)
			*keys = append(*keys, at+".every", at+".keep")
			continue
		case name == "-":
			continue
		case kind == reflect.TypeFor[tidemill.OptimizerChoice]():
			*keys = append(*keys, at)
			if strings.HasSuffix(at, "sparse") { // all optimizer keys take the same settings, which the page lists once, in a separate table
				collect(kind, "", keys)
			}
			continue
		case kind == reflect.TypeFor[map[string]tidemill.OptimizerChoice](), kind == reflect.TypeFor[tidemill.Span](), kind == reflect.TypeFor[[]tidemill.Span](),
			kind == reflect.TypeFor[tidemill.HalfLife]():
			*keys = append(*keys, at)
			continue
		case kind.Kind() == reflect.Map:
			kind, at = kind.Elem(), at+".NAME"
		case kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Struct:
			kind, at = kind.Elem(), at+"[]"
		case kind.Kind() == reflect.Pointer:
			kind = kind.Elem()
		}
		if kind.Kind() == reflect.Struct && kind != reflect.TypeFor[tidemill.BadBudget]() && kind != reflect.TypeFor[tidemill.Delay]() &&
			kind != reflect.TypeFor[time.Time]() && kind.NumField() > 0 {
			collect(kind, at, keys)
			continue
		}
		*keys = append(*keys, at)
	}
}

func TestText(t *testing.T) {
	got := pageText("# A title\n\n| `key` | a | b |\n|---|---|---|\n| `k` | | see [this](x.md) |\n| `log` | 1 | \\|x\\| |\n")
	want := []string{"A title", "", "  key  a  b", "  k       see this", "  log  1  |x|", ""}
	if lines := strings.Split(got, "\n"); !slices.Equal(lines, want) {
		t.Errorf("%q, want %q", lines, want)
	}
}

// The job that first-job.md shows is part of examples/clicks/job.yaml, which that page tells the reader to submit.
func TestFirstJobIsThatOfTheExample(t *testing.T) {
	page, err := os.ReadFile("first-job.md")
	if err != nil {
		t.Fatal(err)
	}
	job, err := os.ReadFile("../../examples/clicks/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, shown, _ := strings.Cut(string(page), "```yaml\n")
	shown, _, _ = strings.Cut(shown, "```")
	if shown == "" || !strings.Contains(string(job), shown) {
		t.Errorf("examples/clicks/job.yaml lacks what first-job.md shows of it:\n%s", shown)
	}
}

// The help for the job file has no Markdown markup, and no line that ends with a colon. Scripts that parse help would
// read such a line as a heading, and the indented words below it as subcommands.
func TestHelpIsPlainText(t *testing.T) {
	help := Job()
	headings := regexp.MustCompile(`(?m)^#+ ([\w ]+)$`).FindAllStringSubmatch(job, -1)
	if len(headings) == 0 {
		t.Fatal("job.md has no headings")
	}
	for _, h := range headings {
		if !strings.Contains("\n"+help, "\n"+h[1]+"\n") {
			t.Errorf("the help lacks the heading %q", h[1])
		}
	}
	if !regexp.MustCompile(`(?m)^  model +\S`).MatchString(help) {
		t.Error("the help has no table row for the key model")
	}
	for line := range strings.Lines(help) {
		if strings.HasSuffix(line, ":\n") || strings.Contains(line, "**") {
			t.Errorf("%q ends with a colon, or has marks of emphasis", line)
		}
	}
}
