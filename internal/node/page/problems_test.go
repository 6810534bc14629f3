package page

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

func titles(problems []Problem) string {
	var all []string
	for _, p := range problems {
		all = append(all, p.Title)
	}
	return strings.Join(all, ", ")
}

func seesAll(*http.Request) ViewerRights { return ViewerRights{Jobs: true} }

// The page names the part that has failed, whether or not its node may ask the trainer.
func TestThePartThatFailed(t *testing.T) {
	for _, c := range []struct {
		refuses      bool
		list, leader error
		want         string
	}{
		{refuses: true, list: tidemill.ErrDenied},
		{refuses: true, list: tidemill.ErrDenied, leader: tidemill.ErrNotReady, want: "No trainer"},
		{refuses: true, list: tidemill.ErrDenied, leader: context.DeadlineExceeded, want: "No stream"},
		{list: tidemill.ErrNotReady, leader: tidemill.ErrNotReady, want: "No trainer"},
		{list: tidemill.ErrUnavailable, want: "No trainer"},
		{list: tidemill.ErrUnavailable, leader: tidemill.ErrUnavailable, want: "No stream"},
		{list: context.DeadlineExceeded, want: "No job list"},
	} {
		trainer := newCluster()
		trainer.err = c.list
		p := New(Config{Cluster: trainer, History: trainer, Sees: seesAll, TrainerRefuses: c.refuses, Leader: func(context.Context) error { return c.leader }})
		var st State
		get(t, p, "/page/state", &st)
		if titles(st.Wrong) != c.want || (st.Limits != "") != c.refuses || len(trainer.calls) > 1 {
			t.Errorf("%+v: %+v after the calls %v", c, st, trainer.calls)
		}
	}
}

func TestRoutesOfANodeThatMayNotAskTheTrainer(t *testing.T) {
	p := New(Config{Sees: seesAll, TrainerRefuses: true})
	for _, route := range []string{"versions", "charts", "curves", "matters", "settings", "incidents"} {
		if code, body := get(t, p, "/page/"+route+"/clicks", nil); code != http.StatusServiceUnavailable || !strings.Contains(body, "page of a node with role trainer") {
			t.Errorf("%s: %d %s", route, code, body)
		}
	}
}

func TestCertificateThatExpiresSoon(t *testing.T) {
	for days, want := range map[int]string{13: "Certificate", 15: ""} {
		var st State
		expiry := func() (time.Time, bool) { return time.Now().AddDate(0, 0, days), true }
		get(t, New(Config{Sees: seesAll, TrainerRefuses: true, Expiry: expiry}), "/page/state", &st)
		if titles(st.Wrong) != want {
			t.Errorf("in %d days: %+v", days, st.Wrong)
		}
	}
}

func TestAnUnreadStoreIsNoFailureToLoad(t *testing.T) {
	if got := servingProblems(&Model{Name: "m"}, errtext.UnreadStore+": timed out"); titles(got) != "No store" {
		t.Errorf("%+v", got)
	}
}
