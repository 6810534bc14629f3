package versions

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge"
)

// customers generates rows like the training data of the model files (internal/compute/foreign/testdata/make.py). If inverted
// is true, the labels are flipped.
func customers(rng *rand.Rand, n int, inverted bool) string {
	var b strings.Builder
	b.WriteString("amount,age,score,country,plan,y\n")
	for range n {
		amount, age, score := math.Exp(3+rng.NormFloat64()), float64(18+rng.IntN(62)), rng.NormFloat64()
		country, plan := []string{"de", "fr", "it", "us"}[rng.IntN(4)], []int{1, 2, 5}[rng.IntN(3)]
		z := math.Log(amount) - 3 + score + rng.NormFloat64()/3
		for _, is := range []struct {
			so bool
			z  float64
		}{{country == "it", 2}, {age > 60, -1}, {plan == 5, 1}} {
			if is.so {
				z += is.z
			}
		}
		y := 0
		if z > 0.5 != inverted {
			y = 1
		}
		fmt.Fprintf(&b, "%.2f,%.0f,%.3f,%s,%d,%d\n", amount, age, score, country, plan, y)
	}
	return b.String()
}

func sumOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

func foreignFile(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("../../../compute/foreign/testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// upload sends a model file and returns its SHA-256.
func upload(s *e2e.System, name string, data []byte) string {
	s.T.Helper()
	sum := sumOf(data)
	err := s.Jobs().Uploads().Take(s.Ctx, sum, name, int64(len(data)), func() ([]byte, error) {
		if len(data) == 0 {
			return nil, io.EOF
		}
		sent := data[:min(len(data), 1<<20)]
		data = data[len(sent):]
		return sent, nil
	})
	if err != nil {
		s.T.Fatal(err)
	}
	return sum
}

func tryImport(s *e2e.System, model, name string, o control.Import) (control.Imported, error) {
	s.T.Helper()
	o.Model, o.File, o.By, o.Sum = model, name, "tester", upload(s, name, foreignFile(s.T, name))
	return s.Jobs().Import(s.Ctx, &o)
}

func imports(s *e2e.System, model, name string, o control.Import) control.Imported {
	s.T.Helper()
	out, err := tryImport(s, model, name, o)
	if err != nil {
		s.T.Fatalf("%s: %v", name, err)
	}
	if len(out.Joins) < 3 || out.Joins[0].Column != "amount" || len(out.Answers) < 3 {
		s.T.Errorf("%s: %+v", name, out)
	}
	return out
}

// recent waits until a version has been measured on the given number of rows, and returns its quality.
func recent(s *e2e.System, model string, version, rows int64) (q *wire.Quality) {
	s.T.Helper()
	s.Until(fmt.Sprintf("version %d of %s is measured on %d rows", version, model, rows), func() bool {
		for _, v := range s.Versions(model) {
			if v.Number == version {
				q = v.Recent
			}
		}
		return q != nil && q.Rows == rows
	})
	return q
}

// Model files of five libraries are imported as versions, which serve once 1,000 labelled rows have proven them. The
// test covers new models without a job, and a model whose weaker job takes a snapshot every second. Without a job, an
// import is withdrawn when it becomes worse than the baseline.
func TestImport(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(41, 1))
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Add("rows", customers(rng, 2000, false))
	s.Submit(e2e.Parse(t, []byte(`{model: trained, stream: {topic: rows}, label: {column: y}, features: [{column: score}], architecture: {kind: logistic}, train: {snapshot: {every: 1s}}}`), e2e.MakeJobUnbounded))
	s.Until("the job's model serves", func() bool { return s.Status("trained").Champion > 0 })
	numbers := []string{"amount", "age", "score"}
	files := map[string]control.Import{
		"lightgbm_binary.txt": {}, "xgboost_binary.json": {}, "sklearn_forest.onnx": {Columns: numbers, Positive: "attack"}, "catboost_binary.onnx": {Columns: numbers}, "torch_network.onnx": {Columns: numbers},
	}
	for name, o := range files {
		o.Topic, o.Label = "rows", "y"
		imports(s, strings.Split(name, "_")[0], name, o)
	}
	beside := imports(s, "trained", "lightgbm_binary.txt", control.Import{})
	if beside.Against == 0 || len(beside.Notes) != 2 || !strings.Contains(beside.Notes[0], "class 1 is taken to mean y = 1") || !strings.Contains(beside.Notes[1], "--check") {
		t.Errorf("beside the job: %+v", beside)
	}
	s.Until("the file is under test", func() bool { return len(contenders(s, "trained")) == 2 })
	s.Add("rows", customers(rng, 1000, false))
	s.Until("the file takes over from the job's versions", func() bool { return s.Status("trained").Champion == beside.Version })
	t.Log(champion(s, "trained").Reason)
	for name := range files {
		model := strings.Split(name, "_")[0]
		s.Until(model+" serves", func() bool { return s.Serving().Live(model) == 1 })
	}
	s.Add("rows", customers(rng, 200, true))
	s.Until("an import without a job is withdrawn", func() bool { v := s.Versions("lightgbm")[0]; return v.Withdrawn && len(v.Constant) == 1 })
	recent(s, "lightgbm", 1, 1200)

	if _, err := s.Jobs().Import(s.Ctx, &control.Import{Model: "nothing", File: "x.txt", Sum: strings.Repeat("0", 64)}); err == nil || !strings.Contains(err.Error(), "--topic") {
		t.Errorf("a model without a version: %v", err)
	}
	if _, err := s.Jobs().SubmitFrom(s.Ctx, e2e.Parse(t, []byte(`{model: other, stream: {topic: rows}, label: {column: y}}`), nil), jobs.From{Name: fmt.Sprintf("trained@%d", beside.Version)}); err == nil || !strings.Contains(err.Error(), "imported") {
		t.Errorf("a job that starts from a file: %v", err)
	}
	if _, err := s.Jobs().Delete(s.Ctx, control.DeletesModel, "lightgbm", false, "tester"); err != nil {
		t.Fatal(err)
	}
	s.Until("a deleted model is not followed any more", func() bool {
		return !slices.ContainsFunc(contenders(s, ""), func(c wire.Contender) bool { return c.Model == "lightgbm" })
	})
}

// libraryPredictions returns the probabilities that a library predicted for the rows of rows.csv, indexed by row and
// class.
func libraryPredictions(t *testing.T, name string) (said [][]float64) {
	t.Helper()
	for line := range strings.FieldsSeq(string(foreignFile(t, name))) {
		var row []float64
		for cell := range strings.SplitSeq(line, ",") {
			p, err := strconv.ParseFloat(cell, 64)
			if err != nil {
				t.Fatal(err)
			}
			row = append(row, p)
		}
		said = append(said, row)
	}
	return said
}

// drawnFrom returns n rows of rows.csv as CSV, with labels y drawn from a library's predicted probabilities. It also
// returns each row's index and class.
func drawnFrom(t *testing.T, rng *rand.Rand, said [][]float64, classes []string, n int) (text string, places, labels []int) {
	t.Helper()
	lines := strings.Fields(string(foreignFile(t, "rows.csv")))
	var b strings.Builder
	b.WriteString(lines[0] + ",y\n")
	for range n {
		at, class := rng.IntN(len(said)), 0
		for u := rng.Float64() - said[at][0]; u > 0 && class < len(classes)-1; u -= said[at][class] {
			class++
		}
		places, labels = append(places, at), append(labels, class)
		b.WriteString(lines[1+at] + "," + classes[class] + "\n")
	}
	return b.String(), places, labels
}

// An imported version that does not serve, and a version with a name such as canary, are measured on new rows while no
// job runs, even after a restart. The metrics match those of the library's own predictions.
func TestFollowed(t *testing.T) {
	t.Parallel()
	testrun.SkipUnlessSlow(t, "versions are followed over a restart")
	rng, dir, two := rand.New(rand.NewPCG(41, 3)), t.TempDir(), []string{"0", "1"}
	s := e2e.Start(t, dir, node.Config{})
	truth, said := libraryPredictions(t, "xgboost_binary.csv"), libraryPredictions(t, "lightgbm_binary.csv")
	text, _, _ := drawnFrom(t, rng, truth, two, 2000)
	s.Add("rows", text)
	s.Submit(e2e.Parse(t, []byte(`{model: m, stream: {topic: rows}, label: {column: y}, features: [{column: score}], architecture: {kind: logistic}}`), nil))
	own := s.Finish("m").Champion
	s.Promote("m", own, "no import is to serve")
	made := imports(s, "m", "lightgbm_binary.txt", control.Import{})
	s.Until("the file is followed", func() bool { return len(contenders(s, "m")) == 2 })
	text, places, labels := drawnFrom(t, rng, truth, two, 1500)
	s.Add("rows", text)

	var loss, right, pairs, ordered float64
	for i, at := range places {
		loss -= math.Log(said[at][labels[i]]) / float64(len(places))
		if said[at][labels[i]] > 0.5 {
			right += 1 / float64(len(places))
		}
		for k, other := range places {
			if labels[i] > labels[k] {
				pairs++
				ordered += float64(1+cmp.Compare(said[at][1], said[other][1])) / 2
			}
		}
	}
	agrees := func() {
		t.Helper()
		q := recent(s, "m", made.Version, 1500)
		t.Logf("loss %.6f, accuracy %.4f, AUC %.6f; by LightGBM's predictions %.6f, %.4f, %.6f", q.Loss, *q.Accuracy, *q.AUC, loss, right, ordered/pairs)
		if math.Abs(q.Loss-loss) > 1e-5 || math.Abs(*q.Accuracy-right) > 1e-5 || math.Abs(*q.AUC-ordered/pairs) > 1e-5 || champion(s, "m").Number != own {
			t.Error("they differ, or the import serves")
		}
	}
	agrees()
	s.Stop()
	s = e2e.Start(t, dir, node.Config{HTTP: "127.0.0.1:0"})
	s.Until("the file is followed again", func() bool { return len(contenders(s, "m")) == 2 })
	agrees()
	if _, err := s.Judge().Label(s.Ctx, judge.Label{Model: "m", Name: "steady", Version: own, By: "tester"}); err != nil {
		t.Fatal(err)
	}
	if q := recent(s, "m", own, 1500); !(q.Loss > loss && q.Loss < q.Baseline) {
		t.Errorf("the labelled version: %+v", q)
	}
	metrics, err := process.Scrape(s.Ctx, "http://"+s.Info().HTTP+"/metrics")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"tidemill_judge_loss": loss, "tidemill_judge_accuracy": right, "tidemill_judge_auc": ordered / pairs} {
		if !slices.ContainsFunc(metrics, func(m process.MetricSample) bool {
			return m.Name == name && m.Label("version") == fmt.Sprint(made.Version) && math.Abs(m.Value-want) < 1e-5
		}) {
			t.Errorf("no metric %s of %v", name, want)
		}
	}
}

// An imported multiclass model predicts the same as its library, whether the file names its classes or numbers them.
func TestImportClasses(t *testing.T) {
	t.Parallel()
	rng, classes := rand.New(rand.NewPCG(41, 4)), []string{"no", "perhaps", "yes"}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	for _, name := range []string{"lightgbm_classes.txt", "sklearn_pipeline.onnx"} {
		model, _, _ := strings.Cut(name, ".")
		said := libraryPredictions(t, model+".csv")
		text, _, _ := drawnFrom(t, rng, said, classes, 300)
		s.Add(model, text)
		imports(s, model, name, control.Import{Topic: model, Label: "y"})
		text, places, labels := drawnFrom(t, rng, said, classes, 1000)
		s.Add(model, text)
		loss := 0.0
		for i, at := range places {
			loss -= math.Log(said[at][labels[i]]) / float64(len(places))
		}
		if q := recent(s, model, 1, 1000); math.Abs(q.Loss-loss) > 1e-5 {
			t.Errorf("%s: loss %v, by the library's predictions %v", name, q.Loss, loss)
		}
		s.Until(model+" serves", func() bool { return s.Serving().Live(model) == 1 })
	}
	if _, err := tryImport(s, "lightgbm_classes", "lightgbm_binary.txt", control.Import{}); err == nil || !strings.Contains(err.Error(), "has 3 classes") {
		t.Errorf("a file of two classes: %v", err)
	}
}

// An imported regressor predicts the label itself, even if the model's job learns differences from an offset.
func TestImportRegression(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	lines := strings.Fields(string(foreignFile(t, "rows.csv")))
	rows := func(off float64) string {
		text := lines[0] + ",y\n"
		for i, said := range libraryPredictions(t, "xgboost_dart.csv") {
			text += fmt.Sprintf("%s,%v\n", lines[1+i], said[0]+off)
		}
		return text
	}
	s.Add("rows", rows(0))
	s.Submit(e2e.Parse(t, []byte(`{model: m, stream: {topic: rows}, label: {column: y, type: regression, offset: -7.5}, features: [{column: score}], architecture: {kind: linear}}`), nil))
	s.Finish("m")
	made := imports(s, "m", "xgboost_dart.json", control.Import{})
	if want := libraryPredictions(t, "xgboost_dart.csv")[0][0]; math.Abs(float64(made.Answers[0])-want) > 1e-4 {
		t.Errorf("it answers %v, XGBoost %v", made.Answers[0], want)
	}
	s.Add("rows", rows(0.25))
	if q := recent(s, "m", made.Version, 40); math.Abs(q.Loss-0.25) > 1e-4 || q.AUC != nil {
		t.Errorf("labels are 0.25 above its predictions: %+v", q)
	}
	if _, err := tryImport(s, "m", "lightgbm_binary.txt", control.Import{}); err == nil || !strings.Contains(err.Error(), "import a regressor") {
		t.Errorf("a classifier: %v", err)
	}
}

// Nightly model files replace each other in a score column while rows keep arriving. Each row is learned exactly
// once.
func TestNightlyFiles(t *testing.T) {
	const job = `{model: m, stream: {topic: rows}, label: {column: y}, columns: [{name: base, score: model.txt}], features: [{column: base}], architecture: {kind: logistic}, train: {linger: 10ms}}`
	rng := rand.New(rand.NewPCG(41, 5))
	s := e2e.Start(t, t.TempDir(), node.Config{})
	rows := 0
	add := func(n int) {
		s.Add("rows", customers(rng, n, false))
		rows += n
	}
	add(300)
	var from jobs.From
	nights := testrun.SlowSize(t, 2, 5)
	for night := range nights {
		data := strings.Replace(string(foreignFile(t, "lightgbm_binary.txt")), "sigmoid:1", fmt.Sprintf("sigmoid:1.%d", night), 1)
		sum := upload(s, "model.txt", []byte(data))
		if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(job), File: "job.yaml", From: from, Files: map[string]string{"model.txt": sum}}); err != nil {
			t.Fatal(err)
		}
		s.Until("the job has learned all rows", func() bool { return s.Status("m").Examples >= int64(rows) })
		add(300)
		from.Name = fmt.Sprint("night", night)
		s.Savepoint("m", from.Name)
		if got := s.Manifest("m").Spec.Files["model.txt"]; got != sum {
			t.Errorf("night %d: the snapshot names file %s, want %s", night, got, sum)
		}
		add(100) // the current job may learn these rows after its savepoint
		if night < nights-1 {
			s.Cancel("m")
			add(50)
		}
	}
	s.Until("the job has learned all rows", func() bool { return s.Status("m").Examples >= int64(rows) })
	s.End("m")
	s.AwaitState("m", tidemill.JobFinished)
	if m := s.Manifest("m"); m.Examples != int64(rows) || m.Cut.Rows() != int64(rows) {
		t.Errorf("of %d rows, %d are learned up to %v", rows, m.Examples, m.Cut)
	}
}

// A model file can be imported while a job with a label delay runs. It takes over once it is proven better.
func TestImportBesideADelay(t *testing.T) {
	rng := rand.New(rand.NewPCG(41, 1))
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Add("rows", customers(rng, 2000, false))
	s.Submit(e2e.Parse(t, []byte("{model: m, stream: {topic: rows}, label: {column: y, delay: 50 rows}, features: [{column: score}], architecture: {kind: auto}}"), e2e.MakeJobUnbounded))
	s.Until("the job's model serves", func() bool { return s.Status("m").Champion > 0 })
	file := imports(s, "m", "lightgbm_binary.txt", control.Import{})
	s.Until("the file is under test", func() bool { return len(contenders(s, "m")) == 2 })
	s.Add("rows", customers(rng, 1500, false))
	s.Until("the file serves", func() bool { return s.Serving().Live("m") == file.Version })
}
