package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// The program, the Helm chart, the images and the Python package have the same version. The script version.txtar checks the web page.
func TestOneVersionNumber(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(tidemill.Release) {
		t.Errorf("the version %q is not MAJOR.MINOR.PATCH, which both Helm and pip accept", tidemill.Release)
	}
	if got := help(t, "version"); !strings.HasPrefix(got, "tidemill "+tidemill.Release+" (") {
		t.Errorf("tidemill version prints %q", got)
	}
	for _, c := range []struct{ file, pattern string }{
		{"deploy/helm/tidemill/Chart.yaml", `(?m)^version: (.*)$`},
		{"deploy/helm/tidemill/Chart.yaml", `(?m)^appVersion: (.*)$`},
		{"deploy/README.md", `-t tidemill:([^ -]+)`},
		{"python/src/tidemill/_version.py", `__version__ = "(.*)"`},
	} {
		text, err := os.ReadFile("../../" + c.file)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(c.pattern).FindAllSubmatch(text, -1)
		if found == nil {
			t.Errorf("nothing in %s matches %s", c.file, c.pattern)
		}
		for _, m := range found {
			if string(m[1]) != tidemill.Release {
				t.Errorf("%s has %q, but the program's version is %s", c.file, m[0], tidemill.Release)
			}
		}
	}
}
