package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const passing = `{"Action":"output","Package":"m/a","Test":"TestQuick","Output":"a log line of a passing test\n"}
{"Action":"pass","Package":"m/a","Test":"TestQuick","Elapsed":5}
{"Action":"attr","Package":"m/a","Test":"TestSizes/large","Key":"slow","Value":"1"}
{"Action":"skip","Package":"m/a","Test":"TestSizes/large"}
{"Action":"pass","Package":"m/a","Test":"TestSizes","Elapsed":5.5}
{"Action":"output","Package":"m/a","Output":"PASS\n"}
{"Action":"output","Package":"m/a","Output":"ok  \tm/a\t10.5s\n"}
{"Action":"pass","Package":"m/a","Elapsed":10.5}
{"Action":"attr","Package":"m/b","Test":"TestLong","Key":"other","Value":"1"}
{"Action":"pass","Package":"m/b","Test":"TestLong","Elapsed":7}
{"Action":"output","Package":"m/b","Output":"ok  \tm/b\t7s\n"}
{"Action":"pass","Package":"m/b","Elapsed":7}
`

func TestReportListsLongTestsAndSelectsTheSlowTier(t *testing.T) {
	file := filepath.Join(t.TempDir(), "slow")
	var out strings.Builder
	if err := run(strings.NewReader(passing), &out, file); err != nil {
		t.Fatal(err)
	}
	want := "ok  \tm/a\t10.5s\nok  \tm/b\t7s\n\ntests that took over 5 s: 2\n    7.0 s  m/b TestLong\n    5.5 s  m/a TestSizes\n3 passed, 0 failed, 1 skipped\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != "^(TestSizes)$\nm/a\n" {
		t.Errorf("the slow tier is %q, %v", got, err)
	}
}

func TestReportShowsEveryKindOfFailure(t *testing.T) {
	const failed = `{"Action":"fail","Package":"m/c"}` + "\n"
	for name, events := range map[string]string{
		"a test fails": `{"Action":"output","Package":"m/c","Test":"TestX","Output":"the cause\n"}` + "\n" +
			`{"Action":"fail","Package":"m/c","Test":"TestX"}`,
		"a test never ends":          `{"Action":"output","Package":"m/c","Test":"TestX","Output":"the cause\n"}`,
		"TestMain fails":             `{"Action":"output","Package":"m/c","Output":"the cause\n"}`,
		"a build fails":              `{"Action":"build-output","ImportPath":"m/c","Output":"the cause\n"}`,
		"the go command prints text": "the cause",
	} {
		var out strings.Builder
		err := run(strings.NewReader(passing+events+"\n"+failed), &out, "")
		if err == nil || !strings.Contains(out.String(), "the cause\n") {
			t.Errorf("%s: error %v, output:\n%s", name, err, &out)
		}
	}
	if err := run(strings.NewReader(""), &strings.Builder{}, ""); err == nil {
		t.Error("a run without tests passes")
	}
}
