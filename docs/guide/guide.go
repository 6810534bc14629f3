// Package guide embeds the pages of the manual that the program prints as help.
package guide

import (
	_ "embed"
	"regexp"
	"strings"
	"text/tabwriter"
)

//go:generate go test -run TestJobPageIsCurrent -update

// job is the manual page that describes the job file, in Markdown.
//
//go:embed job.md
var job string

//go:embed sql.md
var sql string

var (
	links    = regexp.MustCompile(`\[([^\]]+)\]\([^)]+\)`)
	stressed = regexp.MustCompile(`\*\*?(\pL[\pL .-]*)\*\*?`)
	rules    = regexp.MustCompile(`^\|[-:| ]+\|$`)
)

// Job returns the reference page for the job file as text for a terminal, with aligned tables and without Markdown
// markup.
func Job() string { return pageText(job) }

// SQL is like Job, for the page about SQL.
func SQL() string { return pageText(sql) }

func pageText(page string) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	for line := range strings.Lines(page) {
		line = strings.TrimRight(line, "\n")
		line = links.ReplaceAllString(line, "$1")
		line = stressed.ReplaceAllString(line, "$1")
		if rules.MatchString(line) || strings.HasPrefix(line, "<!--") || strings.HasPrefix(line, "```") {
			continue
		}
		plain := strings.ReplaceAll(strings.TrimLeft(line, "# "), "`", "")
		if row, ok := strings.CutPrefix(line, "|"); ok {
			row = strings.ReplaceAll(strings.TrimSuffix(row, "|"), `\|`, "\x00")
			cells := strings.Split(row, "|")
			for i, c := range cells {
				cells[i] = strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(c), "`", ""), "\x00", "|")
			}
			plain = "  " + strings.TrimRight(strings.Join(cells, "\t"), "\t")
		}
		_, _ = w.Write([]byte(plain + "\n")) // a write to a strings.Builder cannot fail
	}
	_ = w.Flush()
	return out.String()
}
