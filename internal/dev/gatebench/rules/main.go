// Command rules shows that the default gate needs each of its rules. It builds the gate without one rule at a time, and
// runs the case that the table names for that rule. It exits with status 1 if a case is not clearly worse.
//
//	go run ./internal/dev/gatebench/rules
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/gatebench"
	"github.com/tidemill/tidemill/internal/dev/overlay"
)

func main() {
	one := flag.String("case", "", "run only this case, and print its figures as JSON")
	flag.Parse()
	var err error
	if *one != "" {
		err = runCaseAndPrintJSON(*one)
	} else {
		err = compareAllRules(os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// caseMetrics are the results of a case. A lower value is better.
type caseMetrics struct {
	Loss     float64 // served loss divided by the baseline's; 0 for a steady stream
	Worst    float64 // nats lost against the baseline in the worst stretch
	Switches int     // withdrawals, rollbacks and alarms for stuck labels
	Old      float64 // share of a steady stream's rows that the newest version did not answer
}

// describeRegression describes a figure that is clearly worse without a rule, or returns "".
func describeRegression(with, without caseMetrics) string {
	switch {
	case without.Loss > 1.03*with.Loss:
		return fmt.Sprintf("loss %.3f instead of %.3f", without.Loss, with.Loss)
	case without.Old > with.Old+0.25:
		return fmt.Sprintf("old versions answer %.0f %% of the rows instead of %.0f %%", 100*without.Old, 100*with.Old)
	case without.Worst > 1.5*with.Worst+20:
		return fmt.Sprintf("worst stretch %.0f nats instead of %.0f", without.Worst, with.Worst)
	case without.Switches >= 2*with.Switches+5:
		return fmt.Sprintf("%d switches instead of %d", without.Switches, with.Switches)
	}
	return ""
}

// runBenchmarkCase runs a situation, a steady stream, or a replay that is named as stream/every/lag.
func runBenchmarkCase(ctx context.Context, name string) (caseMetrics, error) {
	var spec tidemill.GateSpec
	if stream, _, isReplay := strings.Cut(name, "/"); isReplay {
		cases, err := gatebench.RunBacktests(ctx, spec, "", stream)
		for _, c := range cases {
			if name == fmt.Sprintf("%s/%d/%d", c.Stream, c.Every, c.Lag) {
				return caseMetrics{Loss: c.Served, Worst: c.WorstNats}, err
			}
		}
	}
	situations, err := gatebench.RunScenarios(ctx, spec, name)
	if err != nil {
		return caseMetrics{}, err
	}
	if len(situations) > 0 {
		r := situations[0]
		return caseMetrics{Loss: r.Served, Worst: r.WorstNats, Switches: r.Switches + r.Stuck}, nil
	}
	all, err := gatebench.RunSteadyStreams(ctx, spec, 500_000, 7)
	for _, r := range all {
		if r.Stream == name {
			return caseMetrics{Worst: r.WorstNats, Switches: r.Withdrawals + r.Rollbacks, Old: 1 - r.Newest}, err
		}
	}
	return caseMetrics{}, cmp.Or(err, fmt.Errorf("there is no case %q", name))
}

func runCaseAndPrintJSON(name string) error {
	f, err := runBenchmarkCase(context.Background(), name)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(f)
}

// measureWithoutRule runs a rule's case with a gate that lacks the rule.
func measureWithoutRule(root, dir string, r *rule) (f caseMetrics, err error) {
	list, err := overlay.Write(root, dir, r.disablingEdits())
	if err != nil {
		return f, err
	}
	cmd := exec.Command("go", "run", "-overlay", list, "./internal/dev/gatebench/rules", "-case", r.needs)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &f)
	}
	return f, err
}

// compareAllRules prints a line for each rule.
func compareAllRules(w io.Writer) error {
	root, err := overlay.ModuleRoot()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rules")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var failures []error
	for i := range rules {
		r := &rules[i]
		with, err := runBenchmarkCase(context.Background(), r.needs)
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		without, err := measureWithoutRule(root, dir, r)
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		how := describeRegression(with, without)
		if how == "" {
			failures = append(failures, fmt.Errorf("%s: case %s has %+v with the rule and %+v without; delete the rule or find a case", r.name, r.needs, with, without))
		}
		fmt.Fprintf(w, "%-30s %-22s %s\n", r.name, r.needs, how)
	}
	return errors.Join(failures...)
}
