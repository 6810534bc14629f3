package control

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// The test pins the choices of device: auto for 26 categorical and 13 numeric features. A change here changes the bits
// of new jobs.
func TestAutoChoosesBySize(t *testing.T) {
	const head = "model: m\nstream: {topic: t}\nlabel: {column: y}\nfeatures: [{column: x}]\n"
	const wide = "architecture: {kind: dcn, hidden: [1024, 512, 256]}\n"
	for _, c := range []struct {
		yaml string
		gpu  bool
		note string
	}{
		{"architecture: {kind: logistic}", false, "CPUs: architecture logistic has no hidden layers"},
		{"architecture: {kind: logistic}\ntrain: {batch: 65536}", false, "no hidden layers"},
		{"architecture: {kind: fm, dim: 64}\ntrain: {batch: 65536}", false, "no hidden layers"},
		{"architecture: {kind: auto}", false, "CPUs: architecture auto has no GPU kernels"},
		{"architecture: {kind: deepfm}", false, "with 16438 dense weights, a GPU pays off from batches of 974 rows, and this job's have 512"},
		{"architecture: {kind: deepfm}\ntrain: {batch: 973}", false, "CPUs"},
		{"architecture: {kind: deepfm}\ntrain: {batch: 974}", true, "GPUs"},
		{"architecture: {kind: deepfm}\ntrain: {batch: 8192, lanes: 8, round: 4096}", false, "this job's have 512"},
		{"architecture: {kind: deepfm, hidden: [400, 400, 400]}", true, "GPUs"},
		{"architecture: {kind: dlrm, hidden: [512, 256]}", true, "GPUs"},
		{wide, true, "GPUs"},
		{wide + "train: {batch: 127}", false, "from batches of 128 rows"},
	} {
		doc, err := spec.Parse([]byte(head+"device: auto\n"+c.yaml), "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		j := asPlaced(&openedJob{doc: doc})
		j.shape = engine.Shape{Fields: 26, Width: 13, IsCross: make([]bool, 26)}
		if err := j.chooseDevice(t.Context()); err != nil {
			t.Fatal(err)
		}
		note := strings.Join(j.notes, "\n")
		if gpu, must := engine.GPUs(doc.Spec); gpu != c.gpu || must || !strings.Contains(note, c.note) {
			t.Errorf("%s\nGPU %t, note %q; want %t, %q", c.yaml, gpu, note, c.gpu, c.note)
		}
		if !c.gpu {
			why, _ := strings.CutPrefix(new(Service).describeGradientDevice(t.Context(), &tidemill.Assignment{Spec: *doc.Spec}, nil), "on processors: ")
			if why == "" || !strings.Contains(note, why) {
				t.Errorf("%s\nthe status gives the reason %q, and submit %q", c.yaml, why, note)
			}
		}
	}

	doc, err := spec.Parse([]byte(head+"device: cuda\narchitecture: {kind: logistic}"), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	before := doc.Spec.Hash()
	if err := asPlaced(&openedJob{doc: doc}).chooseDevice(t.Context()); err != nil || doc.Spec.Hash() != before {
		t.Errorf("a job with device: cuda was changed (error %v)", err)
	}
	attends := strings.Replace(head, "{column: x}", "{column: x, hash: {}}, {column: h, multi_hot: {attend: x}}", 1) + wide
	if _, err = spec.Parse([]byte(attends+"device: cuda"), "job.yaml"); err == nil || !strings.Contains(err.Error(), "attention") {
		t.Errorf("device: cuda with attention: error %v", err)
	}
	if doc, err = spec.Parse([]byte(attends+"device: auto"), "job.yaml"); err != nil {
		t.Fatal(err)
	}
	j := asPlaced(&openedJob{doc: doc})
	err = j.chooseDevice(t.Context())
	if gpu, _ := engine.GPUs(doc.Spec); err != nil || gpu || !strings.Contains(strings.Join(j.notes, ""), "CPUs: attention") {
		t.Errorf("device: auto with attention: GPU %t, notes %q, error %v", gpu, j.notes, err)
	}
	_, err = spec.Parse([]byte(head+"device: cuda\narchitecture: {kind: auto}"), "job.yaml")
	if err == nil || !strings.Contains(err.Error(), "architecture auto has no GPU kernels") {
		t.Errorf("device: cuda for a model without kernels: error %v", err)
	}
}
