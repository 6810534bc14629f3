package guide

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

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
