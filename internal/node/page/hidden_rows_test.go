package page

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

func TestValuesOfRowsNeedTheRightToTheirTopic(t *testing.T) {
	for topic, visible := range map[string]bool{"views": true, "other": false} {
		c := newCluster()
		j := &c.jobs[0]
		j.Topic, j.Reason = "views", `"person-7" is not a number`
		j.Served.Series = &tidemill.SeriesErrors{Worst: []tidemill.SeriesError{{Key: "person-7"}}}
		j.Served.Slices = []tidemill.Slice{{Column: "user", Value: "person-7"}}
		j.Problems = []jobs.Problem{{Kind: jobs.ProblemPaused, What: j.Reason}, {Kind: jobs.ProblemBehind, What: "rows have waited"}}
		p := New(Config{Cluster: c, History: c, Sees: func(*http.Request) ViewerRights {
			return ViewerRights{Jobs: true, Rows: func(name string) bool { return name == topic }}
		}})
		if _, body := get(t, p, "/page/state", nil); strings.Contains(body, "person-7") != visible || !strings.Contains(body, "Rows have waited") {
			t.Errorf("with the right to %s: %s", topic, body)
		}
		routes := []string{"curves"}
		if !visible {
			routes = append(routes, "incidents", "drift")
		}
		for _, route := range routes {
			if code, _ := get(t, p, "/page/"+route+"/clicks", nil); (code == http.StatusOK) != visible {
				t.Errorf("with the right to %s, %s has status %d", topic, route, code)
			}
		}
	}
}
