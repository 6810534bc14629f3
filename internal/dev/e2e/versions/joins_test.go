package versions

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

const joinedModel = `CREATE MODEL %s WITH (architecture.kind = 'logistic') AS
SELECT o.amount, %s, o.y AS label FROM orders o LEFT JOIN people c ON c.id = o.customer`

// addOrders fills the topics people and orders. The age of a person is its id, and older people order differently.
func addOrders(s *e2e.System) {
	people, orders := "id,age,score,plan\n", "customer,amount,y\n"
	for id := range 80 {
		people += fmt.Sprintf("%d,%[1]d,0.5,plan%d\n", id, id%3)
	}
	for i := range 800 {
		orders += fmt.Sprintf("%d,%d.5,%d\n", i*7%80, i%30, i*7%80/40)
	}
	s.Add("people", people)
	s.Add("orders", orders)
}

func submitStatement(s *e2e.System, statement, rivalOf string) jobs.SubmitStatus {
	s.T.Helper()
	st, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "job.sql", UntilEnd: true, RivalOf: rivalOf})
	if err != nil {
		s.T.Fatal(err)
	}
	s.Finish(st.Job)
	return st
}

// Only a client that may read a table sees its values, or columns that are computed from them.
func TestJoinedValuesNeedPermission(t *testing.T) {
	t.Parallel()
	rules := filepath.Join(t.TempDir(), "access.jsonl")
	text := fmt.Sprintf(`{"name": "shop", "token": %q, "may": ["predict", "describe"]}
{"name": "other", "token": %q, "may": ["predict", "read", "produce"], "topics": ["orders"]}
{"name": "analyst", "token": %q, "may": ["predict", "read"], "topics": ["peo*"]}`, access.Hash("shop"), access.Hash("other"), access.Hash("analyst"))
	if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0", Access: rules})
	addOrders(s)
	submitStatement(s, fmt.Sprintf(joinedModel, "m", "c.plan, c.age * 2 AS twice, o.amount + 1 AS more"), "")
	s.Until("the model serves", func() bool { return s.Serving().Live("m") > 0 })

	for output, want := range map[string]any{"c.plan": "plan1", "c.age": 7.0, "twice": 14.0, "more": 3.0} {
		for _, token := range []string{"shop", "other", "analyst"} {
			r := e2e.OutputRequest{
				Addr: s.Info().HTTP, Model: "m", Token: token, Columns: map[string][]any{"customer": {"7"}, "amount": {"2"}}, Outputs: []string{"prediction", output},
			}
			got, err := r.Send(s.Ctx)
			if token != "analyst" && output != "more" {
				if err == nil || !strings.HasPrefix(err.Error(), "403") || !strings.Contains(err.Error(), "people") {
					t.Errorf("%s asks for %s: %v, %v", token, output, got, err)
				}
			} else if err != nil || got[output][0] != want {
				t.Errorf("%s asks for %s: %v, %v", token, output, got, err)
			}
		}
	}
}

// A rival, a job file on the joined topic and an imported model look the columns up too. The table stays until the last of them is deleted.
func TestOtherModelsOnJoinedRows(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	addOrders(s)
	submitStatement(s, fmt.Sprintf(joinedModel, "m", "c.plan"), "")
	submitStatement(s, fmt.Sprintf(joinedModel, "rival", "c.age"), "m")
	submitStatement(s, `{model: file, stream: {topic: m.rows}, label: {column: y}, architecture: {kind: logistic}, gate: {mode: "off"}}`, "")
	imports(s, "imported", "sklearn_forest.onnx", control.Import{Topic: "m.rows", Label: "y", Columns: []string{"amount", "c.age", "c.score"}, Positive: "attack"})
	s.Promote("imported", 1, "to try it")
	models := []string{"rival", "file", "imported"}

	for _, age := range []float64{7, 70} {
		s.Add("people", fmt.Sprintf("id,age,score,plan\n7,%v,0.5,plan1\n", age))
		for _, model := range models {
			r := e2e.OutputRequest{Addr: s.Info().HTTP, Model: model, Columns: map[string][]any{"customer": {"7"}, "amount": {"2"}}, Outputs: []string{"prediction", "c.age"}}
			s.Until(model+" serves", func() bool { return s.Serving().Live(model) > 0 })
			s.Until(model+" has the new age", func() bool {
				got, err := r.Send(s.Ctx)
				if err != nil {
					t.Fatal(model, err)
				}
				return got["c.age"][0] == age
			})
		}
	}

	conn, err := rpc.Dial(s.Info().RPC, rpc.ClientConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	deleteTable := func() error {
		_, err := topicspb.NewTopicsClient(conn).Delete(s.Ctx, &topicspb.TopicRequest{Topic: "people"})
		return err
	}
	for _, model := range append(models, "m") {
		if err := deleteTable(); err == nil || !strings.Contains(err.Error(), "delete model") {
			t.Errorf("before %s is deleted: %v", model, err)
		}
		if model != "imported" {
			if _, err := s.Jobs().Delete(s.Ctx, control.DeletesJob, model, false, "tester"); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Jobs().Delete(s.Ctx, control.DeletesModel, model, false, "tester"); err != nil {
			t.Fatal(err)
		}
	}
	if err := deleteTable(); err != nil {
		t.Error(err)
	}
}

// A label over the events' own topic says whether the user stays away, with each kind of bound.
func TestChurn(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	const hours = 600
	users, visits := make([][2]int, hours), "id,user,ts\n"
	for h := range users {
		for k := range users[h] {
			users[h][k] = r.IntN(1 + r.IntN(30))
			visits += fmt.Sprintf("%d,u%d,%s\n", 2*h+k, users[h][k], time.Unix(1_770_000_000+3600*int64(h), 0).UTC().Format(time.RFC3339))
		}
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Add("visits", visits)
	for name, c := range map[string]struct {
		bounds      string
		first, last int // in hours after the visit
	}{
		"strict": {"n.ts > v.ts AND n.ts <= v.ts + INTERVAL '1' DAY", 1, 24},
		"later":  {"n.ts >= v.ts + INTERVAL '6' HOUR AND n.ts < v.ts + INTERVAL '1' DAY", 6, 23},
	} {
		submitStatement(s, fmt.Sprintf(`CREATE MODEL %s WITH (architecture.kind = 'logistic', gate.mode = 'off') AS
			SELECT v.user, NOT EXISTS (SELECT 1 FROM visits n WHERE n.user = v.user AND %s) AS label FROM visits v`, name, c.bounds), "")
		var want []string
		for h := range hours - c.last {
			for k, user := range users[h] {
				returns := slices.ContainsFunc(users[h+c.first:h+c.last+1], func(u [2]int) bool { return slices.Contains(u[:], user) })
				want = append(want, fmt.Sprintf("%d,%v", 2*h+k, !returns))
			}
		}
		got := s.Rows(name+".rows", "id", "label")
		if len(got) > len(want) || len(got) < len(want)-4 || !slices.Equal(got, want[:len(got)]) {
			t.Errorf("%s: got %d rows %v, want %d rows %v", name, len(got), got, len(want), want)
		}
	}
}
