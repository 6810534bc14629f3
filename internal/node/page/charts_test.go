package page

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

func TestTimeRange(t *testing.T) {
	c := newCluster()
	ago := func(d time.Duration) int64 { return time.Now().Add(-d).UnixMilli() }
	c.judged.Versions = []history.Version{{Number: 3, Examples: 333, Made: ago(5 * time.Hour)}, {Number: 4, Examples: 777, Made: ago(30 * time.Minute)}}
	p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }})
	for timeRange, want := range map[string][2]bool{"all": {true, true}, "6h": {true, true}, "1h": {false, true}, "5m": {false, false}} {
		code, body := get(t, p, "/page/charts/clicks?range="+timeRange, nil)
		got := [2]bool{strings.Contains(body, "<td>333<"), strings.Contains(body, "<td>777<")}
		if code != http.StatusOK || got != want || strings.Contains(body, "No version was trained") == want[1] {
			t.Errorf("range %s: status %d, versions shown %v, want %v", timeRange, code, got, want)
		}
	}
	for _, bad := range []string{"soon", "-1h", "0s"} {
		if code, _ := get(t, p, "/page/charts/clicks?range="+bad, nil); code != http.StatusBadRequest {
			t.Errorf("range %s: status %d", bad, code)
		}
	}
}

// A request for the page's state starts no evaluation. A request for the curves starts an evaluation, whose result is
// cached.
func TestCurvesAreComputedOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // use a fake clock, because cache entries expire with time
		c := newCluster()
		p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }})
		get(t, p, "/page/state", nil)
		if len(c.calls) != 3 {
			t.Errorf("the state needs the commands %v", c.calls)
		}
		if code, body := get(t, p, "/page/curves/clicks", nil); code != http.StatusOK || !strings.Contains(body, "too few rows") {
			t.Errorf("without rows: %d %s", code, body)
		}
		half := 0.5
		c.evaluation = &history.Evaluation{Version: 3, Result: evalmetrics.Result{Rows: 1200, PositiveRate: &half}, Curve: evalmetrics.Curve{{Recall: 1}}}
		retry.Sleep(t.Context(), 2*errorTTL)
		for range 3 {
			if _, body := get(t, p, "/page/curves/clicks", nil); !strings.Contains(body, "Version 3 on 1,200 rows") || !strings.Contains(body, "ROC curve") {
				t.Errorf("%.300s", body)
			}
		}
		if n := c.calls["curves"+"clicks"]; n != 2 {
			t.Errorf("%d evaluations, want 2", n)
		}
	})
}

func TestDrift(t *testing.T) {
	p := New(Config{Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }, Judging: func(_ context.Context, model string) (*wire.JudgeStatus, error) {
		if model != "clicks" {
			return nil, nil
		}
		return &wire.JudgeStatus{Distributions: []wire.DriftBeforeAndAfter{
			{Column: "city", Bins: []string{"<b>", "Oslo"}, Reference: []float64{0.25, 0.75}, Recent: []float64{1, 0}, RecentRows: 200},
		}}, nil
	}})
	if _, body := get(t, p, "/page/drift/clicks", nil); strings.Count(body, "<td>&lt;b&gt;<td>25 %<td>100 %") != 1 || strings.Contains(body, "<b><") {
		t.Error(body)
	}
	if code, body := get(t, p, "/page/drift/other", nil); code != http.StatusOK || strings.Contains(body, "<figure") {
		t.Errorf("a model that is not judged: %d %s", code, body)
	}
}

func TestStateMarksPipes(t *testing.T) {
	c := newCluster()
	c.jobs = append(c.jobs, jobs.Status{Job: "ato.rows", Topic: "logins", State: tidemill.JobRunning, Pipe: &jobs.PipeStatus{Into: "ato.rows", Written: 7}})
	var st State
	get(t, New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }}), "/page/state?form=", &st)
	if m := st.Models; len(m) != 2 || m[0].Pipe != nil || m[0].Version != 4 || m[1].Pipe == nil || m[1].Pipe.Written != 7 || m[1].Topic != "logins" {
		t.Errorf("%+v", m)
	}
}

func TestStateListsLabelJoins(t *testing.T) {
	c := newCluster()
	c.jobs[0].LabelJoins = []jobs.LabelJoinStatus{{Pipe: "ato.rows", Waiting: 5, LeftOut: map[string]int64{"untimed": 3}}}
	var st State
	get(t, New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }}), "/page/state?form=clicks", &st)
	if j := st.Models[0].Tables["label-joins"]; len(j) != 1 || j[0][3] != "5" || j[0][4] != "3 rows without a time" {
		t.Errorf("%+v", j)
	}
}
