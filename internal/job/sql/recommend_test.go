package sql_test

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
)

const recommendOptions = "CREATE MODEL plays WITH (recommend.column = 'item', recommend.by = '[user]') AS "

func parseStatement(statement string) (*spec.Document, error) {
	t, err := sql.Translate([]byte(statement), "job.sql")
	if err != nil {
		return nil, err
	}
	return spec.Parse(t.YAML, "job.sql")
}

// The SELECT list of a model that recommends defines columns, and no features.
func TestRecommendTwins(t *testing.T) {
	const job = "model: plays\nstream: {topic: plays}\nrecommend: {column: item, by: [user]}\n"
	for query, keys := range map[string]string{
		"SELECT ts, user, item FROM plays":                               "",
		"SELECT LOWER(name) AS user, item FROM plays WHERE seconds > 30": "columns: [{name: user, expr: LOWER(name)}]\nwhere: seconds > 30\n",
		"SELECT MAX_BY(item, ts, 50) OVER (PARTITION BY user ORDER BY ts RANGE BETWEEN INTERVAL '30' DAY PRECEDING AND CURRENT ROW EXCLUDE CURRENT ROW) AS history FROM plays": "time: {column: ts}\ncolumns: [{name: history, recent: item, by: [user], n: 50, within: 30d}]\n",
	} {
		got, err := parseStatement(recommendOptions + query)
		if err != nil {
			t.Fatal(err)
		}
		want, err := spec.Parse([]byte(job+keys), "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		if got.Spec.Hash() != want.Spec.Hash() {
			t.Errorf("%s\n\nis not\n\n%s", spec.Write(got.Spec), spec.Write(want.Spec))
		}
	}
}

func TestRecommendRenamesNoColumn(t *testing.T) {
	if _, err := parseStatement(recommendOptions + "SELECT user, song AS item FROM plays"); err == nil || !strings.Contains(err.Error(), "no features to rename") {
		t.Errorf("got %v", err)
	}
}
