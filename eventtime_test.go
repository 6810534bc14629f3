package tidemill

import (
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{
		"2026-03-01T10:00:00Z":             "2026-03-01T10:00:00Z",
		"2026-03-01T10:00:00.123456+02:00": "2026-03-01T08:00:00.123456Z",
		"2026-03-01 10:00:00":              "2026-03-01T10:00:00Z", // format of pandas and MySQL
		"2026-03-01 10:00:00.5":            "2026-03-01T10:00:00.5Z",
		"2026-03-01 10:00:00+00:00":        "2026-03-01T10:00:00Z",    // format of pandas with a time zone
		"2026-03-01 10:00:00.25+02":        "2026-03-01T08:00:00.25Z", // format of PostgreSQL
		"2026-03-01T10:00:00+0200":         "2026-03-01T08:00:00Z",
		"2026-03-01T10:00:00":              "2026-03-01T10:00:00Z", // format of Python's isoformat
		"2026-03-01":                       "2026-03-01T00:00:00Z",
		"03/01/2026 10:00":                 "",
		"2026-03-01 10:00:00 CET":          "",
		"2026-02-30 10:00:00":              "",
		"":                                 "",
	} {
		got, err := ParseTime(text)
		if (err != nil) != (want == "") || err == nil && got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("ParseTime(%q) = %v, %v, want %q", text, got, err, want)
		}
	}
}
