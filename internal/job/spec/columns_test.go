package spec_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/job/spec"
)

const fraud = `
model: fraud
stream: {topic: elec2}
label: {column: class}
time: {column: ts}
columns:
  - {name: day_1h, count: "*", by: day, within: 1h}
  - {name: price_7d, mean: nswprice, by: [day], within: 7d}
features: [{column: day_1h, clip: [0, 100]}, {name: busy, column: day_1h, bucketize: {edges: [1, 10]}}, {column: price_7d}]
architecture: {kind: logistic}
`

// Features can read windowed aggregates like any column of the topic.
func TestColumnsThatRemember(t *testing.T) {
	doc := parse(t, fraud)
	if c := doc.Spec.Columns; len(c) != 2 || c[0].By[0] != "day" || c[1].Within != 7*24*time.Hour {
		t.Errorf("%+v", c)
	}
	if err := doc.Check(schema()); err != nil {
		t.Error(err)
	}
	if doc.Spec.Features[2].Standardize == nil {
		t.Error("a mean is not standardized")
	}
	for text, want := range map[string]string{
		strings.Replace(fraud, "column: price_7d", "column: price_8d", 1): `did you mean "price_7d"?`,
		strings.Replace(fraud, "by: [day]", "by: [dy]", 1):                `job.yaml:8:43: topic "elec2" has no column "dy" (did you mean "day"?)`,
		strings.Replace(fraud, "time: {column: ts}", "", 1):               "a window needs the rows' time",
		strings.Replace(fraud, "within: 7d", "within: 7", 1):              "must be a duration",
		strings.Replace(fraud, `count: "*"`, "count: *", 1):               `count: "*"`,
		strings.Replace(fraud, "mean: nswprice", "median: nswprice", 1):   `unknown key "median"`,
	} {
		doc, err := spec.Parse([]byte(text), "job.yaml")
		if err == nil {
			err = doc.Check(schema())
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
