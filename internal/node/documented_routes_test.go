package node

import (
	"cmp"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/serving"
)

// The manual's page of HTTP routes is made from a table. That table has each route that a node registers, and no other.
func TestTheManualListsEveryRoute(t *testing.T) {
	registered := map[string]bool{} // the keys have the form "METHOD PATH PERMISSION"
	for _, p := range predictionProtocols(nil) {
		for _, r := range p.Routes {
			permission := string(r.Verb)
			if r.Verb == serving.Consult {
				permission = "describe or predict"
			}
			registered[r.Method+" "+r.Path+" "+permission] = true
		}
	}
	// These patterns name no method, and authorizeHTTPRequest chooses the permission.
	special := map[string]string{
		appendRoute:  http.MethodPost + " " + appendRoute + " produce",
		profileRoute: http.MethodGet + " " + profileRoute + " profile",
		healthRoute:  healthRoute + " none",
	}
	for pattern := range (&Node{}).routes() {
		path := strings.NewReplacer("{$}", "", "...", "").Replace(pattern)
		registered[cmp.Or(special[pattern], http.MethodGet+" "+path+" watch")] = true
	}

	const file = "docs/site/routes.tsv"
	table, err := os.ReadFile("../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	_, rows, _ := strings.Cut(string(table), "\n")
	for row := range strings.Lines(rows) {
		cells := strings.Split(row, "\t")
		if len(cells) != 5 {
			t.Fatalf("%s: a row needs 5 cells: %q", file, row)
		}
		route := strings.Join(cells[1:4], " ")
		if !registered[route] {
			t.Errorf("%s lists %q twice, or no node registers it", file, route)
		}
		delete(registered, route)
	}
	for route := range registered {
		t.Errorf("%s lacks %q", file, route)
	}
}
