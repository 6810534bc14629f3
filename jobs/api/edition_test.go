package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/pipe"
)

// mixedCluster is a service with the topic "events", to which a test adds a member of another release.
type mixedCluster struct {
	*jobs.Service
	t   *testing.T
	cfg jobs.Config
}

func newMixedCluster(t *testing.T) *mixedCluster {
	topics, bucket := mem.New(mem.Config{}), memblob.OpenBucket(nil)
	t.Cleanup(func() {
		topics.Close()
		bucket.Close()
	})
	rows := "x,y\n"
	for i := range 50 {
		rows += fmt.Sprintf("%d.5,%d\n", i%7, i%2)
	}
	if _, err := produce.Run(t.Context(), topics, produce.Config{Topic: "events", Stdin: strings.NewReader(rows), ID: "rows", Read: file.Options{Format: file.CSV}}); err != nil {
		t.Fatal(err)
	}
	cfg := jobs.Config{Records: newStore(t), Sessions: newStore(t), Bucket: bucket, Source: topics, Logger: slog.New(slog.DiscardHandler), Leader: waitingLeader{}}
	cfg.Pipes = pipe.New(pipe.Config{Records: cfg.Records, Sessions: cfg.Sessions, Bucket: bucket, Source: topics, Logger: cfg.Logger})
	return &mixedCluster{jobs.New(cfg), t, cfg}
}

// join adds the member "old", whose newest edition is knows. Releases of edition 1 do not report it.
func (c *mixedCluster) join(knows int) {
	l := wire.SessionLeaseValue{Session: wire.Session{Member: tidemill.Member{ID: "old"}, Protocols: tidemill.Protocols{Min: 1, Max: 1}}}
	if knows > tidemill.RulesStart {
		l.Rules = knows
	}
	value, err := json.Marshal(l)
	if err == nil {
		_, err = c.cfg.Sessions.Create(c.t.Context(), wire.MemberPrefix+"old", value)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// submit returns the notes on a job or pipe as one text.
func (c *mixedCluster) submit(text string) (string, error) {
	st, err := c.Accept(c.t.Context(), &jobs.Submission{YAML: []byte(text), File: "job"})
	return strings.Join(st.Notes, "\n"), err
}

const copyEvents = "INSERT INTO copy SELECT * FROM events"

// submitPipe submits the pipe "copy" and cancels it. It returns the edition in the pipe's record, and the notes.
func (c *mixedCluster) submitPipe() (rules int, notes string) {
	c.t.Helper()
	notes, err := c.submit(copyEvents)
	if err != nil {
		c.t.Fatal(err)
	}
	var rec pipe.Record
	e, err := c.cfg.Records.Get(c.t.Context(), wire.PipePrefix+"copy")
	if err := errors.Join(err, json.Unmarshal(e.Value, &rec), c.cfg.Pipes.Set(c.t.Context(), "copy", tidemill.JobCancelled, "")); err != nil {
		c.t.Fatal(err)
	}
	if want := map[int]int{tidemill.RulesLanes: 2, tidemill.RulesRequests: 3, tidemill.RulesJoins: 3, tidemill.RulesGraphs: 3, tidemill.RulesNow: 3}[rec.Reads.Rules]; rec.Format != want {
		c.t.Errorf("the record of a pipe of edition %d has format %d, want %d", rec.Reads.Rules, rec.Format, want)
	}
	return rec.Reads.Rules, notes
}

func refusedForOld(err error) bool {
	return errors.Is(err, tidemill.ErrInvalid) && strings.Contains(err.Error(), "older programs on old")
}

// New jobs and pipes get the newest edition that all members know, with a note if it is not the newest one.
func TestEditionsBesideAMemberOfEachRelease(t *testing.T) {
	const open = "stream: {topic: events}\nlabel: {column: y}\n"
	for knows := tidemill.RulesStart; knows <= tidemill.RulesNow; knows++ {
		t.Run(fmt.Sprint(knows), func(t *testing.T) {
			c, older := newMixedCluster(t), knows < tidemill.RulesNow
			c.join(knows)
			noted := func(notes string, rules int) bool {
				return strings.Contains(notes, fmt.Sprintf("gets rules: %d instead of %d, because older programs run on old", rules, tidemill.RulesNow))
			}
			for name, text := range map[string]string{
				"open":    "model: open\n" + open,
				"written": "model: written\n" + open + "features: [{column: x}]\narchitecture: {kind: logistic}\n",
				"sql":     "CREATE MODEL sql AS SELECT x, y AS label FROM events",
			} {
				notes, err := c.submit(text)
				if err != nil {
					t.Fatal(name, err)
				}
				a, err := jobrecord.Read(t.Context(), c.cfg.Records, name)
				if err != nil || a.Spec.Rules != knows || noted(notes, knows) != older {
					t.Errorf("job %s has rules %d and the notes %q: %v", name, a.Spec.Rules, notes, err)
				}
			}
			if _, err := c.submit(fmt.Sprintf("model: named\n%srules: %d\n", open, tidemill.RulesNow)); refusedForOld(err) != older || !older && err != nil {
				t.Errorf("a job that names the newest edition: %v", err)
			}
			want := max(knows, tidemill.RulesLanes) // earlier releases run no new pipe
			if rules, notes := c.submitPipe(); rules != want || noted(notes, want) != older {
				t.Errorf("the pipe has rules %d and the notes %q", rules, notes)
			}
		})
	}
}

// A file that names no edition is refused for the older member, and not for the edition that it got because of that member.
func TestNewerKeysNameTheOlderMember(t *testing.T) {
	const job = "model: m\nstream: {topic: events}\n"
	for text, knows := range map[string]int{
		job + "anomalies: true": tidemill.RulesLanes,
		job + "label: {column: y}\nfeatures: [{column: z}]\ncolumns: [{name: z, expr: \"REGEXP_MATCHES('a', 'b')\"}]": tidemill.RulesRequests,
		"CREATE MODEL m WITH (anomalies.alerts = '1 in 100') AS SELECT x FROM events":                                 tidemill.RulesLanes,
		"INSERT INTO copy SELECT x, REGEXP_MATCHES('a', 'b') AS z FROM events":                                        tidemill.RulesRequests,
		"INSERT INTO copy SELECT x FROM events QUALIFY x > 1":                                                         tidemill.RulesLanes,
		"INSERT INTO copy SELECT e.x, t.x AS z FROM events e LEFT JOIN shops t ON t.y = e.y":                          tidemill.RulesRequests,
		"CREATE MODEL m AS SELECT t.x, e.y AS label FROM events e LEFT JOIN shops t ON t.y = e.y":                     tidemill.RulesRequests,
	} {
		c := newMixedCluster(t)
		c.join(knows)
		shops := produce.Config{Topic: "shops", Stdin: strings.NewReader("x,y\n1.5,0\n2.5,1\n"), ID: "rows", Read: file.Options{Format: file.CSV}}
		if _, err := produce.Run(t.Context(), c.cfg.Source, shops); err != nil {
			t.Fatal(err)
		}
		if _, err := c.submit(text); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "older programs run on old") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// A pipe that is submitted again keeps its edition, so it is refused while a member does not know that edition.
func TestContinuedPipeKeepsItsEdition(t *testing.T) {
	c := newMixedCluster(t)
	c.join(tidemill.RulesLanes)
	c.submitPipe()
	e, err := c.cfg.Sessions.Get(t.Context(), wire.MemberPrefix+"old")
	if err := errors.Join(err, c.cfg.Sessions.Delete(t.Context(), e.Key, e.Revision)); err != nil {
		t.Fatal(err)
	}
	if rules, notes := c.submitPipe(); rules != tidemill.RulesLanes || strings.Contains(notes, "rules") {
		t.Errorf("after the upgrade, the pipe has rules %d and the notes %q", rules, notes)
	}

	c = newMixedCluster(t)
	c.submitPipe()
	c.join(tidemill.RulesLanes)
	if _, err := c.submit(copyEvents); !refusedForOld(err) {
		t.Errorf("a pipe of the newest edition beside an older member: %v", err)
	}
}

// An exported model keeps its edition, so its import is refused while a member does not know that edition.
func TestImportOfANewerEdition(t *testing.T) {
	data, err := os.ReadFile("../../serving/modelfile/testdata/fraud.tidemill") // a model of edition 3
	if err != nil {
		t.Fatal(err)
	}
	for knows, want := range map[int]string{tidemill.RulesTrees: "older programs on old", tidemill.RulesLanes: `no topic "absent"`} {
		c := newMixedCluster(t)
		c.join(knows)
		sum, err := snapshot.WriteGraph(t.Context(), c.cfg.Bucket, data)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Import(t.Context(), &jobs.Import{Model: "m", File: "fraud.tidemill", Sum: sum, Topic: "absent"})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("beside a member of edition %d: %v, want %s", knows, err, want)
		}
	}
}
