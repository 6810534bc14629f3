package machines

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// host returns the environment in which a node sees a host with a number of cores, of which it may use allowed. Go derives
// GOMAXPROCS from a container's CPU limit, which C libraries ignore.
func (s *site) host(cores, allowed int) []string {
	if err := os.Mkdir(filepath.Join(s.dir, "threads"), 0o700); err != nil {
		s.t.Fatal(err)
	}
	return []string{
		"LD_PRELOAD=" + s.compileLibrary("cores"), fmt.Sprint("STANDIN_CORES=", cores), fmt.Sprint("GOMAXPROCS=", allowed),
		"STANDIN_THREADS=" + filepath.Join(s.dir, "threads"),
	}
}

// startedThreads returns the number of threads that each process on the host has started, including those that have ended.
func (s *site) startedThreads() (counts []int) {
	names, _ := filepath.Glob(filepath.Join(s.dir, "threads", "*"))
	for _, name := range names {
		marks, err := os.ReadFile(name)
		if err != nil {
			s.t.Fatal(err)
		}
		counts = append(counts, len(marks))
	}
	return counts
}

// On a host of 96 cores, with and without a CPU limit, a Keras job trains the same bits, its best version serves, and the threads of
// each process follow the limit.
func TestCoresOfALargeHost(t *testing.T) {
	var results []jobs.Status
	for _, allowed := range []int{4, 96} {
		t.Run(fmt.Sprint(allowed, " CPUs"), func(t *testing.T) {
			s := newSite(t)
			s.start("head", s.host(96, allowed))
			s.produce(4000, 2)
			s.submit("teams", kerasModel, "--until-end")
			st := s.await("teams", finished)
			results = append(results, st)
			want := s.firstPrediction(s.head, st)
			if want[1] < 0.5 {
				t.Errorf("the probabilities are %v, and most such rows have team t1", want)
			}
			var callers errgroup.Group
			callers.SetLimit(allowed)
			for range 400 {
				callers.Go(func() error {
					got, err := predict(t.Context(), s.head, st)
					if err == nil && !slices.Equal(got, want) {
						err = fmt.Errorf("the probabilities are %v, and were %v", got, want)
					}
					return err
				})
			}
			if err := callers.Wait(); err != nil {
				t.Error(err)
			}
			// Each CPU may need a thread of Go, one that calls TensorFlow, and two of a session. Go adds some for system calls.
			threads := s.startedThreads()
			t.Logf("the processes have started %v threads", threads)
			if len(threads) < 3 || slices.Max(threads) > 4*allowed+64 {
				t.Errorf("a node and its scoring processes have started %v threads for %d CPUs", threads, allowed)
			}
			if now := s.await("teams", finished); len(now.Problems) > 0 || strings.Contains(s.head.Logs(), "a scoring process has failed") {
				t.Errorf("problems: %+v\n%s", now.Problems, s.head.Tail(20))
			}
			if versions := s.run("versions", "teams"); strings.Contains(versions, "rejected") {
				t.Errorf("a version was rejected:\n%s", versions)
			}
		})
	}
	if len(results) == 2 && (results[0].Digest != results[1].Digest || results[0].Champion != results[1].Champion) {
		t.Errorf("with a limit, the digest is %s and version %d serves; without, %s and %d", results[0].Digest, results[0].Champion, results[1].Digest, results[1].Champion)
	}
}

// While no scoring process can start, the job gives the reason and the gate decides nothing. The problem's remedy lets a version serve.
func TestCoresWithTooLittleMemoryToScore(t *testing.T) {
	s := newSite(t)
	s.start("head", nil, "--scorer-memory", "16MiB")
	s.produce(2000, 1)
	s.submit("teams", kerasModel, "--until-end")
	st := s.await("teams", func(st jobs.Status) bool {
		return problem(st, jobs.ProblemScorer) != "" && st.State == tidemill.JobFinished
	})
	t.Log(problem(st, jobs.ProblemScorer))
	if versions, _ := s.try(nil, "versions", "teams"); strings.Contains(versions, "rejected") || st.Champion != 0 {
		t.Errorf("version %d serves, and the decisions are:\n%s", st.Champion, versions)
	}
	s.stop(s.head)

	s.start("head", nil, "--scorer-memory", "2GiB")
	st = s.await("teams", func(st jobs.Status) bool { return finished(st) && st.Champion > 0 })
	if problem(st, jobs.ProblemScorer) != "" {
		t.Errorf("problems: %+v", st.Problems)
	}
	s.firstPrediction(s.head, st)
}
