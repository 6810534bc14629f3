package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/jobs"
)

// damagedNode is a single node with the topic ev, the job m, and a pipe that fills the topic copy. Events have the ids from 0.
type damagedNode struct {
	*fleet
	node *launch.ChildNode
	sent int    // number of acknowledged events
	job  string // the job that trains on ev now
	took []string
}

const damageJob = "CREATE MODEL %s WITH (architecture.kind = 'logistic', train.snapshot.every = '1s') AS SELECT x, y AS label FROM ev"

func (d *damagedNode) run(v any, args ...string) error {
	return d.runJSON(v, append(args, "--data-dir", d.dataDir("node"))...)
}

func (d *damagedNode) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *damagedNode) submitSQL(statement string, flags ...string) {
	d.t.Helper()
	file := filepath.Join(d.t.TempDir(), "job.sql")
	d.must(os.WriteFile(file, []byte(statement), 0o600))
	d.must(d.run(nil, append([]string{"submit", file}, flags...)...))
}

// send appends events in requests of 1 to 9.
func (d *damagedNode) send(r *rand.Rand, requests int) {
	d.t.Helper()
	for range requests {
		var lines bytes.Buffer
		for range 1 + r.IntN(9) {
			fmt.Fprintf(&lines, `{"id": %d, "x": %.3f, "y": %d}`+"\n", d.sent, float64(d.sent%2)/2+r.Float64(), d.sent%2)
			d.sent++
		}
		answer, err := http.Post("http://"+d.node.Info().HTTP+"/v1/topics/ev/rows?partitions=3", "application/x-ndjson", &lines)
		d.must(err)
		answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			d.t.Fatalf("an append got the status %s", answer.Status)
		}
	}
}

// startAsAdvised starts the node. If it refuses, it follows the advice, after which the node has to start.
func (d *damagedNode) startAsAdvised() {
	d.t.Helper()
	d.node = d.startChild("node", nil)
	err := d.node.Ready(d.t.Context())
	if err == nil {
		return
	}
	if !strings.Contains(err.Error(), " repair --data-dir ") {
		d.t.Fatalf("the node refuses without the advice to repair: %v", err)
	}
	if strings.Contains(err.Error(), "delete its file FORMAT") {
		d.must(os.Remove(filepath.Join(d.dataDir("node"), "store", "FORMAT")))
	}
	d.must(d.run(nil, "repair"))
	d.took = append(d.took, "repair")
	d.node = d.startChild("node", nil)
	d.must(d.node.Ready(d.t.Context()))
}

var fromAdvice = regexp.MustCompile(`--from ([\w/]+)`)

// awaitAsAdvised waits until a job or pipe has accounted for all events, and follows the advice of its problems meanwhile.
func (d *damagedNode) awaitAsAdvised(name *string) (st jobs.Status) {
	d.t.Helper()
	defer func() {
		if d.t.Failed() {
			d.t.Logf("%s is %s (%s) with %d examples and %d bad rows of %d events: %+v", *name, st.State, st.Reason, st.Examples, st.BadRows, d.sent, st.Problems)
		}
	}()
	proctest.Until(d.t, waitTimeout/3, "all events in "+*name, func() bool {
		if st = (jobs.Status{}); d.run(&st, "job", *name) != nil {
			return false
		}
		switch from := fromAdvice.FindStringSubmatch(st.Reason); {
		case st.State == tidemill.JobPaused:
			d.must(d.run(nil, "job", *name, "resume"))
			d.took = append(d.took, "resume")
		case st.State == tidemill.JobFailed && from != nil:
			*name += "2"
			d.submitSQL(fmt.Sprintf(damageJob, *name), "--from", from[1])
			d.took = append(d.took, "submit --from")
		}
		return st.State == tidemill.JobRunning && st.Examples+st.BadRows >= int64(d.sent)
	})
	return st
}

// missingIDs returns how many acknowledged events a topic lacks. It fails the test if the topic has one twice.
func (d *damagedNode) missingIDs(topic string) int64 {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
	defer cancel()
	out, err := d.bin.Run(ctx, "topic", topic, "--head", "100000", "--json", "--data-dir", d.dataDir("node"))
	d.must(err)
	seen := map[int]bool{}
	for line := range bytes.Lines(out) {
		var row struct{ ID int }
		d.must(json.Unmarshal(line, &row))
		if seen[row.ID] {
			d.t.Fatalf("topic %s has event %d twice", topic, row.ID)
		}
		seen[row.ID] = true
	}
	return int64(d.sent - len(seen))
}

// killedNode runs a node, and kills it right after an append. It returns the data directory and the number of events.
func killedNode(t *testing.T, r *rand.Rand) (dir string, sent int) {
	d := &damagedNode{fleet: newFleet(t), job: "m"}
	d.startAsAdvised()
	d.send(r, 40)
	d.submitSQL(fmt.Sprintf(damageJob, d.job))
	d.submitSQL("INSERT INTO copy SELECT * FROM ev")
	for range 2 {
		d.send(r, 10)
		proctest.Until(t, waitTimeout, "a snapshot and a champion", func() bool {
			var st jobs.Status
			return d.run(&st, "job", d.job) == nil && st.SnapshotExamples == int64(d.sent) && st.Champion > 0
		})
	}
	if r.IntN(2) == 0 {
		d.must(d.run(nil, "job", d.job, "pause"))
	}
	d.send(r, 1+r.IntN(30))
	d.node.Kill()
	return d.dataDir("node"), d.sent
}

var numbersAndNames = regexp.MustCompile(`g\d+-[\w-]*?-(aux|dense|table|order)|\b[0-9a-f]{16}\b|\d+`)

// filesByKind returns the files of a data directory, grouped by their paths without numbers and random names. The newest file of a kind is last.
func filesByKind(t *testing.T, dir string) map[string][]string {
	kinds := map[string][]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.Contains(name, "/.") {
			kind := numbersAndNames.ReplaceAllString(name, "N$1")
			kinds[kind] = append(kinds[kind], name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return kinds
}

// damageFile flips a bit in a file (action 0), cuts it (1) or removes it (2). It describes what it did.
func damageFile(t *testing.T, r *rand.Rand, path string, action int) (what string) {
	data, err := os.ReadFile(path)
	switch at := r.IntN(max(1, len(data))); {
	case err != nil:
	case action == 2 || len(data) == 0:
		what, err = "removed", os.Remove(path)
	case action == 1:
		what, err = fmt.Sprintf("cut at %d", at), os.Truncate(path, int64(at))
	default:
		data[at] ^= 1 << r.IntN(8)
		what, err = fmt.Sprintf("flipped in byte %d", at), os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return what
}

// TestDamagedFiles flips a bit in, cuts or removes one file of a killed node, starts the node, and follows the advice. Every acknowledged
// event must then be trained once, or be reported as lost. Odd seeds damage a block of the stream. Even ones go through all kinds of file.
func TestDamagedFiles(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it starts many nodes")
	const seedsPerKill = 30
	seed := testrun.Seed(t)
	var mu sync.Mutex
	counts := map[string]int64{}
	for first, seeds := 0, testrun.Size(12, 300); first < seeds; first += seedsPerKill {
		t.Run(fmt.Sprint("kill ", first/seedsPerKill), func(t *testing.T) {
			killed, sent := killedNode(t, rand.New(rand.NewPCG(seed, uint64(first))))
			files := filesByKind(t, killed)
			kinds := slices.Sorted(maps.Keys(files))
			blocks := slices.DeleteFunc(slices.Clone(kinds), func(k string) bool { return !strings.HasSuffix(k, ".blk") || strings.Contains(k, "ROOM") })
			rand.New(rand.NewPCG(seed, 0)).Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
			for i := first; i < min(seeds, first+seedsPerKill); i++ {
				t.Run(fmt.Sprint("seed ", i), func(t *testing.T) {
					t.Parallel()
					r := rand.New(rand.NewPCG(seed+1, uint64(i)))
					kind, action := blocks[r.IntN(len(blocks))], r.IntN(3)
					if i%2 == 0 {
						kind, action = kinds[i/2%len(kinds)], i/2/len(kinds)%3
					}
					name := files[kind][len(files[kind])-1]
					if r.IntN(3) == 0 || strings.HasSuffix(kind, ".blk") {
						name = files[kind][r.IntN(len(files[kind]))]
					}
					d := &damagedNode{fleet: newFleet(t), sent: sent, job: "m"}
					d.must(os.CopyFS(d.dataDir("node"), os.DirFS(killed)))
					t.Logf("%s is %s", name, damageFile(t, r, filepath.Join(d.dataDir("node"), name), action))
					trained, lost := d.recoverAndCheck(r)
					mu.Lock()
					defer mu.Unlock()
					counts["seeds"]++
					counts["events"] += int64(d.sent)
					counts["trained"] += trained
					counts["rows reported as lost"] += lost
					counts["seeds with a loss"] += min(1, lost)
					counts["kinds of file"] = int64(len(kinds))
					for _, step := range slices.Compact(d.took) {
						counts["advice: "+step]++
					}
				})
			}
		})
	}
	t.Log(counts)
}

// recoverAndCheck starts a damaged node and appends events. It returns the number of trained events, and of rows that are reported as lost.
func (d *damagedNode) recoverAndCheck(r *rand.Rand) (trained, lost int64) {
	t := d.t
	d.startAsAdvised()
	d.send(r, 5)
	pipe := "copy"
	job := d.awaitAsAdvised(&d.job)
	d.awaitAsAdvised(&pipe)

	metrics, err := process.Scrape(t.Context(), "http://"+d.node.Info().HTTP+"/metrics")
	d.must(err)
	lost, lostCopies := int64(metrics.Sum("tidemill_lost_rows", `topic="ev"`)), int64(metrics.Sum("tidemill_lost_rows", `topic="copy"`))
	if missing := d.missingIDs("ev"); missing != lost {
		t.Errorf("the topic lacks %d events, and %d are reported as lost", missing, lost)
	}
	if job.Examples+job.BadRows != int64(d.sent) || job.BadRows > lost {
		t.Errorf("of %d events, %d are lost; the job has %d examples and %d bad rows", d.sent, lost, job.Examples, job.BadRows)
	}
	if missing := d.missingIDs("copy"); missing > lost+lostCopies {
		t.Errorf("the pipe's topic lacks %d events, and %d and %d are reported as lost", missing, lost, lostCopies)
	}
	saysLost := func(p jobs.Problem) bool {
		return strings.Contains(p.What, fmt.Sprintf("topic ev has lost %d of its rows", lost))
	}
	if slices.ContainsFunc(job.Problems, saysLost) != (lost > 0) {
		t.Errorf("%d events are lost, and the job's problems are %+v", lost, job.Problems)
	}
	if lost+lostCopies > 0 && d.run(nil, "doctor") == nil {
		t.Error("rows are lost, and doctor finds no fault")
	}
	return job.Examples, lost + lostCopies
}
