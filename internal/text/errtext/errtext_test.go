package errtext

import "testing"

func TestWithoutKind(t *testing.T) {
	for message, want := range map[string]string{
		`no job "x": not found`:                                               `no job "x"`,
		`model "m" has no version 99; it has 1 to 16: not found`:              `model "m" has no version 99; it has 1 to 16`,
		"job m is running; cancel it first (tidemill job m cancel): conflict": "job m is running; cancel it first (tidemill job m cancel)",
		"another broker uses this folder: conflict":                           "another broker uses this folder",
		"no node answers; start one: unavailable":                             "no node answers; start one",
		"m has no version yet: not ready; waiting":                            "m has no version yet; waiting",
		"read bucket b: unavailable: connection refused":                      "read bucket b: connection refused",
		"the store is away: unavailable: not ready":                           "the store is away",
		"a is taken: already exists\nb is too large: full":                    "a is taken\nb is too large",
		"job m may run (it is gone: unavailable)":                             "job m may run (it is gone)",
		"job m is running after 1s: context deadline exceeded":                "job m is running after 1s",
		"blob b does not match its checksum: corrupt":                         "blob b does not match its checksum",

		// In these messages only the error kind states the problem, so it must be kept.
		`topic "no": not found (there are: a, b)`:            `topic "no" was not found (there are: a, b)`,
		"export: version 3 of model m: not found":            "export: version 3 of model m was not found",
		"blob b: already exists":                             "blob b already exists",
		"5 bytes, want 7: corrupt":                           "5 bytes, want 7: the data is corrupt",
		"read the cluster's name: context deadline exceeded": "read the cluster's name: timed out",
		"lease l: fenced":                                    "lease l: fenced",

		// These messages contain words that resemble an error kind, but are not one.
		"not found":                        "not found",
		"a.csv:3: invalid character":       "a.csv:3: invalid character",
		`the value "a: full" is no number`: `the value "a: full" is no number`,
	} {
		if got := StripErrorKinds(message); got != want {
			t.Errorf("%q becomes %q, want %q", message, got, want)
		} else if again := StripErrorKinds(got); again != got {
			t.Errorf("%q changes again, to %q", got, again)
		}
	}
}

func TestReportsDamage(t *testing.T) {
	for message, want := range map[string]bool{
		"blob x is corrupt: its checksum does not match":         true,
		"read: blob x: not found: corrupt: blob x is missing":    true,
		"version 2 of model m: the data is corrupt":              true,
		"a layer both sets and deletes an id: corrupt\nand more": true,
		"look for models/corrupt/champion/2.json: no answer":     false,
		"version 2 of model corrupt: no answer":                  false,
	} {
		if got := ReportsDamage(message); got != want {
			t.Errorf("%q: %v", message, got)
		}
	}
}
