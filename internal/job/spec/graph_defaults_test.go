package spec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func parseWithArchitecture(t *testing.T, keys string) *Document {
	t.Helper()
	doc, err := Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: y}\nfeatures: [{column: x}]\n"+keys), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

const graphKeys = "architecture: {kind: graph, file: m.graph}\n"

// A graph has the defaults of a built-in network with averaged dense weights, and larger first steps for small gradients of its tables.
func TestDefaultsOfAGraph(t *testing.T) {
	graph, mlp := parseWithArchitecture(t, graphKeys).Spec, parseWithArchitecture(t, "architecture: {kind: mlp}").Spec
	mlp.Optimizer.Average = &tidemill.AverageSpec{Decay: 0.9999, Dense: true}
	mlp.Optimizer.Sparse.Initial = 0.003
	if !reflect.DeepEqual(graph.Optimizer, mlp.Optimizer) || !reflect.DeepEqual(graph.Train, mlp.Train) {
		t.Errorf("a graph has %+v and %+v", graph.Optimizer, graph.Train)
	}
}

func TestDefaultsThatFollowFromAGraphFile(t *testing.T) {
	doc := parseWithArchitecture(t, graphKeys+"optimizer: {dense: {sgd: {lr: 0.1}}}")
	_ = doc.Amend(func(s *tidemill.Spec) error { s.Train.MinBatch = 32; return nil })
	if got := doc.Spec.Train.FirstBatch; got != 32 {
		t.Errorf("the first batch has %d rows", got)
	}
	_ = doc.Amend(func(s *tidemill.Spec) error { s.Architecture.Trained = true; return nil })
	if s := doc.Spec; s.Train.FirstBatch != 0 || s.Optimizer.Sparse.Schedule.Warmup != trainedWarmupRows || s.Optimizer.Dense.Schedule != nil {
		t.Errorf("a trained graph has %+v and %+v", s.Train, s.Optimizer)
	}
	_ = doc.Amend(func(s *tidemill.Spec) error { s.Train.Batch = 8; return nil })
	if err := doc.Check(nil); err == nil || !strings.Contains(err.Error(), "needs 32 rows in a batch") {
		t.Errorf("the error for a small batch is %v", err)
	}
}

// The compiled optimizer replaces only the default for dense weights, and a trained model keeps its warm-up.
func TestCompiledOptimizer(t *testing.T) {
	usual := parseWithArchitecture(t, graphKeys).Spec.Optimizer
	compile := func(keys string, trained bool) *tidemill.Spec {
		doc := parseWithArchitecture(t, graphKeys+keys)
		err := doc.Amend(func(s *tidemill.Spec) error {
			s.Architecture.Trained = trained
			UseModelTraining(s, ModelTraining{Dense: tidemill.OptimizerChoice{Kind: tidemill.SGD, LR: 0.3}})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return doc.Spec
	}
	s := compile("", false)
	usual.Dense = tidemill.OptimizerChoice{Kind: tidemill.SGD, LR: 0.3}
	if !reflect.DeepEqual(s.Optimizer, usual) || s.Train.Reduction != tidemill.ReduceSumTables {
		t.Errorf("the job has %+v and the reduction %s", s.Optimizer, s.Train.Reduction)
	}
	if got := compile("", true).Optimizer.Dense.Schedule; got == nil || got.Warmup != trainedWarmupRows {
		t.Errorf("a trained model has the schedule %+v", got)
	}
	if s := compile("optimizer: {dense: adagrad}", false); s.Optimizer.Dense.Kind != tidemill.Adagrad || s.Train.Reduction != tidemill.ReduceSum {
		t.Errorf("a job with its own optimizer has %+v and the reduction %s", s.Optimizer, s.Train.Reduction)
	}
}

// A model that is fine-tuned takes the steps of its framework, without warm-up and without averaging.
func TestFineTuning(t *testing.T) {
	adam := tidemill.OptimizerChoice{Kind: tidemill.Adam, LR: 0.0001, WeightDecay: 0.01}
	tune := func(keys string) *tidemill.Spec {
		doc := parseWithArchitecture(t, graphKeys+keys)
		err := doc.Amend(func(s *tidemill.Spec) error {
			UseModelTraining(s, ModelTraining{Dense: adam, Tables: map[string]tidemill.OptimizerChoice{"words": adam}, Batch: 32})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return doc.Spec
	}
	s := tune("")
	if o := s.Optimizer; !reflect.DeepEqual(o.Dense, adam) || !reflect.DeepEqual(o.Tables["words"], adam) || o.Average != nil {
		t.Errorf("the job has %+v", o)
	}
	if s.Train.Batch != 32 || s.Train.FirstBatch != 32 || s.Train.Reduction != tidemill.ReduceMean {
		t.Errorf("the job has %+v", s.Train)
	}
	if s := tune("train: {batch: 128}\noptimizer: {sparse: sgd}"); s.Train.Batch != 128 || s.Optimizer.Tables != nil {
		t.Errorf("the job's own keys became %+v and %+v", s.Train, s.Optimizer)
	}
}
