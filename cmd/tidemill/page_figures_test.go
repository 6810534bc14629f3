package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/jobs"
)

// modelView is what figures.mjs reads on a model's page.
type modelView struct {
	Overview []string // the loss, the baseline and their comparison in the overview
	Figures  []struct{ Name, Title, Text, Detail string }
	Facts    string
	Problems []string
	// The cells of tables.
	Versions, Worst, Thresholds, Importance [][]string
	Notes                                   []string
	Row                                     map[string]string // the values in the form; nil on a node that does not serve
	Answer                                  string
	Overflowing                             []string // elements that are wider than a phone
}

// figuresCheck compares the pages of a cluster with its commands.
type figuresCheck struct {
	*testing.T
	dir    string
	models []string
}

func TestPageShowsTheFiguresOfTheCommands(t *testing.T) {
	if os.Getenv("TIDEMILL_REQUIRE_CLIENTS") == "" {
		t.Skip("it needs a browser and a minute: bash .ci/run figures runs it")
	}
	c := figuresCheck{T: t, dir: t.TempDir()}
	browser(t)
	n := c.start(launch.Command{DataDir: c.dir})
	for model, args := range fiveKindsOfModel(t) {
		c.run(append([]string{"learn", "--model", model, "--exit", "--no-job-file"}, args...)...)
		c.models = append(c.models, model)
	}
	slices.Sort(c.models)
	views := c.compare("trained", n, n)
	if v := views["fraud"]; len(v.Thresholds) < 5 || v.Thresholds[0][0] != "0.35" || v.Thresholds[0][5] == "–" || len(v.Importance) == 0 || v.Row["ts"] == "" {
		t.Errorf("the classifier lacks the typed threshold, its alerts per day, the importance or the event's time: %+v", v)
	}
	if v := views["sales"]; !strings.Contains(v.Facts, "30 Dec 2025") || !strings.HasPrefix(v.Row["day"], "2025-12-31") || !strings.Contains(v.Answer, "80 % interval") ||
		!slices.ContainsFunc(v.Worst, func(row []string) bool { return row[0] == `product TV 55"` }) {
		t.Errorf("the forecast has a shifted date, no next day, no interval or a changed key: %+v", v)
	}

	rolledBack := map[string]int64{}
	for _, model := range []string{"fraud", "houses", "sales", "plays"} {
		rolledBack[model] = c.status(model).Champion * 2 / 3
		c.run("rollback", fmt.Sprint(model, "@", rolledBack[model]), "--why", "a test")
	}
	checkRollbacks := func(views map[string]modelView) {
		for model, version := range rolledBack {
			v := views[model]
			if !strings.Contains(v.Figures[0].Detail, fmt.Sprintf("Version %d, on", version)) || !slices.Contains(v.Problems, "Chosen by hand") || v.Versions[0][1] != "rolled back" {
				t.Errorf("%s after the rollback to version %d: %+v", model, version, v)
			}
		}
	}
	checkRollbacks(c.compare("rolled-back", n, n))

	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	n = c.start(launch.Command{DataDir: c.dir})
	checkRollbacks(c.compare("restarted", n, n))
	worker := c.start(launch.Command{DataDir: t.TempDir(), Flags: []string{"--role", "worker", "--join", n.Info().Gossip}})
	checkRollbacks(c.compare("worker", worker, n))
}

func (c *figuresCheck) start(command launch.Command) *launch.ChildNode {
	command.Program = "tidemill" // TestMain puts it on the PATH
	n := launchtest.StartChild(c.T, command)
	launchtest.WaitReady(c.T, n)
	return n
}

func (c *figuresCheck) run(args ...string) []byte {
	c.Helper()
	out, err := pipe(c.T, nil, "tidemill", append(args, "--json", "--data-dir", c.dir)...)
	if err != nil {
		c.Fatalf("%v: %v", args, err)
	}
	return out
}

func (c *figuresCheck) decode(result any, args ...string) {
	c.Helper()
	if err := json.Unmarshal(c.run(args...), result); err != nil {
		c.Fatal(err)
	}
}

func (c *figuresCheck) status(model string) (st jobs.Status) {
	c.decode(&st, "job", model)
	return st
}

// compare opens the pages of a node, and compares them with the commands, and with requests to the node that serves.
func (c *figuresCheck) compare(stage string, n, serves *launch.ChildNode) map[string]modelView {
	for _, model := range c.models {
		champion := c.status(model).Champion
		proctest.Until(c.T, time.Minute, model+" to serve", func() bool {
			var listed struct{ Versions []string }
			return c.request(serves, http.MethodGet, "/v2/models/"+model+"/versions/"+fmt.Sprint(champion), "", &listed) == nil
		})
	}
	var saw struct {
		Models   map[string]modelView
		Problems []string
	}
	runBrowserAt(c.T, n.Info().HTTP, &saw, "figures.mjs", append([]string{stage}, c.models...)...)
	if len(saw.Problems) > 0 {
		c.Errorf("%s: errors in the browser: %q", stage, saw.Problems)
	}
	for _, model := range c.models {
		c.Run(stage+"/"+model, func(t *testing.T) {
			own, v := figuresCheck{T: t, dir: c.dir}, saw.Models[model]
			own.compareFigures(model, &v)
			own.compareMeasurements(model, &v)
			if n == serves {
				own.compareAnswer(n, model, &v)
			}
			if len(v.Overflowing) > 0 || !strings.Contains(v.Facts, "GMT-") {
				t.Errorf("the page is wider than a phone, or its times have no zone: %q, %q", v.Overflowing, v.Facts)
			}
		})
	}
	return saw.Models
}

func (c *figuresCheck) compareFigures(model string, v *modelView) {
	st := c.status(model)
	want := slices.DeleteFunc(st.Figures, func(f tidemill.Figure) bool { return f.Name == tidemill.FigureProgressiveLoss })
	if len(want) == 0 || len(v.Figures) != len(want) || want[0].Value == nil {
		c.Fatalf("the page has %+v, and the job %+v", v.Figures, want)
	}
	for i, f := range want {
		got := v.Figures[i]
		detail := strings.ToLower(got.Detail)
		if got.Name != f.Name || got.Text != f.Text || !strings.EqualFold(got.Title, f.Title) || !strings.Contains(detail, strings.ToLower(f.BaselineText+". "+f.Basis)) {
			c.Errorf("the page has %+v, and the job %+v", got, f)
		}
		if f.Version != st.Champion || f.Rows == 0 || f.At.IsZero() || f.Unit == "" {
			c.Errorf("version %d serves, and a figure lacks its version, rows, time or unit: %+v", st.Champion, f)
		}
	}
	if f := want[0]; !slices.Equal(v.Overview, []string{f.Text, f.BaselineText, f.Against}) {
		c.Errorf("the overview has %q, and the job %+v", v.Overview, f)
	}
	if s := st.Served; s != nil && s.Regression && math.Abs(*want[0].Value-math.Sqrt(2*s.Loss)) > 1e-9 {
		c.Errorf("the figure %v is not the RMSE of the loss %v", *want[0].Value, s.Loss)
	}
	if len(v.Problems) > len(st.Problems) || strings.Contains(strings.Join(v.Problems, " "), "equests") {
		c.Errorf("the page has the problems %q, and the job %+v", v.Problems, st.Problems)
	}
}

// compareMeasurements compares the thresholds with those of report, and the importance with that of the command that the page names.
func (c *figuresCheck) compareMeasurements(model string, v *modelView) {
	if len(v.Thresholds) > 0 {
		var report struct {
			Figures []struct {
				ID   string
				Rows [][]string
			}
		}
		c.decode(&report, "report", model, "--threshold", "0.35")
		var want [][]string
		for _, f := range report.Figures {
			if f.ID == "thresholds" {
				want = f.Rows
			}
		}
		if !slices.EqualFunc(v.Thresholds, want, slices.Equal) {
			c.Errorf("the page has the thresholds %q, and report %q", v.Thresholds, want)
		}
	}
	named := regexp.MustCompile(`tidemill evaluate (\S+) --importance`).FindStringSubmatch(strings.Join(v.Notes, " "))
	if named == nil {
		return
	}
	var e struct{ Importance attribution.Importance }
	c.decode(&e, "evaluate", named[1], "--importance")
	got, want := map[string]string{}, map[string]string{}
	for _, row := range v.Importance {
		got[row[0]] = row[1]
	}
	for _, column := range e.Importance.Columns {
		want[column.Name] = chart.Number(column.Importance)
	}
	if len(got) == 0 || !maps.Equal(got, want) {
		c.Errorf("the page has the importance %v, and evaluate %v", got, want)
	}
}
