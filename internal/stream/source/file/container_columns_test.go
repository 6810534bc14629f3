package file

import (
	"slices"
	"testing"
)

// A line without a time gets that of its prefix, in the column and the notation of the other lines.
func TestPrefixTimeFitsTheColumn(t *testing.T) {
	for own, want := range map[string][]string{
		`{"ts":1778752922.5,"msg":"a"}`:                   {"1.7787529225e+09|a", "1.778752923123457e+09|b"},
		`{"time":1778752922500,"msg":"a"}`:                {"1778752922500|a", "1778752923123|b"},
		`{"@timestamp":"2026-05-14T10:02:02Z","msg":"a"}`: {"2026-05-14T10:02:02Z|a", podStored + "|b"},
		`{"time":"2026-05-14 12:02:02","msg":"a"}`:        {"2026-05-14T12:02:02Z|a", "2026-05-14T12:02:03.123456Z|b"},
		`{"time":0.25,"msg":"a"}`:                         {"0.25|a|" + podStored, "|b|" + podStored},
	} {
		got, err := readLog(t, "x.log", podOut+own+"\n"+podOut+`{"msg":"b"}`+"\n", Options{})
		if err != nil || !slices.Equal(got.rows, want) {
			t.Errorf("%s: %q, %v; want %q", own, got.rows, err, want)
		}
	}
	got, err := readLog(t, "x.log", podOut+"ts=1778752922 msg=a\n"+podOut+"msg=b n=1\n", Options{})
	if want := []string{"1778752922|a|", "1778752923|b|1"}; err != nil || !slices.Equal(got.rows, want) {
		t.Errorf("logfmt: %q, %v; want %q", got.rows, err, want)
	}
}
