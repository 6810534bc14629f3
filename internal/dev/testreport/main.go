// Command testreport reads the output of go test -json from standard input, and prints what go test prints without
// that flag. It then lists the tests that took over five seconds, and counts the results. It fails if a package failed.
//
// With -slow FILE it also writes two lines that select the tests which do more in the slow tier (see
// testrun.SlowAttribute): a pattern for go test -run, and the packages.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
)

func main() {
	slowFile := flag.String("slow", "", "file to which the selection of the slow tier is written")
	flag.Parse()
	if err := run(os.Stdin, os.Stdout, *slowFile); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer, slowFile string) error {
	r := newReport(out)
	if err := r.readEvents(in); err != nil {
		return err
	}
	r.summarize()
	switch {
	case r.failedPackages > 0:
		return fmt.Errorf("%d packages failed", r.failedPackages)
	case r.results["pass"] == 0:
		return errors.New("no test ran; the input must come from go test -json")
	case slowFile == "":
		return nil
	}
	return os.WriteFile(slowFile, []byte(r.slowTestPatternAndPackages()), 0o644)
}
