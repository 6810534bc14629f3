package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/job/spec"
)

// testIncidentsPage checks in a real browser that a model's page lists incidents, opens one, filters them by key, and shows a row's markup as text.
func testIncidentsPage(t *testing.T, n *liveNode) {
	const markup = "<img src=x onerror=alert(1)>"
	attackers := map[int]string{300: markup, 600: "eve"}
	rows, at := []byte("ts,user,action\n"), firstRowTime()
	for i := range 900 {
		at = at.Add(20 * time.Minute)
		rows = fmt.Appendf(rows, "%s,u%d,login\n", at.Format(time.RFC3339), i%7)
		for k := 1; k <= 100 && attackers[i] != ""; k++ {
			rows = fmt.Appendf(rows, "%s,%s,<img src=y>\n", at.Add(time.Duration(k)*time.Second).Format(time.RFC3339), attackers[i])
		}
	}
	n.produce("attacked", rows)
	job, err := spec.Parse([]byte("model: attacked\nstream: {topic: attacked}\nanomalies: {by: [user]}\ntrain: {until_end: true}\n"), "attacked.yaml")
	if err != nil {
		t.Fatal(err)
	}
	n.submit(job)
	n.finish("attacked")

	var saw struct {
		All, Filtered, Problems []string
		Opened                  string
		Images, Wide            int
	}
	runBrowser(t, n, &saw, "incidents.mjs", "attacked", "EVE")
	for _, want := range []string{"100 rows", "The usual peak is 1 row", "× <img src=y>", `Z action="<img src=y>"`} {
		if !strings.Contains(saw.Opened, want) {
			t.Errorf("the open incident lacks %q: %s", want, saw.Opened)
		}
	}
	if !slices.Contains(saw.All, `user "`+markup+`"`) || !slices.Equal(saw.Filtered, []string{`user "eve"`}) || saw.Images > 0 || saw.Wide > 320 || len(saw.Problems) > 0 {
		t.Errorf("%+v", saw)
	}
}
