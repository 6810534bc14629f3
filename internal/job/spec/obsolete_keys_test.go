package spec_test

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
)

func TestOutdated(t *testing.T) {
	old := "model: m\nstream: {topic: t}\nlabel: {column: y}\nfeatures: [{column: x}]\narchitecture: {kind: logistic}\ngate: {clip: 0.5}\n"
	want := "job.yaml:6:14: gate.clip has no effect: versions are compared by their unclipped losses; leave it out"
	if got := parse(t, old).Outdated(); !slices.Equal(got, []string{want}) {
		t.Errorf("notes %q", got)
	}
	if got := parse(t, strings.Replace(old, "clip: 0.5", "", 1)).Outdated(); len(got) > 0 {
		t.Errorf("notes %q on a default", got)
	}
}

// A time column without a transform is used by its weekday, and the spec records that.
func TestMoments(t *testing.T) {
	doc := parse(t, "model: m\nstream: {topic: t}\nlabel: {column: class}\nfeatures: [{column: ts}, {name: hour, column: ts, part: hour}, {column: period}]\narchitecture: {kind: logistic}\n")
	notes := doc.Moments(schema())
	if len(notes) != 1 || !strings.Contains(notes[0], `job.yaml:4:21: column "ts" holds times: its weekday is used`) {
		t.Errorf("notes %q", notes)
	}
	if err := doc.Check(schema()); err != nil {
		t.Error(err)
	}
	if f := doc.Spec.Features; f[0].Part != "weekday" || f[1].Part != "hour" || f[2].Part != "" {
		t.Errorf("parts %q, %q, %q", f[0].Part, f[1].Part, f[2].Part)
	}
}

// The value of rules that the previous release wrote means nothing. Any other is refused, and deleting the key helps.
func TestRulesKey(t *testing.T) {
	const job = "model: m\nstream: {topic: t}\nlabel: {column: y}\nfeatures: [{column: x}]\n"
	plain, err := spec.Parse([]byte(job), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	doc, err := spec.Parse([]byte(job+"rules: 7\n"), "job.yaml")
	if err != nil || !reflect.DeepEqual(doc.Spec, plain.Spec) || len(doc.Outdated()) > 0 || strings.Contains(string(spec.Write(doc.Spec)), "rules") {
		t.Errorf("rules: 7 gives %+v, %v", doc, err)
	}
	for value, want := range map[string]string{"0": "delete this key", "3": "delete this key", "6": "--from", "8": "delete this key", "new": "must be"} {
		_, err := spec.Parse([]byte(job+"rules: "+value+"\n"), "job.yaml")
		if !errors.Is(err, tidemill.ErrInvalid) || strings.Count(err.Error(), "job.yaml:5:8: ") != 1 || !strings.Contains(err.Error(), want) {
			t.Errorf("rules: %s gives %v, want %q", value, err, want)
		}
	}
}
