package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/node"
)

// The finding for a nearly full stream names the topic that retains the most, the reason, and the commands that free
// the space.
func TestFullStreamNamesTheTopic(t *testing.T) {
	for _, c := range []struct {
		stored  int
		metrics string
		status  Status
		detail  string
		remedy  string
	}{
		{50, "", OK, "50.0 of 100.0 MiB", ""},
		{85, `tidemill_topic_stay_bytes{job="",topic="log"} 7e7` + "\n" + `tidemill_topic_stay_bytes{job="j",topic="t"} 1e6`, Warn, "topic log keeps 66.8 MiB, since no job has read them", "tidemill topic log --keep room"},
		{99, `tidemill_topic_stay_bytes{job="slow",topic="t"} 9e7`, Fail, "job slow has yet to train", "tidemill job slow cancel"},
		{99, "", Fail, "refused", "--max-disk"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "tidemill_stream_stored_bytes %d\ntidemill_stream_bound_bytes %d\n%s\n", c.stored<<20, 100<<20, c.metrics)
		}))
		e := &checker{running: true, info: node.Info{HTTP: strings.TrimPrefix(s.URL, "http://")}}
		e.checkTopicSpace(t.Context())
		s.Close()
		if len(e.found) != 1 || e.found[0].Status != c.status || !strings.Contains(e.found[0].Detail, c.detail) || !strings.Contains(e.found[0].Remedy, c.remedy) {
			t.Errorf("%d MiB: %+v", c.stored, e.found)
		}
	}
}
