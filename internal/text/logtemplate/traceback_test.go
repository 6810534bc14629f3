package logtemplate_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tidemill/tidemill/internal/text/logtemplate"
)

func TestTemplateKeepsTheException(t *testing.T) {
	python := "Traceback (most recent call last):\n" + strings.Repeat("  File \"/srv/a.py\", line 7, in handle\n    return next(request)\n", 9)
	java := strings.Repeat("\tat com.shop.Cart.add(Cart.java:12)\n\tat com.shop.Main.run(Main.java:3)\n", 9)
	for name, c := range map[string]struct{ message, want string }{
		"Python":            {"job 7 failed\n" + python + "KeyError: 12", "job <n> failed KeyError: <n> Traceback (most"},
		"CR LF":             {strings.ReplaceAll("failed\n"+python+"KeyError\n\n", "\n", "\r\n"), "failed KeyError Traceback"},
		"chained":           {"failed\n" + python + "KeyError\n\nDuring handling, another one occurred:\n\n" + python + "OSError", "failed OSError Traceback"},
		"lines of advice":   {"failed\n" + python + "OperationalError: locked\n(See the manual)", "failed OperationalError: locked Traceback"},
		"no indentation":    {"failed\n" + strings.ReplaceAll(python, "  ", "") + "KeyError", "failed KeyError Traceback"},
		"Java":              {"failed\nWrapped\n" + java + "Caused by: DiskFull\n" + java + "\t... 9 more", "failed Caused by: DiskFull Wrapped at"},
		"a long first line": {"x" + strings.Repeat("é", 300) + "\n" + python + "KeyError", "x" + strings.Repeat("é", 47) + " KeyError Traceback"},
		"a long exception":  {"failed\n" + python + strings.Repeat("x", 300), "failed " + strings.Repeat("x", 96) + " Traceback"},
	} {
		got := logtemplate.WithException(c.message)
		if !strings.HasPrefix(got, c.want) || len(got) > logtemplate.MaxBytes || !utf8.ValidString(got) {
			t.Errorf("%s: got %q, want it to begin with %q", name, got, c.want)
		}
	}
	for _, message := range []string{"failed\n  in main\nKeyError", strings.Repeat("one long line ", 40), "failed\nNoCause\n" + java} {
		if got, want := logtemplate.WithException(message), logtemplate.Of(message); got != want {
			t.Errorf("got %q, want the unchanged %q", got, want)
		}
	}
}
