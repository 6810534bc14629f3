package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/tidemill/tidemill/examples"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMain(m *testing.M) {
	testrun.ReduceTestCost()
	testscript.Main(m, map[string]func(){"tidemill": main})
}

func TestScript(t *testing.T) { runScripts(t, "testdata/script") }

func TestSlowScript(t *testing.T) {
	testrun.SkipUnlessSlow(t, "each script trains several jobs, or waits for timeouts")
	runScripts(t, "testdata/script/slow")
}

// runScripts runs the scripts of a folder against the program, each in a folder of its
// own with elec2.csv (3000 rows), power.yaml and ratings.graph in it.
//
// In addition to the commands of package testscript, a script can use these:
//
//	code N tidemill …      run and compare the exit code
//	node DIR [flags…]      start a node, wait until it is ready, set $RPC, $GRPC, $HTTP, $GOSSIP
//	halt DIR               send SIGTERM to the node and require exit code 0 (testscript's "stop" ends the script)
//	crash DIR              send SIGKILL to the node
//	field FILE a.b name    set $name to the member a.b of the JSON object in FILE
//	flip FILE-PATTERN      change one byte in the middle of the only file that matches
//	kafka                  start a fake of Kafka, set $KAFKA to its address
//	expire TOPIC OFFSET    delete the records before a Kafka offset in partition 0 of the fake
//
// A script line that begins with [long] runs only in long test mode.
func runScripts(t *testing.T, dir string) {
	csv, job := workload(t)
	graph, err := os.ReadFile("../../internal/model/graphfile/testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Dir: dir,
		Setup: func(e *testscript.Env) error {
			e.Setenv("TIDEMILL_DATA_DIR", filepath.Join(e.WorkDir, "data"))
			e.Setenv("GOGC", os.Getenv("GOGC"))
			e.Values[nodesKey] = scriptNodes{}
			if err := os.WriteFile(filepath.Join(e.WorkDir, "elec2.csv"), csv, 0o644); err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(e.WorkDir, "ratings.graph"), graph, 0o644); err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(e.WorkDir, "power.yaml"), job, 0o644)
		},
		Condition: func(name string) (bool, error) {
			if name != "long" {
				return false, fmt.Errorf("unknown condition %q", name)
			}
			return testrun.IsLongTier(), nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code": code, "node": startNode, "halt": stopNode, "crash": killNode, "field": field, "flip": flip, "kafka": startKafka, "expire": expire, "extends": extends,
		},
	})
}

// workload returns the beginning of the power demo's rows, and its job.
func workload(t *testing.T) (csv, job []byte) {
	t.Helper()
	f, err := examples.FS.Open("power/elec2.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.SplitAfterN(all, []byte("\n"), 3002)
	job, err = examples.FS.ReadFile("power/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Join(lines[:3001], nil), job
}

// extends checks that each line of the first file begins with the same line of the second, as if it had further columns.
func extends(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: extends WIDER NARROWER")
	}
	wider, narrower := strings.Split(ts.ReadFile(args[0]), "\n"), strings.Split(ts.ReadFile(args[1]), "\n")
	for i, line := range narrower {
		if len(wider) != len(narrower) || !strings.HasPrefix(wider[i], line) {
			ts.Fatalf("the files differ in their lengths, or in line %d", i+1)
		}
	}
}
