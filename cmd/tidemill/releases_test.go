package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

var rewrite = flag.Bool("rewrite", false, "write what this program answers as the answers of the release that wrote a data directory")

// This program opens the data directories of earlier releases. Commands give the same answers, a running job keeps its
// snapshot format, and every checksum matches. testdata/releases/README.md describes the directories.
func TestEarlierReleases(t *testing.T) {
	all, err := filepath.Glob("testdata/releases/*/data.tar.gz")
	if err != nil || len(all) == 0 {
		t.Fatalf("no data directory: %v", err)
	}
	for _, packed := range all {
		t.Run(filepath.Base(filepath.Dir(packed)), func(t *testing.T) { openRelease(t, filepath.Dir(packed)) })
	}
}

func openRelease(t *testing.T, dir string) {
	data := unpack(t, filepath.Join(dir, "data.tar.gz"))
	began := manifestFormats(t, data)
	ctx := t.Context()
	n := launchtest.StartChild(t, launch.Command{Program: "tidemill", DataDir: data}) // TestMain puts this program on the PATH
	launchtest.WaitReady(t, n)
	command := func(line string) (string, error) {
		args := strings.Fields(line)
		for i, a := range args {
			if _, err := os.Stat(filepath.Join(dir, a)); err == nil {
				args[i] = filepath.Join(dir, a)
			}
		}
		var output, stderr bytes.Buffer
		if code := run(ctx, append(args, "--data-dir", data, "--json"), strings.NewReader(""), &output, &stderr); code != exitOK {
			return "", fmt.Errorf("%s: exit code %d: %s", line, code, &stderr)
		}
		return output.String(), nil
	}
	// Retry, because some commands fail until the models serve and the running job has restored its state.
	questions, answers := linesOf(t, dir, "questions"), filepath.Join(dir, "answers.jsonl")
	var got string
	var problem error
	for end := time.Now().Add(2 * time.Minute); ; retry.Sleep(ctx, 200*time.Millisecond) {
		got, problem = "", nil
		for _, q := range questions {
			output, err := command(q)
			got, problem = got+output, errors.Join(problem, err)
		}
		if problem == nil && !*rewrite {
			problem = sameAnswers(strings.Join(linesOf(t, dir, "answers.jsonl"), "\n"), got)
		}
		if problem == nil || time.Now().After(end) {
			break
		}
	}
	if problem != nil {
		t.Fatalf("it is not as it was: %v", problem)
	}
	if *rewrite {
		if err := os.WriteFile(answers, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range linesOf(t, dir, "then") {
		if _, err := command(c); err != nil {
			t.Error(err)
		}
	}
	if err := n.Stop(ctx); err != nil {
		t.Errorf("the node ended with: %v", err)
	}
	now := manifestFormats(t, data)
	for job, format := range began {
		if now[job] != format {
			t.Errorf("job %s began with snapshots of format %d, and now writes format %d", job, format, now[job])
		}
	}
	var output bytes.Buffer
	if code := run(t.Context(), []string{"inspect", data, "--verify"}, strings.NewReader(""), &output, &output); code != exitOK {
		t.Errorf("inspect --verify: exit code %d\n%s", code, &output)
	}
}

// manifestFormats returns the highest format among the manifests of each job in a data directory.
func manifestFormats(t *testing.T, data string) map[string]int {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(data, "store/jobs/*/snapshot/*/manifest.json"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no manifest in %s: %v", data, err)
	}
	formats := map[string]int{}
	for _, name := range names {
		record, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		m, err := snapshot.DecodeManifest(record)
		if err != nil {
			t.Fatal(err)
		}
		formats[m.Job] = max(formats[m.Job], m.Format)
	}
	return formats
}

func linesOf(t *testing.T, dir, name string) []string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n")
}

// unpack returns the one folder that an archive holds, in a directory of the test.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	root, top := t.TempDir(), ""
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return filepath.Join(root, top)
		}
		if err != nil || !filepath.IsLocal(h.Name) {
			t.Fatalf("%s: %v", h.Name, err)
		}
		top, _, _ = strings.Cut(h.Name, "/")
		name := filepath.Join(root, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(name, 0o755)
		} else {
			var content []byte
			if content, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(name, content, 0o644)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// sameAnswers compares two sequences of JSON objects. The objects in got may have additional members.
func sameAnswers(want, got string) error {
	old, now := json.NewDecoder(strings.NewReader(want)), json.NewDecoder(strings.NewReader(got))
	for n := 1; ; n++ {
		var w, g any
		werr, gerr := old.Decode(&w), now.Decode(&g)
		if errors.Is(werr, io.EOF) && errors.Is(gerr, io.EOF) {
			return nil
		}
		if werr != nil || gerr != nil {
			return fmt.Errorf("answer %d: was %v (%w), is %v (%w)", n, w, werr, g, gerr)
		}
		if where := differs(w, g); where != "" {
			return fmt.Errorf("answer %d%s\nwas %v\nis  %v", n, where, w, g)
		}
	}
}

// differs returns the path of the first value of want that is missing or different in got, or "" if there is none.
func differs(want, got any) string {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		if !ok {
			return ": no object"
		}
		for name, v := range w {
			a, isNumber := v.(float64)
			b, _ := g[name].(float64)
			if name == "prediction" && isNumber && math.Abs(a-b) < 2e-5 {
				continue // tolerate a small difference, because processors round differently
			}
			if at := differs(v, g[name]); at != "" {
				return "." + name + at
			}
		}
		return ""
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(w) {
			return ": another list"
		}
		for i := range w {
			if at := differs(w[i], g[i]); at != "" {
				return fmt.Sprintf("[%d]%s", i, at)
			}
		}
		return ""
	}
	if want != got {
		return fmt.Sprintf(": was %v, is %v", want, got)
	}
	return ""
}
