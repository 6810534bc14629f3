package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// # The syntax of transcripts
//
//   - $ COMMAND: a command that must succeed. The files that it names lie in the folder or in the archive
//   - ! COMMAND: a command that must be refused as invalid
//   - ? COMMAND: a command that must print the JSON objects on the next lines. It may print further members
//   - ~ COMMAND: the same after new training. It may print further objects, and a loss may be lower, or up to 3 % higher
//   - kafka TOPIC FILE: appends records to a topic of the fake broker
//   - start, restart: starts the node, or stops it and starts it again
//   - # TEXT: a comment
//
// Commands get --data-dir and --json. Predictions are compared to five digits, because processors round differently.

// A transcriptReplayer repeats the commands of a release's transcripts with this program, and compares the answers.
// The note above has the syntax.
type transcriptReplayer struct {
	t        *testing.T
	commit   string
	unpacked string // directory with the contents of the release's archive
	dataDir  string
	broker   string            // address of a fake of Kafka, if the transcript needs one
	node     *launch.ChildNode // nil while no node runs
}

func (r *transcriptReplayer) startNode() {
	r.node = launchtest.StartChild(r.t, launch.Command{Program: "tidemill", DataDir: r.dataDir}) // TestMain puts this program on the PATH
	launchtest.WaitReady(r.t, r.node)
}

func (r *transcriptReplayer) stopNode() {
	if err := r.node.Stop(r.t.Context()); err != nil {
		r.t.Errorf("the node ended with: %v", err)
	}
	r.node = nil
}

// replay follows a transcript, and ends the test at the first line that fails.
func (r *transcriptReplayer) replay(name string) {
	name = releaseFile(r.commit, name)
	text, err := os.ReadFile(name)
	if err != nil {
		r.t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	for i := 0; i < len(lines); i++ {
		where := fmt.Sprintf("%s:%d: %s", name, i+1, lines[i])
		switch verb, command, _ := strings.Cut(lines[i], " "); verb {
		case "", "#":
		case "kafka":
			topic, file, _ := strings.Cut(command, " ")
			r.produceToKafka(topic, file)
		case "start":
			r.startNode()
		case "restart":
			r.stopNode()
			r.startNode()
		case "$":
			r.insist(where, func() error {
				_, err := r.run(r.arguments(command)...)
				return err
			})
		case "!":
			if code := run(r.t.Context(), r.arguments(command), strings.NewReader(""), io.Discard, io.Discard); code != exitBad {
				r.t.Fatalf("%s\nit must be refused as invalid, but the exit code is %d", where, code)
			}
		case "?", "~":
			first := i + 1
			for i+1 < len(lines) && strings.HasPrefix(lines[i+1], "{") {
				i++
			}
			want := mustDecodeObjects(r.t, strings.Join(lines[first:i+1], "\n"))
			r.insist(where, func() error {
				got, err := r.run(r.arguments(command)...)
				switch {
				case err != nil:
					return err
				case verb == "~":
					return compatibleAnswers(want, got)
				}
				return sameAnswers(strings.Fields(command)[0], want, got)
			})
		default:
			r.t.Fatalf("%s: the line is neither a command nor the answer to a question", where)
		}
	}
}

// insist repeats a step until it succeeds, because a node needs time to load its models and to read new rows.
func (r *transcriptReplayer) insist(where string, step func() error) {
	end := time.Now().Add(2 * time.Minute)
	for err := step(); err != nil; err = step() {
		if r.node == nil || time.Now().After(end) {
			r.t.Fatalf("%s\n%v", where, err)
		}
		retry.Sleep(r.t.Context(), 200*time.Millisecond)
	}
}

// arguments splits a command line, replaces the names of the release's files with their paths, and adds the data directory.
func (r *transcriptReplayer) arguments(command string) []string {
	args := strings.Fields(command)
	for i, arg := range args {
		for _, path := range []string{releaseFile(r.commit, arg), filepath.Join(r.unpacked, arg)} {
			if fileExists(path) {
				args[i] = path
			}
		}
	}
	return append(args, "--data-dir", r.dataDir)
}

// run runs a command, and returns the objects that it prints.
func (r *transcriptReplayer) run(args ...string) ([]map[string]any, error) {
	var output, stderr bytes.Buffer
	code := run(r.t.Context(), append(args, "--json"), strings.NewReader(""), &output, &stderr)
	if code != exitOK {
		return nil, fmt.Errorf("exit code %d: %s%s", code, &stderr, &output)
	}
	return decodeObjects(output.String())
}

func (r *transcriptReplayer) mustRun(args ...string) {
	r.t.Helper()
	if _, err := r.run(args...); err != nil {
		r.t.Fatalf("%v: %v", args, err)
	}
}
