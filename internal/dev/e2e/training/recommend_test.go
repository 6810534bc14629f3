package training

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

const playsHeader = "id,ts,user,item\n"

func playLine(id int, user, item string) string {
	return fmt.Sprintf("%d,%s,%s,%s\n", id, time.Date(2020, 1, 1, 0, id, 0, 0, time.UTC).Format(time.RFC3339), user, item)
}

// plays returns the first n rows of a log in which user uN mostly plays item iN, as CSV.
func plays(n int) []byte {
	text := []byte(playsHeader)
	for id := range n {
		r := rand.New(rand.NewPCG(uint64(id), 3))
		user := r.IntN(20)
		item := user
		if r.IntN(5) == 0 {
			item = r.IntN(50)
		}
		text = append(text, playLine(id, fmt.Sprint("u", user), fmt.Sprint("i", item))...)
	}
	return text
}

func recommendJob(model, topic, keys string) []byte {
	return fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nrecommend: {column: item, by: [user]}\n%s\n", model, topic, keys)
}

// bestItem returns the first item that a model serves for a user, and its reason. Both are empty if nothing serves.
func bestItem(t *testing.T, s *e2e.System, model, user string) (item, why string) {
	t.Helper()
	_, text := post(t, s, "/v1/models/"+model+":predict", fmt.Sprintf(`{"instances": [{"user": %q}]}`, user))
	var answer struct {
		Predictions []struct{ Items, Why []string }
	}
	if json.Unmarshal(text, &answer) != nil || len(answer.Predictions) == 0 || len(answer.Predictions[0].Items) == 0 {
		return "", ""
	}
	return answer.Predictions[0].Items[0], answer.Predictions[0].Why[0]
}

// awaitLastVersion waits until a job has finished and its last version is the champion.
func awaitLastVersion(s *e2e.System, model string) {
	s.Finish(model)
	s.Until("the last version serves", func() bool {
		all := s.Versions(model)
		return len(all) > 0 && all[len(all)-1].Serves
	})
}

// The bits depend neither on the partitions nor on a restart.
func TestRecommendIsReproducible(t *testing.T) {
	t.Parallel()
	const n, train = 3000, "train: {until_end: true, snapshot: {every: 512 rows, keep: 100}}"
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("one", 1, plays(n))
	s.Produce("many", 16, plays(n))
	s.Submit(e2e.Parse(t, recommendJob("one", "one", train), nil))
	one := s.Finish("one")
	s.Submit(e2e.Parse(t, recommendJob("many", "many", train), nil))
	s.Until("a snapshot", func() bool { return s.Status("many").SnapshotExamples > 0 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{Slots: 2})
	if many := s.Finish("many"); many.Digest != one.Digest || many.Examples != n {
		t.Errorf("with 16 partitions and a restart: %v after %d rows; with one: %v", many.Digest, many.Examples, one.Digest)
	}
	s.CheckRebuild("many")
}

// Events change the answer for their user, without a new version.
func TestEventsChangeRecommendations(t *testing.T) {
	t.Parallel()
	const n = 2048
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	s.Produce("plays", 1, plays(n))
	s.Submit(e2e.Parse(t, recommendJob("plays", "plays", "train: {until_end: true}"), nil))
	awaitLastVersion(s, "plays")
	s.Until("a new user gets a popular item", func() bool {
		_, why := bestItem(t, s, "plays", "new")
		return why == "popular"
	})
	s.Add("plays", playsHeader+playLine(n, "new", "i44"))
	s.Until("the user's own item", func() bool {
		item, why := bestItem(t, s, "plays", "new")
		return item == "i44" && why == "seen before"
	})
}

// On the model's topic a row gets the items for the history before it. On another topic it gets those for the user's history in the
// model's topic, however old that is. A copy of an event is not in its own history.
func TestRecommendInPipes(t *testing.T) {
	t.Parallel()
	const n = 2000
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("plays", 1, append(plays(n), playLine(n, "new", "i44")+playLine(n+1, "new", "i45")...))
	s.Submit(e2e.Parse(t, recommendJob("plays", "plays", "train: {until_end: true}"), nil))
	awaitLastVersion(s, "plays")
	submit := func(statement string) error {
		_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "pipe.sql"})
		return err
	}
	wantRows := func(target, query string, read int64, want ...string) {
		t.Helper()
		if err := submit("INSERT INTO " + target + " " + query); err != nil {
			t.Fatal(err)
		}
		s.Until("all rows are scored", func() bool { return s.Status(target).Examples == read })
		got := s.Rows(target, "user", "next_items", "next_why")
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s gives %q, want %q", query, got, want)
		}
	}

	s.Produce("visits", 3, []byte("user,wanted\nu3,1\nu7,1\nu8,0\n"))
	wantRows("visited", `SELECT user, wanted AS "(top)", PREDICT(plays) AS next FROM visits`, 3,
		`u3,["i3"],["seen before"]`, `u7,["i7"],["seen before"]`, "u8,(null),(null)")
	wantRows("played", fmt.Sprintf(`SELECT user, 1 AS "(top)", PREDICT(plays) AS next FROM plays WHERE id = %d`, n+1), n+2, `new,["i44"],["seen before"]`)

	s.Produce("copy", 2, []byte(playsHeader+playLine(n+1, "new", "i45")))
	wantRows("copied", `SELECT user, 1 AS "(top)", PREDICT(plays) AS next FROM copy`, 1, `new,["i44"],["seen before"]`)

	s.Produce("numbered", 1, []byte("user\n3\n"))
	s.Produce("anonymous", 1, []byte("page\nhome\n"))
	for query, want := range map[string]string{
		"SELECT PREDICT(plays) AS next FROM numbered":                    "where model plays finds its histories",
		"SELECT PREDICT(plays) AS next FROM anonymous":                   `needs the column "user"`,
		`SELECT 'i3' AS "(exclude)", PREDICT(plays) AS next FROM visits`: `column "(exclude)" is text`,
	} {
		if err := submit("INSERT INTO refused " + query); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", query, err, want)
		}
	}
}

// The advice for an item that is too long keeps what the job has learned.
func TestWarmStartWithLongerItems(t *testing.T) {
	t.Parallel()
	const n = 2000
	long := strings.Repeat("x", 40)
	job := func(maxBytes int) []byte {
		const history = "time: {column: ts}\ncolumns: [{name: history, recent: item, by: [user], n: 256, within: 365d, max_bytes: %d}]\ntrain: {until_end: true}"
		return recommendJob("plays", "plays", fmt.Sprintf(history, maxBytes))
	}
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	s.Produce("plays", 1, plays(n))
	s.Submit(e2e.Parse(t, job(24), nil))
	awaitLastVersion(s, "plays")
	from := fmt.Sprint("plays@", s.Status("plays").Champion)
	s.Add("plays", playsHeader+playLine(n, "new", long)+playLine(n+1, "new", long))

	if _, err := s.SubmitWarmStart(e2e.Parse(t, job(8), nil), from, true); err == nil || !strings.Contains(err.Error(), "cannot hold all learned items") {
		t.Errorf("with fewer bytes: %v", err)
	}
	larger := e2e.Parse(t, []byte(strings.Replace(string(job(64)), "model: plays", "model: longer", 1)+"gate: {mode: \"off\"}\n"), nil)
	if _, err := s.SubmitWarmStart(larger, from, false); err != nil {
		t.Fatal(err)
	}
	awaitLastVersion(s, "longer")
	for user, want := range map[string]string{"new": long, "u3": "i3"} {
		s.Until("item "+want, func() bool {
			item, _ := bestItem(t, s, "longer", user)
			return item == want
		})
	}
}
