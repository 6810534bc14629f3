// Command fuzz runs each fuzz target of the module for a while, one after the other, and prints a table of the results.
//
//	go run ./internal/dev/fuzz                           all targets, 60 s each
//	go run ./internal/dev/fuzz -time 10s -parallel 1     shorter, on one core
//	go run ./internal/dev/fuzz -run 'FuzzPull|FuzzPush'  targets whose name matches
//	go run ./internal/dev/fuzz -skip FuzzLayers ./ps     targets of some packages, with exceptions
//
// A target's time begins once it is built and has run the inputs of its corpus. A target that tries no other input
// fails.
//
// A failing input is saved in testdata/fuzz of its package, where every later go test runs it again. The exit status is
// 0 if all targets pass, 1 if a target failed or could not run, and 2 for invalid flags.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func main() { os.Exit(run(context.Background(), os.Args[1:], os.Stdout)) }

func run(ctx context.Context, args []string, out io.Writer) int {
	f := flag.NewFlagSet("fuzz", flag.ContinueOnError)
	f.SetOutput(out)
	d := f.Duration("time", time.Minute, "how long each target tries new inputs")
	parallel := f.Int("parallel", 0, "how many inputs are tried at a time; 0: one per core")
	only := f.String("run", "", "run the targets whose name matches this regular expression")
	skip := f.String("skip", "", "leave out the targets whose name matches this regular expression")
	list := f.Bool("list", false, "list the targets and exit")
	if err := f.Parse(args); err != nil {
		return 2
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	want, err := targetFilter(*only, *skip)
	if err != nil || *d <= 0 || *parallel < 0 {
		fmt.Fprintln(out, "fuzz: -run and -skip are regular expressions, -time is positive, -parallel not negative:", err)
		return 2
	}
	all, err := listFuzzTargets(ctx, f.Args())
	if err != nil {
		fmt.Fprintln(out, "fuzz:", err)
		return 1
	}
	goCache, err := runGoCommand(ctx, "env", "GOCACHE")
	if err != nil {
		fmt.Fprintln(out, "fuzz:", err)
		return 1
	}
	tmp, err := os.MkdirTemp("", "fuzz")
	if err != nil {
		fmt.Fprintln(out, "fuzz:", err)
		return 1
	}
	defer os.RemoveAll(tmp)
	fuzzer := &runner{
		fuzzTime: *d, baselineTime: baselineLimit, parallel: *parallel,
		cache: filepath.Join(strings.TrimSpace(goCache), "fuzz"), binary: filepath.Join(tmp, "fuzz.test"),
	}
	tried, bad := 0, 0
	for _, t := range all {
		if !want(t.name) {
			continue
		}
		tried++
		if *list {
			fmt.Fprintf(out, "%-24s %s\n", t.name, t.pkg)
			continue
		}
		r := fuzzer.fuzz(ctx, t)
		if ctx.Err() != nil {
			fmt.Fprintln(out, "interrupted")
			return 1
		}
		fmt.Fprintf(out, "%-6s %-24s %-36s %12d tried %6d interesting %6.0f s\n", r.statusText(), t.name, t.pkg, r.tried, r.interesting, r.took.Seconds())
		if r.failed {
			bad++
			fmt.Fprintln(out, indent(r.output))
		}
	}
	if tried == 0 {
		fmt.Fprintln(out, "fuzz: no target matches")
		return 1
	}
	if !*list {
		fmt.Fprintf(out, "%d of %d fuzz targets ran %v clean\n", tried-bad, tried, *d)
	}
	if bad > 0 {
		return 1
	}
	return 0
}

// targetFilter returns a function that reports whether the flags -run and -skip select a target's name.
func targetFilter(only, skip string) (func(name string) bool, error) {
	yes, err := regexp.Compile(only)
	if err != nil {
		return nil, err
	}
	no, err := regexp.Compile(skip)
	if err != nil {
		return nil, err
	}
	return func(name string) bool { return yes.MatchString(name) && (skip == "" || !no.MatchString(name)) }, nil
}

// target is one fuzz function of one package.
type target struct{ pkg, dir, name string }

// listFuzzTargets lists the fuzz functions of the given packages, or of the whole module if there are none. It builds only the
// tests of packages whose source mentions testing.F.
func listFuzzTargets(ctx context.Context, packages []string) ([]target, error) {
	if len(packages) == 0 {
		packages = []string{"./..."}
	}
	files := `{{$d := .Dir}}{{range .TestGoFiles}}{{$.ImportPath}} {{$d}}/{{.}}{{"\n"}}{{end}}{{range .XTestGoFiles}}{{$.ImportPath}} {{$d}}/{{.}}{{"\n"}}{{end}}`
	output, err := runGoCommand(ctx, append([]string{"list", "-f", files}, packages...)...)
	if err != nil {
		return nil, err
	}
	var with []string
	dirs := map[string]string{}
	for line := range strings.Lines(output) {
		pkg, file, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || len(with) > 0 && with[len(with)-1] == pkg {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if bytes.Contains(text, []byte("*testing.F")) {
			with = append(with, pkg)
			dirs[pkg] = filepath.Dir(file)
		}
	}
	var all []target
	for _, pkg := range with {
		output, err := runGoCommand(ctx, "test", "-vet=off", "-list", "^Fuzz", pkg)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(output) {
			if name := strings.TrimSpace(line); strings.HasPrefix(name, "Fuzz") {
				all = append(all, target{pkg, dirs[pkg], name})
			}
		}
	}
	return all, nil
}

// runGoCommand runs the go command and returns its standard output.
func runGoCommand(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	var output bytes.Buffer
	cmd.Stderr = &output
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, indent(output.String()+string(out)))
	}
	return string(out), nil
}

func indent(s string) string {
	return "    " + strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n    ")
}
