//go:build unix

package fleet

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/internal/system/process"
)

// postgres is a PostgreSQL server of one test.
type postgres struct {
	t         *testing.T
	bin, port string
}

func startPostgres(t *testing.T, bin string) *postgres {
	p := &postgres{t, bin, brokertest.FreePorts(t, 1)[0]}
	dir, err := os.MkdirTemp("", "postgres") // not t.TempDir, because another user may have to reach it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	attr := &syscall.SysProcAttr{}
	if os.Geteuid() == 0 { // the server refuses to run as root
		const nobody = 65534
		attr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	create := process.Command(filepath.Join(bin, "initdb"), "-D", dir, "-U", "postgres", "-A", "trust", "-E", "UTF8")
	server := process.Command(filepath.Join(bin, "postgres"), "-D", dir, "-p", p.port, "-h", "127.0.0.1", "-k", dir, "-c", "wal_level=logical", "-c", "fsync=off", "-c", "timezone=UTC")
	create.Dir, create.SysProcAttr, server.Dir, server.SysProcAttr = dir, attr, dir, attr
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGQUIT)
		_ = server.Wait()
	})
	proctest.Until(t, waitTimeout, "PostgreSQL to answer", func() bool {
		_, err := p.try("-c", "SELECT 1")
		return err == nil
	})
	return p
}

func (p *postgres) try(args ...string) ([]byte, error) {
	return process.Run(p.t.Context(), filepath.Join(p.bin, "psql"), append([]string{"-XAtq", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", p.port, "-U", "postgres"}, args...)...)
}

func (p *postgres) run(args ...string) string {
	p.t.Helper()
	out, err := p.try(args...)
	if err != nil {
		p.t.Fatalf("psql %v: %v", args, err)
	}
	return strings.TrimSpace(string(out))
}

// labelLater inserts the next rows into a table without their labels, and then labels them with an update.
func (p *postgres) labelLater(table string, after, upTo int) {
	p.run("-c", fmt.Sprintf(`INSERT INTO %[1]s SELECT id, opened, valid_to, valid_tz, due, amount, account, score, slots, body, NULL FROM source WHERE id > %[2]d AND id <= %[3]d ORDER BY id;
		DO $$ BEGIN FOR i IN %[2]d + 1 .. %[3]d LOOP UPDATE %[1]s SET escalated = (SELECT escalated FROM source WHERE id = i) WHERE id = i; END LOOP; END $$`, table, after, upTo))
}

// TestDebezium trains on a PostgreSQL table through Debezium, with the connector settings of the guide. It needs the
// programs that `make full-debezium` provides.
func TestDebezium(t *testing.T) {
	bin := os.Getenv("TIDEMILL_POSTGRES")
	if bin == "" {
		t.Skip("needs PostgreSQL, Kafka Connect and DuckDB: make full-debezium")
	}
	page, err := os.ReadFile("../../../../docs/guide/kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	advised := regexp.MustCompile("(?s)```properties\n(.*?)```").FindStringSubmatch(string(page))[1]
	db, broker := startPostgres(t, bin), brokertest.Start(t)
	db.run("-f", "testdata/tickets.sql")
	connector := func(name, tables string, more ...string) string {
		return advised + fmt.Sprintf("name=%[1]s\ntopic.prefix=%[1]s\nslot.name=%[1]s\npublication.name=%[1]s\ndatabase.port=%s\ntable.include.list=%s\n", name, db.port, tables) + strings.Join(append(more,
			"database.hostname=127.0.0.1", "database.user=postgres", "database.password=none", "database.dbname=postgres", "publication.autocreate.mode=filtered",
			"topic.creation.default.partitions=1", "topic.creation.default.replication.factor=1"), "\n")
	}
	const bare = "key.converter.schemas.enable=false\nvalue.converter.schemas.enable=false"
	const defaults = "decimal.handling.mode=precise\ntime.precision.mode=adaptive"
	broker.Connect(
		connector("schemas", "public.tickets,public.plain"), connector("bare", "public.tickets", bare),
		connector("shop", "public.customers"), connector("precise", "public.tickets", defaults), connector("base64", "public.tickets", bare, defaults),
		connector("moved", "public.visits", "message.key.columns=public.visits:who", "transforms=flat,header,drop",
			"transforms.flat.type=io.debezium.transforms.ExtractNewRecordState",
			"transforms.header.type=org.apache.kafka.connect.transforms.HeaderFrom$Value", "transforms.header.fields=channel", "transforms.header.headers=channel", "transforms.header.operation=move",
			"transforms.drop.type=org.apache.kafka.connect.transforms.ReplaceField$Value", "transforms.drop.exclude=who"))
	proctest.Until(t, 5*waitTimeout, "the snapshots to end", func() bool {
		return db.run("-c", "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") == "6"
	})
	db.labelLater("tickets", 1500, 3000)
	db.labelLater("plain", 100, 200)
	dir := t.TempDir()
	dump := filepath.Join(dir, "dump.csv")
	db.run("-c", fmt.Sprintf(`\copy (SELECT id, opened, valid_to, valid_tz, due, amount, account, score, body, escalated::text FROM tickets ORDER BY id) TO '%s' CSV HEADER`, dump))

	f := newFleet(t)
	f.start("stream")
	defer f.stop()
	run := func(args ...string) string {
		t.Helper()
		cmd := process.Command(string(f.bin), append(args, "--data-dir", f.dataDir("stream"))...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}
	// job writes a job file. If the topic is in Kafka, it waits until it has this many records.
	job := func(model, topic string, records int, settings, more string) string {
		t.Helper()
		file, stream := filepath.Join(dir, model+".yaml"), "topic: "+topic
		if records > 0 {
			stream += fmt.Sprintf(", kafka: {brokers: [%s], format: json%s}", broker.Addr, settings)
			proctest.Until(t, waitTimeout, "the records of "+topic, func() bool { return broker.End(topic) == int64(records) })
		}
		if err := os.WriteFile(file, fmt.Appendf(nil, "model: %s\nstream: {%s}\n%s", model, stream, more), 0o644); err != nil {
			t.Fatal(err)
		}
		return file
	}
	train := func(model, file string, examples int64) (auc float64, said string) {
		t.Helper()
		said = run("submit", file, "--until-end")
		if st := f.finished(model); st.Examples != examples || st.BadRows != 0 {
			t.Errorf("job %s has trained on %d rows, and left out %v", model, st.Examples, st.Bad.Counts)
		}
		said += run("job", model)
		_, figure, _ := strings.Cut(said, "AUC ")
		_, _ = fmt.Sscan(figure, &auc)
		return auc, said
	}
	const tickets = "label: {column: escalated}\nwhere: escalated IS NOT NULL\nignore: [id]\n"
	run("produce", "dump", dump)
	want, _ := train("dump", job("dump", "dump", 0, "", tickets), 3000)
	for _, name := range []string{"schemas", "bare", "precise"} {
		file, inputs := job(name, name+".public.tickets", 4500, "", tickets), filepath.Join(dir, name+".parquet")
		run("features", file, "--output", inputs)
		out, err := process.Run(t.Context(), cmp.Or(os.Getenv("TIDEMILL_TEST_PYTHON"), "python3"), "testdata/same_rows.py", dump, inputs)
		if err != nil || !strings.HasPrefix(string(out), "3000 equal rows") {
			t.Fatalf("%s: %s%v", name, out, err)
		}
		auc, said := train(name, file, 3000)
		t.Logf("%s: AUC %.4f, and %.4f on the dump", name, auc, want)
		if want < 0.85 || math.Abs(auc-want) > 0.01 {
			t.Error(said)
		}
	}

	if _, said := train("base64", job("base64", "base64.public.tickets", 4500, "", tickets), 3000); !strings.Contains(said, `column "amount" looks like decimals in base64`) {
		t.Errorf("decimals in base64 are not reported: %s", said)
	}
	_, said := train("plain", job("plain", "schemas.public.plain", 300, "", tickets), 100)
	if n := f.finished("plain").Bad.Counts[tidemill.Unavailable]; n != 100 || !strings.Contains(said, "REPLICA IDENTITY FULL") {
		t.Errorf("%d updates without the text are counted: %s", n, said)
	}

	const visits = "label: {column: bought}\ntime: {column: _timestamp}\nfeatures: [{column: _key}, {column: _headers.channel}, {column: noise}]\narchitecture: {kind: auto}\n"
	auc, said := train("visits", job("visits", "moved.public.visits", 3000, ", updates: skip", visits), 3000)
	t.Logf("keys and headers: AUC %.4f", auc)
	if auc < 0.9 || !strings.Contains(said, "add.fields=op") {
		t.Error(said)
	}
	for row, want := range map[string]float64{"u1,app": 0.982, "u1,web": 0.731, "u2,app": 0.269, "u2,web": 0.018} {
		var answer struct{ Prediction float64 }
		who, channel, _ := strings.Cut(row, ",")
		proctest.Until(t, waitTimeout, "the model to answer", func() bool {
			return f.runJSON(&answer, "predict", "visits", "--row", "noise=0.5,_key="+who+",_headers.channel="+channel, "--data-dir", f.dataDir("stream")) == nil
		})
		if math.Abs(answer.Prediction-want) > 0.15 {
			t.Errorf("%s gets %.3f, want about %.3f", row, answer.Prediction, want)
		}
	}
	checkJoinedTable(f, db, broker.Addr, run)
}
