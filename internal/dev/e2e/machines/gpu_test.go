package machines

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/numerics"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// cudaLibraries lists the libraries that pip's packages add to NVIDIA's driver.
var cudaLibraries = []string{"libcudart.so.12", "libcublas.so.12", "libcublasLt.so.12", "libcufft.so.11", "libcusolver.so.11", "libcusparse.so.12", "libcudnn.so.9"}

func onRealGPU() bool { return os.Getenv("TIDEMILL_TEST_GPU") == "real" }

// newGPUSite returns a site for a test of GPUs. needsStandIn is true for a test that depends on the stand-in's faults or calls.
func newGPUSite(t *testing.T, needsStandIn bool) *site {
	switch {
	case os.Getenv("TIDEMILL_TEST_GPU") == "":
		t.Skip("it needs TensorFlow's GPU build; run bash .ci/run gpu")
	case needsStandIn && onRealGPU():
		t.Skip("it needs the stand-in for NVIDIA's libraries")
	}
	return newSite(t)
}

// gpuMachine returns the environment of a machine with four GPUs, NVIDIA's driver and the given libraries. On a real GPU it returns nil.
func (s *site) gpuMachine(name string, libraries []string) []string {
	s.t.Helper()
	if onRealGPU() {
		return nil
	}
	standIn, dir := filepath.Join(s.dir, "gpu.so"), filepath.Join(s.dir, name+".lib")
	if _, err := os.Stat(standIn); err != nil {
		s.compileLibrary("gpu")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		s.t.Fatal(err)
	}
	for _, library := range append([]string{"libcuda.so.1", "libnvidia-ml.so.1"}, libraries...) {
		if err := os.Symlink(standIn, filepath.Join(dir, library)); err != nil {
			s.t.Fatal(err)
		}
	}
	// The stand-in serves only TensorFlow, so TIDEMILL_LIBCUDA hides it from Tidemill's own kernels.
	return []string{"LD_LIBRARY_PATH=" + dir, "STANDIN_GPUS=4", "STANDIN_CALLS=" + dir + ".calls", "TIDEMILL_LIBCUDA=" + filepath.Join(s.dir, "none")}
}

// calls returns the calls that the stand-in of a machine has received, each as "PROCESS GPU FUNCTION DETAIL".
func (s *site) calls(name string) []string {
	text, _ := os.ReadFile(filepath.Join(s.dir, name+".lib.calls")) // the file is missing if there were no calls
	return slices.Collect(strings.Lines(string(text)))
}

func (s *site) awaitWorkers(n int) {
	s.t.Helper()
	s.until("all workers have joined", func() bool {
		out, _ := s.try(nil, "nodes")
		return strings.Count(out, "worker") >= n
	})
}

// recordedProfile returns the numeric profile in a job's newest snapshot.
func (s *site) recordedProfile(job string) string {
	s.t.Helper()
	names, _ := filepath.Glob(filepath.Join(s.dir, "head/store/jobs", job, "snapshot/*/manifest.json"))
	if len(names) == 0 {
		s.t.Fatalf("job %s has no snapshot", job)
	}
	text, err := os.ReadFile(slices.Max(names))
	if err != nil {
		s.t.Fatal(err)
	}
	m, err := snapshot.DecodeManifest(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return m.Profile
}

// A worker with a GPU trains Keras jobs beside an ordinary node, which holds the parameters. The jobs name the GPU, and replicas
// with and without one give the same answers. On a real GPU, the result also repeats bit by bit and is close to that of a CPU.
func TestGPUTrainsBesideAnOrdinaryNode(t *testing.T) {
	s := newGPUSite(t, false)
	s.start("head", nil)
	s.produce(1000, 2)
	const graph = kerasModel + "gate: {mode: \"off\"}\n"
	const equalRounds = "train: {round: 100, first_batch: 100}\n"
	s.submit("cpu", graph+equalRounds, "--until-end")
	cpu := s.await("cpu", finished)
	if cpu.Gradients != "on processors" {
		t.Errorf("without a GPU, the gradients are computed %q", cpu.Gradients)
	}

	machine := s.gpuMachine("gpu", cudaLibraries)
	node := s.start("gpu", machine, "--role", "worker,serving", "--device", "cuda")
	s.awaitWorkers(2)
	results := map[string]jobs.Status{}
	for job, keys := range map[string]string{
		"first":   graph + equalRounds,
		"second":  graph + equalRounds,
		"builtin": "engine: tensorflow\nfeatures: [{column: user, hash: {}}]\narchitecture: {kind: mlp, hidden: [8]}\n" + equalRounds,
	} {
		s.submit(job, keys, "--until-end")
		st := s.await(job, finished)
		results[job] = st
		if profile := s.recordedProfile(job); !numerics.OnGPU(profile) || st.Gradients != "on GPUs, "+profile || st.Examples != 1000 {
			t.Errorf("job %s trained %d rows %q, and its snapshot has the profile %s", job, st.Examples, st.Gradients, profile)
		}
	}
	first, second := results["first"], results["second"]
	for _, st := range []jobs.Status{first, cpu} {
		if here, there := s.firstPrediction(s.head, st), s.firstPrediction(node, st); !slices.Equal(here, there) {
			t.Errorf("for job %s, a replica without a GPU predicts %v, and one with a GPU %v", st.Job, here, there)
		}
	}
	const advice = "TIDEMILL_DEVICE=cuda"
	if out, err := s.try(nil, "rebuild", "first"); err == nil || !strings.Contains(out, advice) {
		t.Errorf("rebuild without a GPU: %v\n%s", err, out)
	}
	rebuilt, err := s.try(append(machine, advice), "rebuild", "first")
	if !onRealGPU() {
		if !strings.Contains(rebuilt, "was rebuilt") {
			t.Errorf("rebuild with a GPU: %v\n%s", err, rebuilt)
		}
		checkCalls(t, s.calls("gpu"), children(node))
		return
	}
	if err != nil || first.Digest != second.Digest {
		t.Errorf("two jobs have the digests %s and %s; rebuild: %v\n%s", first.Digest, second.Digest, err, rebuilt)
	}
	if math.Abs(first.Progress.Loss-cpu.Progress.Loss) > 1e-3*cpu.Progress.Loss {
		t.Errorf("the loss is %v on the GPU, and %v on a CPU", first.Progress.Loss, cpu.Progress.Loss)
	}
}

// checkCalls requires that products were computed, in float32 and without atomic sums, on the first GPU only, and by none of
// the scoring processes.
func checkCalls(t *testing.T, calls, scorers []string) {
	t.Helper()
	products := 0
	for _, call := range calls {
		fields := strings.Fields(call)
		process, gpu, function := fields[0], fields[1], fields[2]
		otherGPU := (gpu != "0" && gpu != "-1") || (function == "cuDevicePrimaryCtxRetain" && fields[3] != "0")
		if otherGPU || slices.Contains(scorers, process) || strings.Contains(call, "TF32") || strings.Contains(call, "Atomics") {
			t.Fatalf("unwanted call, with the scoring processes %v: %s", scorers, call)
		}
		if strings.Contains(strings.ToLower(function), "gemm") {
			products++
		}
	}
	if products < 30 || len(scorers) == 0 {
		t.Errorf("%d products were computed on the GPU, and the node has the scoring processes %v", products, scorers)
	}
}

// A job at another staleness pins no numeric profile, and names the GPU all the same.
func TestGPUOfAnAsynchronousJobIsNamed(t *testing.T) {
	s := newGPUSite(t, false)
	s.start("head", nil, "--role", "stream,trainer,ps")
	s.start("gpu", s.gpuMachine("gpu", cudaLibraries), "--role", "worker", "--device", "cuda")
	s.produce(500, 1)
	s.submit("teams", kerasModel+"train: {staleness: 2, batch: 100, first_batch: 100}\n")
	s.await("teams", func(st jobs.Status) bool { return st.Examples == 500 && st.Gradients == "on GPUs" })
	s.run("job", "teams", "finish")
	if st := s.await("teams", finished); !numerics.OnGPU(s.recordedProfile("teams")) || !strings.HasPrefix(st.Gradients, "on GPUs") {
		t.Errorf("the job trained %q, and its snapshot has the profile %s", st.Gradients, s.recordedProfile("teams"))
	}
}

// A job that began on CPUs names the idle GPUs, and moves to them when its advice is followed.
func TestGPUThatIsIdleIsNamed(t *testing.T) {
	s := newGPUSite(t, false)
	s.start("head", nil, "--role", "stream,trainer,ps")
	ordinary := s.start("ordinary", nil, "--role", "worker")
	s.produce(500, 1)
	s.submit("teams", kerasModel+"train: {round: 100, first_batch: 100}\n")
	s.await("teams", func(st jobs.Status) bool { return st.Examples == 500 })
	s.start("gpu", s.gpuMachine("gpu", cudaLibraries), "--role", "worker", "--device", "cuda")
	s.await("teams", func(st jobs.Status) bool { return strings.Contains(st.Gradients, "are idle") })
	s.stop(ordinary)
	s.produce(300, 1)
	s.await("teams", func(st jobs.Status) bool { return st.Examples == 800 && strings.HasPrefix(st.Gradients, "on GPUs") })
}

// start and doctor name each missing library, and the command that installs it.
func TestGPUWithoutALibrary(t *testing.T) {
	s := newGPUSite(t, true)
	for i, missing := range cudaLibraries {
		machine := s.gpuMachine(fmt.Sprint("without", i), slices.Delete(slices.Clone(cudaLibraries), i, i+1))
		check := func(command, out string, right bool) {
			t.Helper()
			out = strings.Join(strings.Fields(out), " ")
			if !right || !strings.Contains(out, "without "+missing+" ") || !strings.Contains(out, "pip install 'tensorflow[and-cuda]'") {
				t.Errorf("%s without %s has the wrong exit code or message:\n%s", command, missing, out)
			}
		}
		refuses := func(env []string, flags ...string) {
			t.Helper()
			n := s.launch("head", env, flags...)
			err := n.Ready(s.context())
			check("start", n.Logs(), err != nil)
		}
		refuses(machine, "--device", "cuda")
		if i == 0 {
			byVariable := append(slices.Clone(machine), "TIDEMILL_DEVICE=cuda")
			refuses(byVariable)
			out, err := s.try(byVariable, "doctor")
			check("doctor", out, err != nil)
			out, err = s.try(machine, "doctor")
			check("doctor", out, err == nil)
		}
	}
}

// doctor says whether the node on a machine uses its GPU.
func TestGPUInDoctor(t *testing.T) {
	s := newGPUSite(t, true)
	machine := s.gpuMachine("head", cudaLibraries)
	for want, flags := range map[string][]string{"the GPU Stand-in is unused": nil, "PyTorch jobs on the GPU Stand-in": {"--device", "cuda"}} {
		n := s.start("head", machine, flags...)
		if out, _ := s.try(machine, "doctor", "--json"); !strings.Contains(out, want) || strings.Contains(out, "ptxas") {
			t.Errorf("with the flags %v, doctor does not say %q:\n%s", flags, want, out)
		}
		s.stop(n)
	}
}

// Without NVIDIA's compiler a node starts, because some graphs need none. start, doctor and a job that needs it name it.
func TestGPUWithoutTheCompiler(t *testing.T) {
	s := newGPUSite(t, true)
	if os.Getenv("TIDEMILL_TEST_NO_PTXAS") == "" {
		t.Skip("it needs an environment without the package nvidia-cuda-nvcc-cu12; run bash .ci/run gpu")
	}
	machine := s.gpuMachine("head", cudaLibraries)
	s.start("head", machine, "--device", "cuda")
	doctor, _ := s.try(machine, "doctor", "--json")
	s.produce(100, 1)
	s.submit("teams", kerasModel)
	job, _ := s.try(nil, "job", "teams", "wait")
	for source, text := range map[string]string{"start": s.head.Logs(), "doctor": doctor, "job": job} {
		if !strings.Contains(text, "ptxas") || !strings.Contains(text, "tensorflow[and-cuda]") {
			t.Errorf("%s does not name the compiler and its package:\n%s", source, text)
		}
	}
}
