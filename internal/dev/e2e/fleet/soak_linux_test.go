package fleet

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// The soak has a bounded number of keys, and a minute of event time passes each second. Windows and counts therefore fill and
// expire early.
const (
	soakUsers      = 500
	soakMeters     = 10
	soakEventRate  = 300 // events per minute of event time
	soakHistory    = 10 * time.Hour
	soakTableLines = 12
)

var soakRoles = []string{"stream", "trainer", "ps", "worker", "serving"}

// soakStatements has a job for each task, with default settings. One has windows, and one a label join and a table.
var soakStatements = []string{
	`CREATE MODEL windows AS SELECT "user", app, amount, COUNT(*) OVER w AS n, SUM(amount) OVER w AS spent, y AS label FROM events
WINDOW w AS (PARTITION BY "user" ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)`,
	`CREATE MODEL joined AS SELECT e.app, e.amount, u.tier,
EXISTS (SELECT 1 FROM refunds r WHERE r.event = e.id AND r.ts BETWEEN e.ts AND e.ts + INTERVAL '30' MINUTE) AS label
FROM events e ASOF LEFT JOIN users u ON u.name = e."user" AND e.ts >= u.changed`,
	`CREATE MODEL odd WITH (anomalies.by = '[user]') AS
SELECT ts, app, amount FROM events`,
	`CREATE MODEL loads WITH (label.delay = '10m', time.column = 'ts',
series.by = '[meter]', series.step = '1m', series.periods = '[1h]') AS
SELECT meter, watts AS label FROM meters`,
	`CREATE MODEL amounts AS SELECT "user", app, amount AS label FROM events`,
	`CREATE MODEL apps WITH (recommend.column = 'app', recommend.by = '[user]') AS SELECT ts, "user", app FROM events`,
}

const soakPipe = `INSERT INTO alerts SELECT *, PREDICT(odd) AS odd FROM events QUALIFY odd_alert`

// soak sends the events and requests of TestSoak.
type soak struct {
	*fleet
	r      *rand.Rand
	events int
	client *http.Client
}

// post sends a body to a node, and returns the status and the answer.
func (s *soak) post(node, path, contentType string, body []byte) (int, string) {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "https://"+s.nodes[node].Info().HTTP+path, bytes.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("Content-Type", contentType)
	resp, err := s.client.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(answer)
}

// appendMinutes appends the rows of each minute in [from, to) to all topics.
func (s *soak) appendMinutes(from, to time.Time) {
	var users, events, refunds, meters bytes.Buffer
	for at := from; at.Before(to); at = at.Add(time.Minute) {
		ts := at.UTC().Format(time.RFC3339)
		fmt.Fprintf(&users, `{"name":"u%d","changed":%q,"tier":%q}`+"\n", s.r.IntN(soakUsers), ts, pick(s.r, "basic", "gold"))
		for range soakEventRate {
			s.events++
			user := s.r.IntN(soakUsers)
			app := (user + s.r.IntN(3)) % 8
			amount := math.Round(s.r.ExpFloat64()*float64(500+400*app))/100 + 0.25
			y := s.r.Float64() < amount/100
			fmt.Fprintf(&events, `{"id":%d,"ts":%q,"user":"u%d","app":"a%d","amount":%g,"y":%t}`+"\n", s.events, ts, user, app, amount, y)
			if y || refunds.Len() == 0 {
				fmt.Fprintf(&refunds, `{"event":%d,"ts":%q}`+"\n", s.events, ts)
			}
		}
		for m := range soakMeters {
			watts := float64(m+1) * (10 + 3*math.Sin(2*math.Pi*float64(at.Minute())/60) + s.r.NormFloat64())
			fmt.Fprintf(&meters, `{"ts":%q,"meter":"m%d","watts":%.2f}`+"\n", ts, m, watts)
		}
	}
	for topic, body := range map[string]*bytes.Buffer{"users": &users, "events": &events, "refunds": &refunds, "meters": &meters} {
		if status, answer := s.post("stream", "/v1/topics/"+topic+"/rows", "application/x-ndjson", body.Bytes()); status != http.StatusOK {
			s.t.Fatalf("append to %s: %d %s", topic, status, answer)
		}
	}
}

// askModels sends one request to each model, and returns the number of answers.
func (s *soak) askModels(at time.Time) (answers int) {
	event := fmt.Sprintf(`"user":"u%d","app":"a1","amount":9.5`, s.r.IntN(soakUsers))
	for model, inputs := range map[string]string{"windows": event, "joined": event, "odd": event, "amounts": event, "apps": event, "loads": `"meter":"m1"`} {
		body := fmt.Sprintf(`{"instances":[{"ts":%q,%s}]}`, at.UTC().Format(time.RFC3339), inputs)
		if status, _ := s.post("serving", "/v1/models/"+model+":predict", "application/json", []byte(body)); status == http.StatusOK {
			answers++
		}
	}
	return answers
}

// awaitAnswers waits until every model answers.
func (s *soak) awaitAnswers(at time.Time) {
	proctest.Until(s.t, waitTimeout, "answers of all models", func() bool { return s.askModels(at) == len(soakStatements) })
}

func (s *soak) submitStatement(statement string) {
	if err := s.runJSON(nil, "submit", writeText(s.t, "job.sql", statement), "--server", s.nodes["trainer"].rpc); err != nil {
		s.t.Fatal(err)
	}
}

var anonymousKiB = regexp.MustCompile(`RssAnon:\s*(\d+)`)

// megabytes returns a node's resident memory, without the pages of its program and of other files.
func (m *member) megabytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	found := anonymousKiB.FindSubmatch(status)
	if found == nil {
		m.t.Fatalf("the node has ended: %v\n%s", err, m.Tail(20))
	}
	kib, _ := strconv.Atoi(string(found[1]))
	return float64(kib) * 1024 / 1e6
}

// storeSize returns the megabytes and the number of files of all snapshots and versions.
func (s *soak) storeSize() (megabytes float64, files int) {
	_ = filepath.WalkDir(filepath.Join(s.dataDir("stream"), "store"), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() { // the nodes delete files meanwhile
			return nil //nolint:nilerr // see above
		}
		if info, err := d.Info(); err == nil {
			megabytes += float64(info.Size()) / 1e6
			files++
		}
		return nil
	})
	return megabytes, files
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// TestSoak runs one process per role, with certificates, for the time in TIDEMILL_TEST_SOAK, such as 1h, under steady events and requests. It prints each
// role's memory over time. The memory of the last quarter must not exceed that of the third by more than 5 % and 2 MB.
func TestSoak(t *testing.T) {
	length, err := time.ParseDuration(os.Getenv("TIDEMILL_TEST_SOAK"))
	if err != nil {
		t.Skip("TIDEMILL_TEST_SOAK is not set to a duration")
	}
	t.Setenv("GOGC", "") // the nodes pace their collectors themselves
	s := &soak{fleet: newFleet(t), r: seeded(t)}
	s.makeCertificates()
	s.client = s.httpsClient(rpc.RoleAdmin)
	s.flags = map[string][]string{}
	for _, role := range soakRoles {
		s.flags[role] = []string{"--lease", "30s"} // the test measures memory, also on a busy machine
		s.start(role, role)
	}
	s.commandNode = "trainer"
	sent := time.Now().Add(-61 * length).Truncate(time.Minute)
	s.appendMinutes(sent.Add(-soakHistory), sent)
	for _, statement := range soakStatements {
		s.submitStatement(statement)
	}
	s.wait("odd", "--champion", "1")
	s.submitStatement(soakPipe)
	s.awaitAnswers(sent)

	memory := map[string][]float64{} // a sample each second, by role
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	t.Logf("minute, MB of %s, and the store's MB and files", strings.Join(soakRoles, ", "))
	began, printed, lines := time.Now(), 0, 0
	for time.Since(began) < length {
		<-tick.C
		s.appendMinutes(sent, sent.Add(time.Minute))
		sent = sent.Add(time.Minute)
		s.askModels(sent)
		for _, role := range soakRoles {
			memory[role] = append(memory[role], s.nodes[role].megabytes())
		}
		if time.Since(began) < length/soakTableLines*time.Duration(lines+1) {
			continue
		}
		line := fmt.Sprintf("%4.0f", time.Since(began).Minutes())
		for _, role := range soakRoles {
			line += fmt.Sprintf(" %6.1f", median(memory[role][printed:]))
		}
		size, files := s.storeSize()
		t.Logf("%s %6.1f %6d", line, size, files)
		printed = len(memory["stream"])
		lines++
	}
	s.trained("windows", s.events)
	s.trained("odd", s.events)
	s.awaitAnswers(sent)
	for _, role := range soakRoles {
		quarter := len(memory[role]) / 4
		third, last := median(memory[role][2*quarter:3*quarter]), median(memory[role][3*quarter:])
		if last > 1.05*third+2 {
			t.Errorf("the role %s grows from %.1f MB in the third quarter to %.1f MB in the last", role, third, last)
		}
	}
}
