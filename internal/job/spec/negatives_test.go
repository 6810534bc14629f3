package spec_test

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/job/spec"
)

func TestNegatives(t *testing.T) {
	const head, binary = "model: m\nstream: {topic: t}\n", "label: {column: y}\n"
	doc := parse(t, head+binary+"train: {negatives: '1 in 1,000'}")
	if again := parse(t, string(spec.Write(doc.Spec))); again.Spec.Train.Negatives != 1000 {
		t.Errorf("written and read again, the rate is %v", again.Spec.Train.Negatives)
	}
	for job, want := range map[string]string{
		binary + "train: {negatives: 20}":                                    "such as 1 in 20",
		binary + "train: {negatives: 5%}":                                    "such as 1 in 20",
		binary + "train: {negatives: 1 in 0}":                                "such as 1 in 20",
		binary + "train: {negatives: 1 in 100001}":                           "must be 1 in 1 to 1 in 100000",
		"label: {column: y, type: regression}\ntrain: {negatives: 1 in 20}":  "needs a binary label",
		"anomalies: true\ntrain: {negatives: 1 in 20}":                       "without a label",
		"recommend: {column: item, by: [user]}\ntrain: {negatives: 1 in 20}": "without a label",
	} {
		if _, err := spec.Parse([]byte(head+job), "job.yaml"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", job, err, want)
		}
	}
}
