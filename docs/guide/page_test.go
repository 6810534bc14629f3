package guide

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file reads a page as a list of steps, and compares output with the page. typed_test.go runs the steps.
//
// Blocks marked sh, sql and python are run. A block marked text shows output of the last such block before it, or of the whole page if
// there is none. Its lines must come in that order, and other lines may lie between them. In a line, … stands for anything, or directly
// after a digit for further digits, and ~ marks a number that varies. Integers must be equal, and decimals may differ by the tolerance.
// Spaces are ignored.
//
// A command must end with exit code 0, unless it ends in & or its comment says that it runs until Ctrl-C. These comments, each on a
// line of its own, direct the test:
//
//	<!-- test: skip REASON -->     the next block cannot run here
//	<!-- test: varies REASON -->   all numbers in the next block vary
//	<!-- test: file NAME -->       the next block is saved as a file, and not run
//	<!-- test: run COMMAND -->     runs a command that the page does not show
//	<!-- test: needs WHAT -->      skips the rest of the page if python, keras, torch or a data file is missing

const (
	root      = "../.."
	readme    = "README.md"
	tolerance = 0.005 // relative error allowed between a number on a page and in the output, beyond rounding of the last digit
)

// step is one step of a manual page: a code block, or a Markdown comment that runs a command or states a prerequisite.
type step struct {
	kind  string // the block's language, or one of the markers "file", "run" and "needs"
	text  string
	name  string // name of the file that a file step writes
	skip  string // the reason why the step cannot run
	line  int
	shows [][]string // the text blocks that follow
}

type page struct {
	steps []step
	opens [][]string // the text blocks before the first command
	yaml  []step     // the YAML blocks, and the code spans that look like YAML; fragments_test.go submits them
}

// pages returns the paths of all pages, relative to the root of the repository.
func pages(t *testing.T) []string {
	t.Helper()
	all := []string{readme}
	for _, pattern := range []string{"docs/guide/*.md", "examples/*/README.md"} {
		found, err := filepath.Glob(root + "/" + pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		for _, path := range found {
			all = append(all, strings.TrimPrefix(filepath.ToSlash(path), root+"/"))
		}
	}
	return all
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

var (
	directive = regexp.MustCompile(`^<!-- test: (\w+) (.+) -->$`)
	command   = regexp.MustCompile(`(?m)(^|\|)\s*(\$ )?((\./)?tidemill|curl|go run|go build|CREATE MODEL|INSERT INTO) `)
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	yamlStart = regexp.MustCompile(`^(- )?(\{|[\w.\[\]]+: )`)
	comments  = regexp.MustCompile(`(?m)^--.*\n`)
	number    = regexp.MustCompile(`\d+(,\d{3})*(\.\d+)?(e[-+]\d+)?`)
	token     = regexp.MustCompile(`~?` + number.String() + `…?|\pL+|\S`)
)

// parse returns the steps of a page, and its mistakes.
func parse(text string) (p page, mistakes []string) {
	var verb, argument string // the test marker that applies to the next block
	last := -1                // the step whose output a text block shows
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		at := i + 1
		kind, fence := strings.CutPrefix(strings.TrimSpace(lines[i]), "```")
		if strings.HasPrefix(lines[i], "<!-- test") {
			switch m := directive.FindStringSubmatch(lines[i]); {
			case m != nil && (m[1] == "run" || m[1] == "needs"):
				p.steps = append(p.steps, step{kind: m[1], text: m[2], line: at})
			case m != nil && slices.Contains([]string{"skip", "varies", "file"}, m[1]):
				verb, argument = m[1], m[2]
			default:
				mistakes = append(mistakes, strconv.Itoa(at)+": the comment needs a known verb and an argument")
			}
		}
		if !fence {
			for _, m := range codeSpan.FindAllStringSubmatch(lines[i], -1) {
				if yamlStart.MatchString(m[1]) {
					p.yaml = append(p.yaml, step{kind: "yaml", text: m[1], line: at})
				}
			}
			continue
		}
		s := step{kind: kind, line: at}
		for i++; i < len(lines) && strings.TrimSpace(lines[i]) != "```"; i++ {
			s.text += lines[i] + "\n"
		}
		switch verb {
		case "skip":
			s.skip = argument
		case "varies":
			s.text = number.ReplaceAllString(strings.ReplaceAll(s.text, "~", ""), "~$0")
		case "file":
			s.kind, s.name = verb, argument
		}
		verb = ""
		if kind == "yaml" {
			p.yaml = append(p.yaml, s)
		}
		switch {
		case s.kind == "file":
			p.steps = append(p.steps, s)
		case kind == "text" && s.skip != "":
		case kind == "text" && last < 0:
			p.opens = append(p.opens, strings.Split(s.text, "\n"))
		case kind == "text":
			p.steps[last].shows = append(p.steps[last].shows, strings.Split(s.text, "\n"))
		case kind == "sql" && isExample(s.text, text): // skip the block, because a shell command on the page submits the same statement
		case kind == "sh" || kind == "sql" || kind == "python":
			last, p.steps = len(p.steps), append(p.steps, s)
		case command.MatchString(s.text):
			mistakes = append(mistakes, strconv.Itoa(at)+": the block has a command; mark it sh or sql, and its output text")
		}
	}
	return p, mistakes
}

// isExample reports whether a statement equals an example that the page submits, apart from the example's comments.
func isExample(statement, page string) bool {
	for _, m := range regexp.MustCompile(`submit (examples/\S+\.sql)`).FindAllStringSubmatch(page, -1) {
		if data, err := os.ReadFile(filepath.Join(root, m[1])); err == nil && comments.ReplaceAllString(string(data), "") == statement {
			return true
		}
	}
	return false
}

// commands splits a script into commands. A command continues after a backslash, and within single quotes.
func commands(script string) []string {
	var all []string
	var c string
	for line := range strings.Lines(script) {
		if c == "" && (strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#")) {
			continue
		}
		c += line
		if code, _, _ := strings.Cut(c, " # "); !strings.HasSuffix(c, "\\\n") && strings.Count(code, "'")%2 == 0 {
			all, c = append(all, strings.TrimSpace(c)), ""
		}
	}
	if c != "" {
		all = append(all, c)
	}
	return all
}

// lacks returns the lines of expected output, as a page shows them, that do not occur in the same order in the actual
// output.
func lacks(shown []string, output string) []string {
	var missing []string
	lines := strings.Split(output, "\n")
	for _, line := range shown {
		want := token.FindAllString(line, -1)
		if len(want) == 0 {
			continue
		}
		at := slices.IndexFunc(lines, func(got string) bool { return matches(want, token.FindAllString(got, -1)) })
		if at < 0 {
			missing = append(missing, line)
		}
		lines = lines[at+1:]
	}
	return missing
}

// matches reports whether the tokens of a line of output are those that a page shows.
func matches(want, got []string) bool {
	switch {
	case len(want) == 0:
		return len(got) == 0
	case want[0] == "…":
		return matches(want[1:], got) || len(got) > 0 && matches(want, got[1:])
	}
	return len(got) > 0 && agrees(want[0], got[0]) && matches(want[1:], got[1:])
}

func agrees(want, got string) bool {
	if want == got {
		return true
	}
	if !number.MatchString(want) || !number.MatchString(got) {
		return false
	}
	if strings.HasPrefix(want, "~") {
		return true
	}
	if first, ok := strings.CutSuffix(want, "…"); ok {
		return strings.HasPrefix(got, first)
	}
	_, decimals, ok := strings.Cut(want, ".")
	w, errWant := strconv.ParseFloat(strings.ReplaceAll(want, ",", ""), 64)
	g, errGot := strconv.ParseFloat(strings.ReplaceAll(got, ",", ""), 64)
	rounding := math.Pow10(-len(decimals)) / 2
	if strings.Contains(decimals, "e") {
		rounding = 0
	}
	return ok && errWant == nil && errGot == nil && math.Abs(w-g) <= tolerance*w+rounding
}

// Every command in the manual is in a block whose language marker makes the tests run it.
func TestCommandsAreMarked(t *testing.T) {
	for _, path := range pages(t) {
		p, mistakes := parse(read(t, path))
		for _, m := range mistakes {
			t.Errorf("%s:%s", path, m)
		}
		if path == readme && slices.ContainsFunc(p.steps, func(s step) bool { return s.kind == "sql" }) {
			t.Errorf("%s has a statement that is not one of the examples that it submits", path)
		}
		if strings.HasPrefix(path, "examples/") && len(p.steps) == 0 {
			t.Errorf("%s has no commands", path)
		}
	}
}

func TestParse(t *testing.T) {
	example := comments.ReplaceAllString(read(t, "examples/fraud/job.sql"), "")
	p, mistakes := parse(strings.ReplaceAll("^sql\n"+example+`^
^text
first
^
^sh
tidemill submit examples/fraud/job.sql \
  --watch   # the job's progress
curl -d '{
}' &
^
<!-- test: file a.yaml -->
^yaml
model: a
^
<!-- test: varies with the machine -->
^text
took 1.5 s
^
<!-- test: skip needs Kafka -->
^sql
INSERT INTO a SELECT * FROM b
^
<!-- test: skip -->
^
cat a | ./tidemill produce a -
^
`, "^", "```"))
	if len(mistakes) != 2 || len(p.opens) != 1 || len(p.steps) != 3 || len(p.yaml) != 1 {
		t.Fatalf("%+v, mistakes %q", p, mistakes)
	}
	if s := p.steps; len(commands(s[0].text)) != 2 || s[0].shows[0][0] != "took ~1.5 s" || s[1].name != "a.yaml" || s[2].skip != "needs Kafka" {
		t.Errorf("%+v", s)
	}
}

func TestLacks(t *testing.T) {
	if shown := []string{"0.9… 7"}; lacks(shown, "0.9858 7") != nil || lacks(shown, "0.8958 7") == nil {
		t.Error("the first digits of a number are not compared")
	}
	shown := []string{"loss 0.547 on 2,000 rows in ~3 s", "", "…, and 12 more"}
	for output, want := range map[string][]string{
		"a\nloss   0.5481 on 2,000 rows in 0.25 s\nb, and 12 more\nc": nil,
		"loss 0.56 on 2,000 rows in 3 s\nb, and 112 more":             {shown[0], shown[2]},
		"loss 0.547 on 2,001 rows in 3 s\nb, and 12 more":             {shown[0]},
		"loss 0.547 on 2,000 rows in no s\nb, and 12 more":            {shown[0]},
		"b, and 12 more\nloss 0.547 on 2,000 rows in 3 s":             {shown[2]},
	} {
		if got := lacks(shown, output); !slices.Equal(got, want) {
			t.Errorf("%q lacks %q, want %q", output, got, want)
		}
	}
}
