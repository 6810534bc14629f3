package sql_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// readPipe parses a statement that fills a topic, running the checks that need no schema.
func readPipe(text string) (*sql.Pipe, error) {
	p, err := sql.TranslatePipe([]byte(text), "pipe.sql")
	if err != nil {
		return nil, err
	}
	_, err = spec.Parse(p.YAML, "pipe.sql")
	return p, p.RemapErrorPositions(err)
}

func TestPipe(t *testing.T) {
	p, err := readPipe(`-- Payments by merchant, with what the model says of them.
INSERT INTO "by-merchant" WITH (key = 'merchant', partitions = 4, name = 'deal', stream.from = 'latest', time.max_out_of_order = '1m', columns.card_1h.tile = '1m')
SELECT *, LN(1 + amount) AS amount, merchant AS shop, COUNT(*) OVER h AS card_1h, PREDICT(fraud) AS risk
FROM payments WHERE country <> 'test'
WINDOW h AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)`)
	if err != nil {
		t.Fatal(err)
	}
	if p.Name != "deal" || p.Into != "by-merchant" || p.Key != "merchant" || p.Partitions != 4 {
		t.Errorf("%+v", p)
	}
	var items []sql.PipeSelectItem
	for _, it := range p.Items {
		items = append(items, sql.PipeSelectItem{Name: it.Name, Column: it.Column, Model: it.Model})
	}
	want := []sql.PipeSelectItem{{Name: "*", Column: "*"}, {Name: "amount"}, {Name: "shop", Column: "merchant"}, {Name: "card_1h"}, {Name: "risk", Model: "fraud"}}
	if !reflect.DeepEqual(items, want) {
		t.Errorf("%+v", items)
	}
	doc, err := spec.Parse(p.YAML, "pipe.sql")
	if err != nil {
		t.Fatal(err)
	}
	s := doc.Spec
	if s.Stream.Topic != "payments" || s.Stream.From != "latest" || s.Where != "country <> 'test'" || len(s.Columns) != 2 || s.Columns[1].Tile == 0 || s.Time.Column != "ts" {
		t.Errorf("%s", p.YAML)
	}
	later, err := readPipe("INSERT INTO settled SELECT *, EXISTS (SELECT 1 FROM chargebacks c WHERE p.id = c.payment AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label FROM payments p")
	if err != nil {
		t.Fatal(err)
	}
	if l := later.Items[1].Later; l == nil || l.Topic != "chargebacks" || l.Key != "payment" || l.RowKey != "id" || l.Time != "ts" || l.RowTime != "ts" || l.Within != 7*24*time.Hour {
		t.Errorf("%+v", l)
	}
	if q, err := readPipe("insert into large select * from payments where amount > 100"); err != nil || q.Name != "large" {
		t.Errorf("%+v, %v", q, err)
	}
	if !sql.IsInsert([]byte("/* a pipe */ INSERT INTO a SELECT *")) || sql.IsInsert([]byte("CREATE MODEL insert AS SELECT")) {
		t.Error("what a statement does is seen by its first word")
	}
}

// A model with delayed labels translates to a job and a pipe for its rows. Errors in the pipe are positioned in the
// original statement.
func TestRows(t *testing.T) {
	text := `CREATE MODEL fraud WITH (labels.silence = '3d', gate.margin = 0.02, time.max_out_of_order = '1m', stream.from = 'latest') AS
SELECT p.amount * 2 AS twice, merchant,
  EXISTS (SELECT 1 FROM chargebacks c
          WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label
FROM payments AS p
WHERE amount > 1`
	tr, err := sql.Translate([]byte(text), "fraud.sql")
	if err != nil {
		t.Fatal(err)
	}
	rows := tr.Rows()
	want := `INSERT INTO "fraud.rows" WITH (labels.silence = '3d', time.max_out_of_order = '1m', stream.from = 'latest')
SELECT *, EXISTS (SELECT 1 FROM chargebacks c
          WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label
FROM payments AS p`
	if rows == nil || rows.SQL != want || rows.Name != "fraud.rows" || rows.Topic != "payments" {
		t.Fatalf("%+v", rows)
	}
	if _, err := readPipe(rows.SQL); err != nil {
		t.Error(err)
	}
	for in, want := range map[string]string{"2:33": "3:25", "3:17": "4:17", "4:6": "5:6", "1:60": "1:74", "1:3": "1:1"} {
		if got := rows.Text("fraud.sql:" + in + ": no"); got != "fraud.sql:"+want+": no" {
			t.Errorf("%s is %s, want %s", in, got, want)
		}
	}
	if !strings.Contains(string(tr.YAML), `topic: "fraud.rows"`) || strings.Contains(string(tr.YAML), "latest") || !strings.Contains(string(tr.YAML), "0.02") {
		t.Errorf("%s", tr.YAML)
	}
	if _, err := sql.Translate([]byte(strings.Replace(text, "AS label", "AS late", 1)), "fraud.sql"); err == nil || !strings.Contains(err.Error(), "write AS label") {
		t.Error(err)
	}
}

// fillers lists invalid statements for filling a topic, each with a substring of the expected message. ¦ marks the
// position that the message must name.
var fillers = []struct{ text, want string }{
	{"¦CREATE MODEL fraud AS SELECT amount, fraud AS label FROM payments", "write INSERT INTO large SELECT"},
	{"INSERT ¦large SELECT * FROM payments", "write INSERT INTO large"},
	{"INSERT ¦OVERWRITE large SELECT * FROM payments", "rows are always appended"},
	{"INSERT INTO ¦TABLE large SELECT * FROM payments", "leave it out"},
	{"INSERT INTO large ¦(id, amount) SELECT id, amount FROM payments", "those of the SELECT list"},
	{"INSERT INTO large ¦VALUES (1, 2)", "tidemill produce"},
	{"INSERT INTO large ¦AS SELECT * FROM payments", "leave it out"},
	{"INSERT INTO large ¦BY NAME SELECT * FROM payments", "columns are matched by name"},
	{"INSERT INTO ¦'large' SELECT * FROM payments", "write large"},
	{"INSERT INTO large SELECT * ¦EXCLUDE (id) FROM payments", "name the columns"},
	{"INSERT INTO large SELECT *, ¦* FROM payments", "keep one of them"},
	{"INSERT INTO large SELECT ¦amount * 2 FROM payments", "add AS and a name"},
	{"INSERT INTO large SELECT ¦PREDICT(fraud) FROM payments", "add AS and a name"},
	{"INSERT INTO large SELECT PREDICT(¦'fraud') AS risk FROM payments", "write fraud"},
	{"INSERT INTO large SELECT PREDICT(fraud¦, amount) AS risk FROM payments", "takes its columns from the row"},
	{"INSERT INTO large SELECT PREDICT(¦MODEL fraud, 1) AS risk FROM payments", "write PREDICT(fraud)"},
	{"INSERT INTO large SELECT amount, LN(amount) AS ¦amount FROM payments", "give one of them another name"},
	{"INSERT INTO large SELECT * FROM payments ¦LIMIT 10", "--until-end"},
	{"INSERT INTO large SELECT * FROM payments ¦JOIN cards ON card = id", "there is no inner join"},
	{"INSERT INTO large SELECT COUNT(*) OVER ¦h AS n FROM payments", "add WINDOW h"},
	{"INSERT INTO large WITH (key = ¦merchant) SELECT * FROM payments", "write 'merchant'"},
	{"INSERT INTO large WITH (key = ¦'[merchant, card]') SELECT * FROM payments", "write key = 'merchant'"},
	{"INSERT INTO large WITH (key = 'a', ¦key = 'b') SELECT * FROM payments", "keep one of them"},
	{"INSERT INTO large WITH (name = 'a', ¦name = 'b') SELECT * FROM payments", "keep one of them"},
	{"INSERT INTO large WITH (partitions = ¦'four') SELECT * FROM payments", "write partitions = 4"},
	{"INSERT INTO large WITH (partitions = ¦0) SELECT * FROM payments", "write partitions = 4"},
	{"INSERT INTO large WITH (¦partition = 4) SELECT * FROM payments", "did you mean partitions?"},
	{"INSERT INTO large WITH (¦architecture.kind = 'deepfm') SELECT * FROM payments", "there are name, key, partitions"},
	{"INSERT INTO large WITH (¦stream.topic = 'a') SELECT * FROM payments", "FROM names the topic"},
	{"INSERT INTO large WITH (¦topic = 'a') SELECT * FROM payments", "after INSERT INTO"},
	{"INSERT INTO large WITH (stream.from = ¦'erliest') SELECT * FROM payments", "did you mean earliest?"},
	{"INSERT INTO large WITH (train.until_end = ¦1) SELECT * FROM payments", "true or false"},
	{"INSERT INTO large WITH (labels.unknown = ¦'false') SELECT * FROM payments", "write labels.unknown = 'null'"},
	{"INSERT INTO large WITH (labels.silence = ¦'long') SELECT * FROM payments", "write labels.silence = '3d'"},
	// Mistakes in delayed labels.
	{"INSERT INTO large SELECT ¦EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id) AS label FROM payments", "bound it on both sides: c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY"},
	{"INSERT INTO large SELECT ¦EXISTS (SELECT 1 FROM chargebacks c WHERE c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label FROM payments p", "add c.payment = payments.id"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c¦) AS label FROM payments", "WHERE is missing"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE ¦payment = payments.id) AS label FROM payments", "write c.payment or payments.payment"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = ¦q.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL 1 DAY) AS label FROM payments", "there are c and payments"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE payments.payment = ¦payments.id) AS label FROM payments", "with one of the row"},
	{"INSERT INTO large SELECT ¦EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = c.id) AS label FROM payments", "add c.payment = payments.id"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE ¦(c.amount > payments.amount)) AS label FROM payments", "on c alone"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE ¦payments.kind = 'card') AS label FROM payments", "WHERE of the statement"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE c.a = 1 ¦OR c.a = 2) AS label FROM payments", "in brackets"},
	{"INSERT INTO large SELECT (SELECT SUM(c.amount - ¦p.amount) FROM chargebacks c WHERE c.a = p.a) AS label FROM payments p", "only columns of the subquery's topic"},
	{"INSERT INTO large SELECT (SELECT c.x FROM l c WHERE c.a = p.a AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY ORDER BY ¦c.x LIMIT 1) AS label FROM p", "only by their time"},
	{"INSERT INTO large SELECT COALESCE(¦(SELECT c.x FROM l c WHERE c.a = p.a AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY), x) AS label FROM p", "a column of its own"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE c.a = payments.a AND c.ts > payments.ts AND ¦c.ts >= payments.ts) AS label FROM payments", "keep one of them"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE c.a = payments.a AND ¦c.ts BETWEEN payments.ts AND payments.ts) AS label FROM payments", "add + INTERVAL '7' DAY"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment ¦<> payments.id) AS label FROM payments", "EXISTS (SELECT 1 FROM chargebacks c"},
	{"INSERT INTO large SELECT EXISTS (SELECT 1 FROM chargebacks c ¦JOIN cards d ON c.a = d.a WHERE c.payment = payments.id) AS label FROM payments", "name one topic"},
	{"INSERT INTO large SELECT * FROM payments ¦RIGHT JOIN chargebacks c ON c.payment = id", "for a label that comes later write EXISTS"},
	{"INSERT INTO large SELECT ¦EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY) FROM payments", "add AS and a name"},
}

func TestMistakesInPipes(t *testing.T) {
	for _, m := range fillers {
		_, err := readPipe(strings.Replace(m.text, "¦", "", 1))
		place := tidemill.Place{File: "pipe.sql", Line: 1, Column: 1 + len([]rune(m.text[:strings.Index(m.text, "¦")]))}.String() + ": "
		if err == nil || !errors.Is(err, tidemill.ErrInvalid) || !strings.HasPrefix(err.Error(), place) || !strings.Contains(err.Error(), m.want) {
			t.Errorf("%s\n   says %v\n   want %s… %s", m.text, err, place, m.want)
		}
	}
}

// A label value from another topic defaults to regression, unless the statement sets label.type.
func TestValueOfLaterLabel(t *testing.T) {
	for with, want := range map[string]string{"": "regression", "WITH (label.type = 'binary')": "binary"} {
		tr, err := sql.Translate([]byte("CREATE MODEL m "+with+` AS SELECT amount, COALESCE((SELECT MAX(c.lost) FROM backs c
			WHERE c.payment = p.id AND NOT c.reversed AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY), 0) AS label FROM payments p`), "m.sql")
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(tr.YAML), want) || strings.Count(string(tr.YAML), "type:") != 1 {
			t.Errorf("%q gives\n%s", with, tr.YAML)
		}
		p, err := readPipe(tr.Rows().SQL)
		if err != nil {
			t.Fatal(err)
		}
		if q := p.Items[1].Later.Query; q.Where != "NOT reversed" || q.Value != "lost" || q.Function != "max" || !q.HasDefault {
			t.Errorf("%+v", q)
		}
	}
}

// The statement of an existing pipe stays readable, whatever value of rules its release accepted.
func TestStoredPipeIgnoresRules(t *testing.T) {
	p, err := sql.TranslateStoredPipe("INSERT INTO copy WITH (rules = 3) SELECT * FROM events", "copy")
	if err == nil {
		_, err = spec.Parse(p.YAML, "copy")
	}
	if err != nil {
		t.Error(err)
	}
}
