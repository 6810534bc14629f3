package cli_test

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/internal/cli/display"
)

func TestTableAligns(t *testing.T) {
	var b strings.Builder
	display.Table(&b, "  NAME ROWS NOTE", [][]string{{"  é", "1,000", ""}, {"  long name", "2", "a\tb"}})
	if want := "  NAME       ROWS   NOTE\n  é          1,000\n  long name  2      a\\tb\n"; b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}

func TestTableWrapsItsLastColumn(t *testing.T) {
	var b strings.Builder
	display.Table(&b, "A WHY", [][]string{{"v1", strings.Repeat("word ", 23) + "end of it"}})
	if want := "A   WHY\nv1  " + strings.Repeat("word ", 22) + "word\n    end of it\n"; b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}

// Whatever the cells are, no line is wider than Width and no character is lost.
func TestTablesFit(t *testing.T) {
	cell := rapid.OneOf(rapid.StringMatching(`x{0,12}`), rapid.StringMatching(`x{100,300}`), rapid.StringMatching(`(x{1,9} ){1,60}x`))
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 30).Draw(t, "columns")
		rows := rapid.SliceOfN(rapid.SliceOfN(cell, n, n), 0, 3).Draw(t, "rows")
		want := 0
		for _, row := range rows {
			row[0] = strings.ReplaceAll(row[0], "x", "k") // the first column may be repeated
			want += strings.Count(strings.Join(row, ""), "x")
		}
		var b strings.Builder
		display.PrintTable(&b, slices.Repeat([]string{"H"}, n), rows)
		for line := range strings.Lines(b.String()) {
			if utf8.RuneCountInString(line) > display.Width+1 {
				t.Fatalf("a line has %d characters:\n%s", utf8.RuneCountInString(line)-1, &b)
			}
		}
		if got := strings.Count(b.String(), "x"); got != want {
			t.Fatalf("%d of %d characters are printed:\n%s", got, want, &b)
		}
	})
}

func TestCommandsAreRewrittenAndStayOnOneLine(t *testing.T) {
	var b strings.Builder
	w := display.RewritingWriter{W: &b, Rewrite: strings.NewReplacer("tidemill job", "./tidemill job --data-dir d").Replace}
	text := strings.Repeat("word ", 18) + "run: tidemill job m resume"
	display.Table(w, "JOB REASON", [][]string{{"m", text}})
	display.PrintParagraph(w, "m    ", text)
	if got := strings.Count(b.String(), "run:\n     ./tidemill job --data-dir d m resume\n"); got != 2 {
		t.Errorf("got\n%s", &b)
	}
}

func TestTableIsNotSplitForAnEmptyColumn(t *testing.T) {
	var b strings.Builder
	wide := strings.Repeat("x", display.Width-5)
	display.Table(&b, "A B REASON", [][]string{{"v1", wide, ""}})
	if want := "A   B\nv1  " + wide + "\n"; b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}
