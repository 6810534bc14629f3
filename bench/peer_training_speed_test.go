package bench

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

// Ratios are computed for each pair of passes. Rounds that one side did not finish are ignored.
func TestComparePasses(t *testing.T) {
	own := []*trainingPassResult{{Speed: 10, Quality: 0.7, RSS: 1, CPU: 2}, {Speed: 30, Quality: 0.7, RSS: 3, CPU: 4}, {Speed: 20, Quality: 0.7, RSS: 5, CPU: 6}}
	other := []*trainingPassResult{{Speed: 5, Quality: 0.6}, nil, {Speed: 40, Quality: 0.6, Threads: 2, Version: "1"}}
	r := compareTrainingPasses(own, other)
	if r.Pairs != 2 || *r.RatioMin != 0.5 || *r.RatioMax != 2 || *r.RatioMedian != 1.25 || *r.Tidemill != 20 || *r.Peer != 22.5 ||
		*r.TidemillQuality != 0.7 || *r.PeerQuality != 0.6 || *r.TidemillRSS != 3 || *r.TidemillCPU != 4 || r.PeerThreads != 2 || r.PeerVersion != "1" {
		t.Errorf("%+v", r)
	}
	none := compareTrainingPasses(own, []*trainingPassResult{nil, nil, nil})
	b, err := json.Marshal(none)
	if err != nil {
		t.Fatal(err)
	}
	if none.Pairs != 0 || !strings.Contains(string(b), `"peer":null`) || !strings.Contains(string(b), `"ratio_median":null`) {
		t.Errorf("%s", b)
	}
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 9).Draw(t, "n")
		speeds := rapid.SliceOfN(rapid.Float64Range(1, 1e6), n, n)
		var a, b []*trainingPassResult
		for i, s := range speeds.Draw(t, "own") {
			a, b = append(a, &trainingPassResult{Speed: s}), append(b, nil)
			b[i] = &trainingPassResult{Speed: s / 3}
		}
		if r := compareTrainingPasses(a, b); math.Abs(*r.RatioMin-3) > 1e-9 || math.Abs(*r.RatioMax-3) > 1e-9 || r.Pairs != n {
			t.Fatalf("%v %v", *r.RatioMin, *r.RatioMax)
		}
	})
}

// The files for the peers contain the generator's rows, and the formats agree with each other.
func TestPeerRows(t *testing.T) {
	const n = peerChunk + 10
	dir := filepath.Join(t.TempDir(), "rows")
	clicks := &workload.Clicks{Seed: 4}
	if err := WritePeerRows(t.Context(), dir, clicks, 0, n); err != nil {
		t.Fatal(err)
	}
	read := func(name string, wide int, shape string) []uint32 {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		head := 10 + int(binary.LittleEndian.Uint16(b[8:]))
		if string(b[:6]) != "\x93NUMPY" || head%64 != 0 || !strings.Contains(string(b[:head]), "'shape': ("+shape+")") || b[head-1] != '\n' {
			t.Fatalf("%s begins %q", name, b[:head])
		}
		if len(b)-head != 4*n*wide {
			t.Fatalf("%s has %d bytes", name, len(b)-head)
		}
		out := make([]uint32, n*wide)
		for i := range out {
			out[i] = binary.LittleEndian.Uint32(b[head+4*i:])
		}
		return out
	}
	labels := read("labels.npy", 1, fmt.Sprintf("%d,", n))
	numbers := read("numbers.npy", 13, fmt.Sprintf("%d, 13", n))
	ids := read("ids.npy", 26, fmt.Sprintf("%d, 26", n))
	text, err := os.ReadFile(filepath.Join(dir, "rows.vw"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if len(lines) != n {
		t.Fatalf("%d lines", len(lines))
	}
	known := map[string]uint32{} // maps the text of a value to its id
	var row workload.Click
	for i, line := range lines {
		clicks.Row(int64(i), &row)
		label, rest, _ := strings.Cut(line, " |")
		if row.Clicked != (label == "1") || row.Clicked != (math.Float32frombits(labels[i]) == 1) {
			t.Fatalf("row %d: clicked %v, %q, %v", i, row.Clicked, label, labels[i])
		}
		features := strings.Fields(rest)
		for j, word := range features[len(features)-26:] {
			id := ids[i*26+j]
			if was, ok := known[word]; ok && was != id || id >= 1<<PeerBits || word[0] != byte('A'+j) {
				t.Fatalf("row %d: %q has id %d, before it had %d", i, word, id, was)
			}
			known[word] = id
		}
		for _, word := range features[:len(features)-26] {
			var v float32
			if _, err := fmt.Sscanf(word[2:], "%g", &v); err != nil {
				t.Fatal(err)
			}
			if got := math.Float32frombits(numbers[i*13+int(word[0]-'a')]); math.Abs(float64(got-v)) > 1e-5*math.Abs(float64(v)) {
				t.Fatalf("row %d: %q, %v", i, word, got)
			}
		}
	}
	// A second call keeps the existing files.
	if err := WritePeerRows(t.Context(), dir, nil, 0, n); err != nil {
		t.Error(err)
	}
}

// fake writes scripts that stand in for Python and for the tidemill program. The argument pip sets the behaviour of the
// fake pip, such as a failure.
func fake(t *testing.T, pip string) (python, binary string) {
	t.Helper()
	dir := t.TempDir()
	python, binary = filepath.Join(dir, "python"), filepath.Join(dir, "tidemill")
	for name, script := range map[string]string{
		python: `#!/bin/sh
case "$1 $2" in
"-c "*) echo 3.12 ;;
"-m venv") mkdir -p "$3/bin" && cp "$0" "$3/bin/python" ;;
"-m pip") ` + pip + ` ;;
*onnx_peer.py*) test -s "$3/want.npy" && echo '{"rows_per_second": 1, "quality": 0, "threads": 2, "version": "1"}' ;;
*vw.py*) echo '{"rows_per_second": 50, "cpu_seconds": 2, "max_rss_bytes": 3, "quality": 0.7, "threads": 2, "version": "9"}' ;;
*torch_peer.py*) case "$*" in *"--source file") test -s "$3/later/clicks.parquet" && echo '{"rows_per_second": 25, "cpu_seconds": 1}' ;; esac ;;
*) echo "Traceback" >&2; echo "ValueError: no such thing" >&2; exit 1 ;;
esac
`,
		binary: "#!/bin/sh\necho \"$*\" >\"$0.args\"\necho '{\"rows\": 3000, \"rows_per_second\": 100, \"cpu_seconds\": 1, \"auc_last_tenth\": 0.75, \"peak_rss_bytes\": 5}'\n",
	} {
		if err := os.WriteFile(name, []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return python, binary
}

func TestPeers(t *testing.T) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("peers are pinned for Linux on x86-64")
	}
	python, binary := fake(t, "exit 0")
	cfg := PeersConfig{Binary: binary, Dir: t.TempDir(), Venv: filepath.Join(t.TempDir(), "venv"), Python: python, Rows: 3000, Pairs: 3, Models: []string{tidemill.Logistic}, Only: []string{"vw", "tensorflow"}, Sources: []string{fromPrepared}}
	var told []int
	cfg.Compared = func(part []PeerResult) { told = append(told, len(part)) }
	results, r, err := Peers(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(results) != 4 || !slices.Equal(told, []int{1, 1, 2}) {
		t.Fatalf("%d results, told in parts of %v", len(results), told)
	}
	for _, x := range results {
		if strings.HasPrefix(x.PeerName, "VW") {
			if x.Error != "" || x.Pairs != 3 || *x.RatioMedian != 2 || *x.CPURatioMedian != 2 || x.Scope != trainingOnly || *x.PeerQuality != 0.7 || *x.TidemillQuality != 0.75 {
				t.Errorf("%+v", x)
			}
		} else if x.Pairs != 0 || x.RatioMedian != nil || !strings.Contains(x.Error, "ValueError: no such thing") {
			t.Errorf("%+v", x)
		}
	}
	if len(r.Plots) != 1 || len(r.Plots[0].Categories) != 3 {
		t.Errorf("%+v", r.Plots)
	}
}

// By default, Tidemill goes from each kind of file to a served version, beside the peers that read that kind. Both files give the
// same model.
func TestPeersGoTheWholeWay(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it builds the program and starts nodes")
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("peers are pinned for Linux on x86-64")
	}
	python, _ := fake(t, "exit 0")
	program := proctest.SharedBinary{Package: "github.com/tidemill/tidemill/cmd/tidemill"}
	defer program.Remove()
	cfg := PeersConfig{
		Binary: string(program.Binary(t)), Dir: t.TempDir(), Venv: filepath.Join(t.TempDir(), "venv"), Python: python, Rows: 30_000, Pairs: 1,
		Models: []string{tidemill.Logistic}, Only: []string{"vw", "torch"}, NewParquet: parquet.NewWriter,
	}
	results, _, err := Peers(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, x := range results {
		if x.Error != "" || x.Scope != wholeWay || *x.TidemillQuality < 0.65 || x.CPURatioMedian == nil {
			t.Fatalf("%+v", x)
		}
		names = append(names, x.Workload)
	}
	if want := []string{"logistic/ftrl/csv", "logistic/default/csv", "logistic/adagrad/csv", "logistic/adagrad/parquet"}; !slices.Equal(names, want) {
		t.Fatalf("compared %v", names)
	}
	if csv, parquet := *results[2].TidemillQuality, *results[3].TidemillQuality; csv != parquet {
		t.Errorf("the AUC is %v from CSV, and %v from Parquet", csv, parquet)
	}
}

// Train learns the same model from a file as from a filled topic.
func TestTrainFromFile(t *testing.T) {
	cfg := PeersConfig{Dir: t.TempDir(), Rows: 3000, NewParquet: parquet.NewWriter}
	if err := cfg.writeRawFile(t.Context(), cfg.Dir, fromParquet, 0, cfg.Rows); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(cfg.Dir, rawFileName(fromParquet))
	job, err := ClicksJob(ClicksJobConfig{Batch: 100})
	if err != nil {
		t.Fatal(err)
	}
	train := TrainConfig{Dir: t.TempDir(), Rows: cfg.Rows, Partitions: 2, Job: job}
	want, err := Train(t.Context(), train)
	if err != nil {
		t.Fatal(err)
	}
	train.File, train.Parquet = path, parquet.Open
	got, err := Train(t.Context(), train)
	if err != nil || got.Digest != want.Digest || got.LoadSeconds <= 0 || got.Seconds <= got.LoadSeconds {
		t.Errorf("from the file: %+v, %v; from a topic: %+v", got, err, want)
	}
}

// A run of another system's distributed training fails if its processes bypass the delay proxies. If one process fails,
// the others are ended.
func TestDelayedPeer(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the tasks are shell scripts")
	}
	dir := t.TempDir()
	for name, script := range map[string]string{
		"direct": `echo '{"proxy": "127.0.0.1:1"}'; read -r addr; echo 'a warning'; echo '{"rows_per_second": 5}'`,
		"fails":  `echo "ValueError: no such thing" >&2; exit 1`,
	} {
		// The sixth argument is the task's number. Task 0 runs the script, and task 1 waits.
		if err := os.WriteFile(filepath.Join(dir, name), []byte(`if [ "$6" = 0 ]; then `+script+"; fi; read -r never\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	env := &pythonEnv{python: "sh", scripts: dir}
	if p, err := env.runPeerWithNetworkDelay(t.Context(), &peerSystem{script: "direct"}, dir, 2, 0, 0); err != nil || p.Speed != 5 {
		t.Errorf("%+v, %v", p, err)
	}
	for script, want := range map[string]string{"direct": "bypassed the delay", "fails": "ValueError"} {
		if _, err := env.runPeerWithNetworkDelay(t.Context(), &peerSystem{script: script}, dir, 2, 0, 1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestAKilledPeerIsExplained(t *testing.T) {
	err := exec.CommandContext(t.Context(), "sh", "-c", "kill -KILL $$").Run()
	if why := explainPeerFailure(err, "a warning\n"); !strings.Contains(why, "lack of memory") || !strings.HasSuffix(why, "a warning") {
		t.Error(why)
	}
}

// The inference comparison writes the files from which the other system computes the same predictions. That system is
// measured as many times as Tidemill.
func TestPredictionsOfPeers(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it runs a whole benchmark")
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("peers are pinned for Linux on x86-64")
	}
	python, binary := fake(t, "exit 0")
	cfg := PeersConfig{Binary: binary, Dir: t.TempDir(), Venv: filepath.Join(t.TempDir(), "venv"), Python: python, Rows: 3000, Pairs: 1, Models: []string{predictModel}}
	results, _, err := Peers(t.Context(), cfg)
	if err != nil || len(results) != 1 || results[0].Error != "" || results[0].Pairs != 1 || !(*results[0].RatioMedian > 1) {
		t.Fatalf("%+v, %v", results, err)
	}
	for name, size := range map[string]int{"ids.npy": 8 * workload.Categories, "x.npy": 4 * workload.Numbers, "want.npy": 4} {
		data, err := os.ReadFile(filepath.Join(cfg.Dir, "predictions", name))
		if rows := knownRows / predictRows * predictRows; err != nil || len(data)%64 != (rows*size)%64 || len(data) < rows*size {
			t.Errorf("%s has %d bytes for %d rows: %v", name, len(data), rows, err)
		}
	}
}

// The result of a peer that cannot be installed includes pip's error. The run fails if no peer is available.
func TestPeersThatCannotBeHad(t *testing.T) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("peers are pinned for Linux on x86-64")
	}
	python, binary := fake(t, `echo "ERROR: no matching distribution" >&2; exit 1`)
	cfg := PeersConfig{Binary: binary, Dir: t.TempDir(), Venv: filepath.Join(t.TempDir(), "venv"), Python: python, Rows: 3000, Pairs: 1, Batches: []int{512, 2048}, BFloat16: true, NewParquet: parquet.NewWriter}
	results, r, err := Peers(t.Context(), cfg)
	if !errors.Is(err, tidemill.ErrUnavailable) || r == nil || len(results) != 5+2*5+2+1+len(frameworks) {
		t.Fatalf("%d results, %v", len(results), err)
	}
	for _, x := range results {
		if x.Workload == historyModel || x.Workload == "keras" || x.Workload == "torch" {
			if !strings.Contains(x.Error, "--ratings") {
				t.Errorf("%+v", x)
			}
		} else if !strings.Contains(x.Error, "no matching distribution") || !strings.Contains(x.Error, "pip's own configuration") {
			t.Errorf("%+v", x)
		}
	}
	cfg.Venv, cfg.Python = filepath.Join(t.TempDir(), "venv"), filepath.Join(t.TempDir(), "nothing")
	if _, _, err := Peers(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "no Python was found") {
		t.Error(err)
	}
	for _, bad := range []PeersConfig{{Models: []string{"dcn"}}, {Only: []string{"river"}}, {Batches: []int{0}}, {Rows: 10}, {Models: []string{"gemm"}, Only: []string{"vw"}}} {
		bad.Binary, bad.Dir, bad.Venv = binary, "x", "x"
		if _, _, err := Peers(t.Context(), bad); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

// The jobs with and without the history feature are otherwise identical.
func TestRatingsJobs(t *testing.T) {
	var specs []*tidemill.Spec
	for _, history := range []bool{true, false} {
		doc, err := spec.Parse([]byte(ratingsJob(256, 7, history)), "job")
		if err != nil {
			t.Fatal(err)
		}
		specs = append(specs, doc.Spec)
	}
	with, without := specs[0], specs[1]
	if len(with.Columns) != 1 || with.Seed != 7 || with.Train.FirstBatch != 256 {
		t.Fatalf("%+v", with)
	}
	with.Columns, with.Features = nil, with.Features[:2]
	if with.Hash() != without.Hash() {
		t.Errorf("with the history:\n%+v\nwithout:\n%+v", with, without)
	}
}

// A framework's rows say what they lack, and the run does not fail for it.
func TestOwnModelsThatCannotBeMeasured(t *testing.T) {
	for want, cfg := range map[string]PeersConfig{
		"--ratings":   {},
		"pip install": {Ratings: "ratings.csv", Python: filepath.Join(t.TempDir(), "python")},
	} {
		cfg.Binary, cfg.Dir, cfg.Venv, cfg.Models = "tidemill", "dir", "venv", []string{"keras"}
		if err := cfg.applyDefaults(); err != nil || len(cfg.selectedFrameworks()) != 1 {
			t.Fatalf("%v selects %v: %v", cfg.Models, cfg.selectedFrameworks(), err)
		}
		results, err := cfg.compareOwnModels(t.Context(), nil, cfg.selectedFrameworks()[0], "", nil)
		if err != nil || len(results) != 1 || !strings.Contains(results[0].Error, want) {
			t.Errorf("%+v, %v; want advice with %q", results, err, want)
		}
	}
}
