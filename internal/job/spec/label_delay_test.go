package spec

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

func TestParseDelay(t *testing.T) {
	for text, want := range map[string]tidemill.Delay{
		"0": {}, "0s": {}, "0 rows": {}, "forever": {Forever: true}, "50 rows": {Rows: 50}, "1 row": {Rows: 1},
		"7d": {Time: 7 * 24 * time.Hour}, "1d12h": {Time: 36 * time.Hour}, "90s": {Time: 90 * time.Second},
	} {
		got, err := ParseLabelDelay(text)
		if err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
		if again, err := ParseLabelDelay(want.String()); err != nil || again != want {
			t.Errorf("%q is printed as %q, which is read as %+v, %v", text, want, again, err)
		}
	}
	for _, text := range []string{"", "50", "-1s", "-5 rows", "never", "7 days"} {
		if _, err := ParseLabelDelay(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestCheckDelay(t *testing.T) {
	const job = "model: m\nstream: {topic: t}\nfeatures: [{column: x}]\narchitecture: {kind: auto}\n"
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "x", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms},
	}, nil)
	for rest, want := range map[string]string{
		"label: {column: y, delay: 7d}\ntime: {column: ts}":   "",
		"label: {column: y, delay: 50 rows}":                  "",
		"label: {column: y, delay: forever}":                  "",
		"label: {column: y, delay: 0}":                        "",
		"label: {column: y, delay: 7d}":                       "job.yaml:5:27: a label.delay of 7d needs a column with the rows' event time",
		"label: {column: y, delay: 10us}\ntime: {column: ts}": "event times are in milliseconds",
		"label: {column: y, delay: soon}\ntime: {column: ts}": delayForms,
		"label: {column: y, delay: [7d]}\ntime: {column: ts}": delayForms,
	} {
		doc, err := Parse([]byte(job+rest), "job.yaml")
		if err == nil {
			err = doc.Check(schema)
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rest, err, want)
		}
	}
}

func TestWriteZeroDelay(t *testing.T) {
	doc, err := Parse([]byte("{model: m, stream: {topic: t}, label: {column: y}}"), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	again, err := Parse(WriteYAMLWithZeroLabelDelay(doc.Spec), "job.yaml")
	if err != nil || !again.Says("label.delay") || !again.Spec.Label.Delay.IsZero() {
		t.Errorf("%v in\n%s", err, WriteYAMLWithZeroLabelDelay(doc.Spec))
	}
}
