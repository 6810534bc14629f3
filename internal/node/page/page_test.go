package page

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/trainer/judge"
)

// cluster is a fake trainer that counts the commands it receives.
type cluster struct {
	jobs       []jobs.Status
	members    []wire.Session
	versions   []judge.VersionStatus
	contenders []wire.Contender
	judged     history.Judged
	err        error
	evaluation *history.Evaluation // evaluation to return; nil simulates a topic with too few rows
	calls      map[string]int
}

func (c *cluster) Jobs(context.Context) ([]jobs.Status, error) {
	c.calls["jobs"]++
	if c.err != nil {
		return nil, c.err
	}
	return slices.Clone(c.jobs), nil
}

func (c *cluster) Members(context.Context) ([]wire.Session, error) {
	c.calls["members"]++
	return slices.Clone(c.members), c.err
}

func (c *cluster) Spec(context.Context, string) (string, error) { return "", tidemill.ErrNotFound }

func (c *cluster) Versions(_ context.Context, model string, _ bool) ([]judge.VersionStatus, error) {
	c.calls["versions"+model]++
	return slices.Clone(c.versions), c.err
}

func (c *cluster) Rivals(_ context.Context, model string) ([]wire.Contender, error) {
	c.calls["rivals"+model]++
	return c.contenders, c.err
}

func (c *cluster) Judged(_ context.Context, model string, _, _ int64) (*history.Judged, error) {
	c.calls["judged"+model]++
	judged := c.judged
	return &judged, c.err
}

func (c *cluster) Learned(context.Context, string) (progress.Curve, error) {
	c.calls["learned"]++
	return progress.Curve{Windows: []progress.Window{{Until: 900, Loss: 0.31, Constant: 0.62}}}, c.err
}

func (c *cluster) Matters(_ context.Context, model string) (*history.Matters, error) {
	c.calls["matters"+model]++
	return &history.Matters{Version: 3, Importance: &attribution.Importance{Loss: "log_loss", Value: 0.4, Rows: 900, Columns: []attribution.Column{{Name: "city", Importance: 0.25}}}}, c.err
}

func (c *cluster) Curves(_ context.Context, model string) (*history.Evaluation, error) {
	c.calls["curves"+model]++
	if c.err == nil && c.evaluation == nil {
		return nil, tidemill.ErrNotFound
	}
	return c.evaluation, c.err
}

func newCluster() *cluster {
	return &cluster{
		calls: map[string]int{},
		jobs: []jobs.Status{{
			Job: "clicks", Model: "clicks", State: tidemill.JobRunning, Champion: 4, Examples: 900, Behind: []int64{3, 40},
			Partitions: []string{"n1-aa", "n2-bb"}, Shards: map[string]int{"n1-aa": 64}, Gate: []string{"version 5 is under test: 10 of 1,000 rows"},
			Live:    &jobs.Reign{Version: 4, Rows: 500, Loss: 0.2, Constant: 0.6},
			Figures: []tidemill.Figure{{Name: tidemill.FigureServedLoss, Text: "0.3"}},
			Served:  &tidemill.ServedLoss{Loss: 0.3, Baseline: 0.6, Rows: 4000, Version: 4, Of: tidemill.OfVersions, Delay: "7d", AtDelay: true},
		}},
		members: []wire.Session{{Member: tidemill.Member{ID: "n1-aa"}, Roles: []string{"ps", "worker"}}, {Member: tidemill.Member{ID: "n2-bb"}, Roles: []string{"worker"}, Leaving: true}},
		versions: []judge.VersionStatus{
			{Version: tidemill.Version{Number: 4}, Decision: tidemill.Published, Reason: "proven", Serves: true, Evidence: []tidemill.Check{{Name: "fresh_rows", Status: "passed"}}},
			{Version: tidemill.Version{Number: 5}, Decision: tidemill.Held, Reason: "under test", Waits: "10 of 1,000 rows"},
		},
	}
}

func get(t *testing.T, p *Page, path string, into any) (code int, body string) {
	t.Helper()
	mux, w := http.NewServeMux(), httptest.NewRecorder()
	for pattern, h := range p.Routes() {
		mux.Handle(pattern, h)
	}
	mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	body = w.Body.String()
	if into != nil {
		if err := json.Unmarshal([]byte(body), into); err != nil {
			t.Fatalf("%s: %v: %s", path, err, body)
		}
	}
	return w.Code, body
}

// The page lists the jobs and versions that compete to serve a model, even if that model has no job of its own.
func TestStateListsContenders(t *testing.T) {
	c := newCluster()
	c.contenders = []wire.Contender{
		{Model: "clicks", Kind: wire.ContenderRival, Name: "wide", Recent: &wire.Quality{Rows: 500, Unit: "RMSE", Loss: 0.25}},
		{Model: "churn", Kind: wire.ContenderImport, Name: "churn.json", Version: 1, Serves: true},
	}
	var st State
	get(t, New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }}), "/page/state", &st)
	if len(st.Models) != 2 || len(st.Models[0].Tables["contenders"]) != 1 || st.Models[0].Tables["contenders"][0][3] != "RMSE 0.25" || st.Models[1].Serves != "version 1" {
		t.Errorf("%+v", st.Models)
	}
}

func TestStateListsJobsAndMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // use a fake clock, because cache entries expire with time
		c := newCluster()
		p := New(Config{Node: NodeInfo{ID: "n1"}, Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true, Predictions: true} }})
		var st State
		for range 3 {
			if code, body := get(t, p, "/page/state", &st); code != http.StatusOK {
				t.Fatal(body)
			}
		}
		if c.calls["jobs"] != 1 {
			t.Errorf("three requests within a second called the trainer %d times", c.calls["jobs"])
		}
		m := st.Models[0]
		if m.Serves != "version 4" || m.Behind != 43 || !reflect.DeepEqual(m.Figures, c.jobs[0].Figures) || len(m.Waits) != 1 {
			t.Errorf("the model: %+v", m)
		}
		if len(st.Members) != 2 || !st.Members[0].Here || st.Members[0].Behind != 3 || st.Members[1].Behind != 40 || !st.Members[1].Leaving || len(st.Members[0].Does) != 2 {
			t.Errorf("the members: %+v", st.Members)
		}
		if len(st.Wrong) != 0 {
			t.Errorf("a healthy cluster has problems: %+v", st.Wrong)
		}
		var all []Version
		get(t, p, "/page/versions/clicks", &all)
		if len(all) != 2 || all[0].Number != 5 || all[0].Decision != "under test" || all[0].Reason != "10 of 1,000 rows" || !all[1].Serves || all[1].Evidence[0].Name != "fresh_rows" {
			t.Errorf("the versions: %+v", all)
		}
	})
}

// A client that may not list jobs does not see them on the page either.
func TestStateKeepsToRights(t *testing.T) {
	c := newCluster()
	p := New(Config{Node: NodeInfo{ID: "n1"}, Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Predictions: true} }})
	var st State
	_, body := get(t, p, "/page/state", &st)
	if strings.Contains(body, "clicks") || len(st.Members) != 0 || st.Limits == "" || len(c.calls) != 0 {
		t.Errorf("a client gets %s", body)
	}
}

// The state names no model outside the caller's scope, and filtering it does not change what other callers see.
func TestStateKeepsToScope(t *testing.T) {
	c := newCluster()
	c.jobs = append(c.jobs, jobs.Status{Job: "shop", Model: "shop", State: tidemill.JobRunning})
	c.contenders = []wire.Contender{{Model: "churn", Kind: wire.ContenderImport}}
	rights := ViewerRights{Jobs: true, Model: func(name string) bool { return name == "shop" }}
	p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return rights }})
	var st State
	if _, body := get(t, p, "/page/state", &st); strings.Contains(body, "clicks") || strings.Contains(body, "churn") || len(st.Models) != 1 {
		t.Errorf("a caller limited to shop gets %s", body)
	}
	rights.Model = nil
	_, state := get(t, p, "/page/state", &st)
	if len(st.Models) != 3 || st.Models[0].Name != "clicks" {
		t.Errorf("a caller without limits gets %s", state)
	}
}

func TestUnreachableTrainerIsReported(t *testing.T) {
	c := newCluster()
	c.err = fmt.Errorf("dial 10.1.2.3:7947: %w", tidemill.ErrUnavailable)
	p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }})
	var st State
	get(t, p, "/page/state", &st)
	if len(st.Wrong) != 1 || strings.Contains(st.Wrong[0].What, "10.1") || !strings.Contains(st.Wrong[0].What, "does not answer") {
		t.Errorf("%+v", st.Wrong)
	}
	c.err = errors.New("a secret")
	if code, body := get(t, p, "/page/versions/clicks", nil); code != http.StatusServiceUnavailable || strings.Contains(body, "secret") {
		t.Errorf("%d %s", code, body)
	}
}

func TestProblems(t *testing.T) {
	job := jobs.Status{Problems: []jobs.Problem{
		{Severity: jobs.SeverityError, Title: "Paused", What: "too many bad rows", Remedy: "Resume it."},
		{Severity: jobs.SeverityNotice, Title: "Behind", What: "7 rows wait", Remedy: "Add workers."},
	}}
	want := []Problem{
		{Model: "m", Title: "Paused", What: "Too many bad rows", Do: "Resume it."},
		{Model: "m", Title: "Behind", What: "7 rows wait", Do: "Add workers.", Minor: true},
	}
	if got := jobProblems(&job, "m"); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	refused := servingProblems(&Model{Name: "m", Traffic: &TrafficRates{Seconds: 9, Answered: 90, Refused: 10}}, "")
	if len(refused) != 1 || !strings.Contains(refused[0].What, "10 %") {
		t.Errorf("%+v", refused)
	}
	if got := servingProblems(&Model{Traffic: &TrafficRates{Seconds: 9, Answered: 90}}, "its files are damaged"); len(got) != 1 || !strings.Contains(got[0].What, "damaged") {
		t.Errorf("%+v", got)
	}
}

func TestRatesAreOfTheLastMinute(t *testing.T) {
	var p trafficMeter
	at := time.Unix(1000, 0)
	if r := p.rates(at, serving.Traffic{Answered: 1000}); r.Seconds != 0 || r.Altogether != 1000 {
		t.Errorf("at first: %+v", r)
	}
	traffic := serving.Traffic{Answered: 1000}
	var r *TrafficRates
	for range 300 { // five minutes at ten requests per second: nine take less than 50 µs, and one less than 200 µs
		at = at.Add(time.Second)
		traffic.Answered += 10
		traffic.Latency[0] += 9
		traffic.Latency[2]++
		r = p.rates(at, traffic)
	}
	if r.Answered != 10 || r.Seconds < 59 || r.Seconds > 61 || r.Median > 0.05 || r.Slow < 0.1 || r.Slow > 0.2 || len(p.traffic) > 62 {
		t.Errorf("%+v, %d samples kept", r, len(p.traffic))
	}
}

func TestCatchUpTime(t *testing.T) {
	at := time.Unix(1000, 0)
	for _, c := range []struct {
		examples, from, to int64
		want               float64
	}{{1000, 50_000, 40_000, 80}, {1000, 50_000, 60_000, -1}, {1000, 0, 0, 0}, {100_000, 10, 90, 0}} {
		var p trafficMeter
		p.secondsToClearBacklog(at, 0, c.from)
		if got := p.secondsToClearBacklog(at.Add(20*time.Second), c.examples, c.to); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// Charts show the cluster's current state, and repeated requests are answered from the cache.
func TestCharts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // use a fake clock, because cache entries expire with time
		c := newCluster()
		c.judged = history.Judged{Model: "clicks", Versions: []history.Version{{Number: 4, Examples: 800, Made: 1e12}}}
		p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }})
		for _, query := range []string{"", "?width=343&offset=60", "?width=-5&offset=99999999", "?width=x"} {
			code, body := get(t, p, "/page/charts/clicks"+query, nil)
			if code != http.StatusOK || !strings.Contains(body, "<td>4<td>0.3<td>0.31<td>0.6<") || !strings.Contains(body, "Now: 43.") {
				t.Errorf("%q: %d %.500s", query, code, body)
			}
		}
		if n := c.calls["judgedclicks"]; n != 1 {
			t.Errorf("the judge was asked %d times", n)
		}
		for range 3 {
			if code, body := get(t, p, "/page/matters/clicks?width=500", nil); code != http.StatusOK || !strings.Contains(body, ">city</text>") || !strings.Contains(body, "UTC with version 3") {
				t.Errorf("importance: %d %.300s", code, body)
			}
		}
		if n := c.calls["mattersclicks"]; n != 1 {
			t.Errorf("importance was measured %d times", n)
		}
		if code, _ := get(t, p, "/page/charts/..%2Fx", nil); code != http.StatusServiceUnavailable {
			t.Errorf("an invalid name: %d", code)
		}
	})
}

// The page is one document with all style sheets and scripts. Its policy allows them, and it loads no external resources.
func TestPageStandsAlone(t *testing.T) {
	p := New(Config{Cluster: newCluster(), History: newCluster(), Sees: func(*http.Request) ViewerRights { return ViewerRights{} }})
	w := httptest.NewRecorder()
	p.Routes()["/{$}"](w, httptest.NewRequest(http.MethodGet, "/", nil))
	index, allowed := w.Body.String(), w.Header().Get("Content-Security-Policy")
	rest := strings.ReplaceAll(index, "http://www.w3.org/2000/svg", "")
	if found := regexp.MustCompile(`://|@import|<script src|rel="stylesheet"`).FindString(rest); found != "" {
		t.Errorf("the page refers to another resource: it has %q", found)
	}
	inline := map[string]string{}
	for extension, tag := range map[string]string{".css": "style", ".js": "script"} {
		_, text, _ := strings.Cut(index, "<"+tag+">")
		text, _, _ = strings.Cut(text, "</"+tag)
		inline[extension] = text
		hash := sha256.Sum256([]byte(text))
		if want := tag + "-src 'sha256-" + base64.StdEncoding.EncodeToString(hash[:]) + "'"; !strings.Contains(allowed, want) {
			t.Errorf("the policy %q lacks %q", allowed, want)
		}
	}
	files, err := fs.Glob(static, "static/*s")
	if err != nil || len(files)+1 != len(styleSheets)+len(scripts) {
		t.Errorf("the page has %q and %q, want charts.css and %q: %v", styleSheets, scripts, files, err)
	}
	for _, name := range slices.Concat(styleSheets, scripts) {
		code, body := get(t, p, "/page/"+name, nil)
		if code != http.StatusOK || len(body) < 1000 || !strings.Contains(inline[filepath.Ext(name)], body) {
			t.Errorf("%s is missing, or not whole in the page: %d, %d bytes", name, code, len(body))
		}
	}
	for _, path := range []string{"/page/..%2F..%2Fsecret", "/page/..%2Fstatic%2Fscript.js", "/page/none.js", "/page/index.html"} {
		if code, _ := get(t, p, path, nil); code != http.StatusNotFound {
			t.Errorf("%s: %d", path, code)
		}
	}
}
