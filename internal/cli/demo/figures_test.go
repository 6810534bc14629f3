package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// The output of `tidemill demo --exit --json` is within the bounds. TIDEMILL_TEST_DEMO names the file that holds it.
func TestFiguresOfARun(t *testing.T) {
	name := os.Getenv("TIDEMILL_TEST_DEMO")
	if name == "" {
		t.Skip("TIDEMILL_TEST_DEMO names no result; bash .ci/run demo makes one")
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	problems, err := checkFigures(f)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Error(p)
	}
}

var hex32 = regexp.MustCompile(`^[0-9a-f]{32}$`)

// checkFigures reads a demo's result and returns a description of each violated bound.
//
// The bounds allow for a busy machine. Training results do not depend on timing, but served results do, because a slow
// trainer publishes later.
func checkFigures(r io.Reader) ([]string, error) {
	var res Result
	if err := json.NewDecoder(r).Decode(&res); err != nil {
		return nil, fmt.Errorf("the input is not a demo result: %w", err)
	}
	w, err := FindWorkload(res.Demo)
	if err != nil {
		return nil, err
	}
	var problems []string
	expect := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Sprintf(format, args...))
		}
	}
	expect(res.Examples == int64(w.Rows), "%d examples trained, the stream has %d", res.Examples, w.Rows)
	expect(res.Accuracy > res.NoChangeAccuracy, "accuracy %.4f, repeating the last label gives %.4f", res.Accuracy, res.NoChangeAccuracy)
	expect(res.LogLoss < 0.5*res.PriorLogLoss, "log loss %.4f, the constant baseline has %.4f", res.LogLoss, res.PriorLogLoss)
	expect(res.ServedLogLoss < 1.01*res.PriorLogLoss, "served log loss %.4f, the constant baseline has %.4f", res.ServedLogLoss, res.PriorLogLoss)
	expect(res.AUC > 0.9, "AUC %.4f", res.AUC)
	expect(res.Published >= 2, "%d versions published", res.Published)
	expect(res.Requests > 0, "no request was answered")
	expect(res.RequestsFailed == 0, "%d of %d requests failed, first: %s", res.RequestsFailed, res.Requests, res.FirstError)
	expect(hex32.MatchString(res.Digest), "digest %q", res.Digest)
	expect(res.FreshnessP50 != nil, "half of the events were never served")

	switch res.Demo {
	case "intrusion":
		expect(res.AccuracyAfter5000 >= 0.98, "accuracy after the first 5000 rows %.4f, 0.98 is promised", res.AccuracyAfter5000)
		expect(res.ServedLogLoss <= 0.5*res.PriorLogLoss, "served log loss %.4f, half of %.4f is promised", res.ServedLogLoss, res.PriorLogLoss)
		expect(res.Published >= 4, "%d of %d versions published, at least 4 are promised", res.Published, len(res.Versions))
		expect(res.Requests >= 1000, "%d requests answered, 1000 are promised", res.Requests)
		expect(res.FreshnessP50 != nil && *res.FreshnessP50 <= 8, "half of the events took longer than 8 s to be served")
	case "power":
		expect(res.Accuracy >= 0.90, "accuracy %.4f, 0.90 is promised", res.Accuracy)
		expect(res.LogLoss <= 0.27, "log loss %.4f, 0.27 is promised", res.LogLoss)
	}

	serves := res.Champion == 0 && res.Demo == "power" // prices drift, so the constant baseline may beat old versions and serve instead
	for _, v := range res.Versions {
		expect(v.Decision != "" && v.Reason != "", "version %d has no decision or no reason", v.Version)
		if v.Decision == tidemill.Published {
			serves = serves || v.Version == res.Champion
			expect(len(v.Evidence) > 0, "version %d was published without evidence", v.Version)
			for _, c := range v.Evidence {
				expect(c.Status == "passed" || c.Status == "skipped" || v.Provisional && c.Status == "missing", "version %d was published and its check %s is %s", v.Version, c.Name, c.Status)
			}
		}
	}
	expect(serves, "version %d serves and was not published", res.Champion)
	return problems, nil
}

func goodResult() *Result {
	fresh := 1.5
	passed := []tidemill.Check{{Name: "integrity", Status: "passed"}, {Name: "vs_champion", Status: "skipped"}}
	return &Result{
		Demo: "intrusion", Examples: 25192, Accuracy: 0.99, LogLoss: 0.03, AUC: 0.999, PriorLogLoss: 0.69, NoChangeAccuracy: 0.5, AccuracyAfter5000: 0.99,
		ServedLogLoss: 0.07, Published: 4, Requests: 1000, Digest: strings.Repeat("0f", 16), Champion: 3, FreshnessP50: &fresh,
		Versions: []VersionResult{
			{Version: 1, Decision: "published", Reason: "first", Evidence: passed},
			{Version: 2, Decision: "rejected", Reason: "worse"},
			{Version: 3, Decision: "published", Reason: "not worse", Evidence: passed},
			{Version: 4, Decision: "superseded", Reason: "a newer one"},
			{Version: 5, Decision: "held", Reason: "waits for more rows"},
		},
	}
}

func TestFigureBounds(t *testing.T) {
	tests := []struct {
		name   string
		change func(*Result)
		want   string // expected text of the problem; empty if the result must pass
	}{
		{"as it should be", func(*Result) {}, ""},
		{"rows lost", func(r *Result) { r.Examples-- }, "25191 examples"},
		{"learned nothing", func(r *Result) { r.LogLoss = 0.6 }, "log loss 0.6000"},
		{"learned too little", func(r *Result) { r.AccuracyAfter5000 = 0.97 }, "0.98 is promised"},
		{"published little", func(r *Result) { r.Published = 3 }, "3 of 5 versions published"},
		{"stale", func(r *Result) { f := 9.0; r.FreshnessP50 = &f }, "longer than 8 s"},
		{"serves nonsense", func(r *Result) { r.ServedLogLoss = 0.8 }, "served log loss 0.8000"},
		{"a request failed", func(r *Result) { r.RequestsFailed, r.FirstError = 1, "no version" }, "first: no version"},
		{"champion was rejected", func(r *Result) { r.Champion = 2 }, "version 2 serves and was not published"},
		{"published against evidence", func(r *Result) {
			r.Versions[2].Evidence = []tidemill.Check{{Name: "parity", Status: "failed"}}
		}, "check parity is failed"},
		{"published without proof", func(r *Result) {
			r.Versions[2].Evidence = []tidemill.Check{{Name: "beats_prior", Status: "missing"}}
		}, "check beats_prior is missing"},
		{"provisional", func(r *Result) {
			r.Versions[0].Provisional, r.Versions[0].Evidence = true, []tidemill.Check{{Name: "beats_prior", Status: "missing"}}
		}, ""},
		{"no digest", func(r *Result) { r.Digest = "" }, "digest"},
		{"another demo", func(r *Result) { r.Demo = "intursion" }, "intrusion"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := goodResult()
			test.change(r)
			b, err := json.Marshal(r)
			if err != nil {
				t.Fatal(err)
			}
			problems, err := checkFigures(strings.NewReader(string(b)))
			got := fmt.Sprint(problems, err)
			if test.want == "" && (len(problems) > 0 || err != nil) || !strings.Contains(got, test.want) {
				t.Errorf("problems %s, want one with %q", got, test.want)
			}
		})
	}
	if _, err := checkFigures(strings.NewReader("Segmentation fault")); err == nil {
		t.Error("what is no JSON passes")
	}
}
