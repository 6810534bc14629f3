package sql_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
)

var payments = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "card", Type: arrow.PrimitiveTypes.Int64}, {Name: "merchant", Type: arrow.BinaryTypes.String},
	{Name: "country", Type: arrow.BinaryTypes.String}, {Name: "amount", Type: arrow.PrimitiveTypes.Float64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_us},
	{Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// joinedTable has the columns of all tables that the SQL guide joins.
var joinedTable = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.BinaryTypes.String},
	{Name: "card", Type: arrow.BinaryTypes.String},
	{Name: "changed", Type: arrow.FixedWidthTypes.Timestamp_ms},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms},
	{Name: "tier", Type: arrow.BinaryTypes.String},
	{Name: "region", Type: arrow.BinaryTypes.String},
	{Name: "name", Type: arrow.BinaryTypes.String},
	{Name: "risk", Type: arrow.PrimitiveTypes.Float64},
}, nil)

// read parses a statement and checks it against the columns of the topic payments, as `tidemill submit` does.
func read(text string) (*spec.Document, error) { return readFor(text, payments) }

func readFor(text string, topic *arrow.Schema) (*spec.Document, error) {
	t, err := sql.Translate([]byte(text), "job.sql")
	if err != nil {
		return nil, err
	}
	if rows := t.Rows(); rows != nil { // add the label column, which the pipe that joins rows with their delayed labels would add
		if _, topic, err = rows.ResolveJoins(&lookup.Resolver{Events: withoutRows(topic), Open: func(string) (lookup.Input, error) { return withoutRows(joinedTable), nil }}); err != nil {
			return nil, err
		}
		topic = arrow.NewSchema(append(topic.Fields(), arrow.Field{Name: rows.Label, Type: arrow.FixedWidthTypes.Boolean}), nil)
	}
	doc, err := spec.Parse(t.YAML, "job.sql")
	if err != nil {
		return nil, t.RemapErrorPositions(err)
	}
	doc.Moments(topic)
	return doc, t.RemapErrorPositions(doc.Check(topic))
}

// window is a valid window definition, for tests of the surrounding syntax.
const window = "PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"

// mistakes lists invalid statements, each with a substring of the expected message. ¦ marks the position that the
// message must name.
var mistakes = []struct{ text, want string }{
	// Mistakes in windows.
	{"SELECT ¦COUNT(*) OVER (PARTITION BY card ORDER BY ts) AS n", "add RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts ¦ROWS BETWEEN 10 PRECEDING AND CURRENT ROW) AS n", "write RANGE BETWEEN INTERVAL"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN ¦UNBOUNDED PRECEDING AND CURRENT ROW) AS n", "INTERVAL '7' DAY PRECEDING"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND ¦UNBOUNDED FOLLOWING) AS n", "write AND CURRENT ROW"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR ¦FOLLOWING AND CURRENT ROW) AS n", "write PRECEDING"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND ¦INTERVAL '1' MINUTE PRECEDING) AS n", "write AND CURRENT ROW"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts ¦DESC RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", "leave it out: a window looks back"},
	{"SELECT COUNT(*) OVER (PARTITION BY card¦) AS n", "the window has no order"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts¦, id RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", "only the event-time column"},
	{"SELECT COUNT(*) OVER (PARTITION BY ¦LOWER(merchnt) ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", "did you mean merchant?"},
	{"SELECT COUNT(*) OVER (PARTITION BY ¦crad ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", `did you mean "card"?`},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN ¦3600 PRECEDING AND CURRENT ROW) AS n", "write INTERVAL '1' HOUR"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' ¦MONTH PRECEDING AND CURRENT ROW) AS n", "write INTERVAL '30' DAY"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' ¦PRECEDING AND CURRENT ROW) AS n", "use SECOND, MINUTE, HOUR, DAY or WEEK"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL ¦'1.5' HOUR PRECEDING AND CURRENT ROW) AS n", "not a valid whole number of units"},
	{"SELECT COUNT(*) OVER ¦h AS n", "add WINDOW h AS (PARTITION BY card"},
	{"SELECT COUNT(*) OVER ¦hour1 AS n FROM payments WINDOW hour AS (" + window + ")", "did you mean hour?"},
	{"SELECT COUNT(*) OVER h AS n FROM payments WINDOW h AS (" + window + "), ¦h AS (" + window + ")", "give one of them another name"},
	{"SELECT ¦COUNT(*) AS n", "COUNT(*) OVER (PARTITION BY card"},
	{"SELECT SUM(2 * ¦amout) OVER (" + window + ") AS n", "did you mean amount?"},
	{"SELECT amount * 2 AS twice, SUM(¦twice) OVER (" + window + ") AS n", "write (amount * 2) in its place"},
	{"SELECT SUM(¦merchant || 'x') OVER (" + window + ") AS n", "name a column of numbers"},
	{"SELECT SUM(¦1 - fraud) OVER (" + window + ") AS n", "name the label alone"},
	{"SELECT SUM(¦SUM(amount)) OVER (" + window + ") AS n", "a column of its own"},
	{"SELECT SUM(amount) ¦FILTER (WHERE amount > 1) OVER (" + window + ") AS n", "filter the whole job by WHERE"},
	{"SELECT ¦ROW_NUMBER() OVER (" + window + ") AS n", "write COUNT(*) OVER a window"},
	{"SELECT 1 + COUNT(*) OVER (" + window + ") AS n, x + 1 AS ¦n_window_1", "another name"},
	{"SELECT SUM(¦merchant) OVER (" + window + ") AS n", "name a column of numbers"},
	{"SELECT SUM(amount) OVER (PARTITION BY ¦fraud ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", "it would leak the label"},
	{"SELECT SUM(¦*) OVER (" + window + ") AS n", "write COUNT(*)"},
	// Unsupported kinds of query.
	{"SELECT amount FROM payments LEFT JOIN chargebacks ON id = ¦payment", "compare a column of chargebacks with one of the row"},
	{"SELECT amount FROM payments p ¦LEFT JOIN cards c ON c.id = p.card AND p.ts >= c.since", "write ASOF LEFT JOIN"},
	{"SELECT amount FROM payments p ¦ASOF LEFT JOIN cards c ON c.id = p.card", "ASOF needs a comparison"},
	{"SELECT amount FROM payments p ¦ASOF LEFT JOIN cards c ON p.ts >= c.since", "the join has no key"},
	{"SELECT amount FROM payments p ASOF LEFT JOIN cards c ON c.id = p.card AND ¦c.since >= p.ts", "write only ts >= c.since"},
	{"SELECT amount FROM payments p ASOF LEFT JOIN cards c ON c.id = p.card AND ¦p.ts + INTERVAL 1 DAY >= c.since", "cannot look ahead"},
	{"SELECT amount FROM payments p LEFT JOIN cards c ON c.id = p.card AND c.kind = ¦'debit'", "write other conditions in WHERE or CASE"},
	{"SELECT amount FROM payments p LEFT JOIN cards c ON c.id = p.card ¦OR c.id = p.old", "join the table twice"},
	{"SELECT amount FROM payments p LEFT JOIN cards c ON ¦LOWER(c.id) = p.card", "not a comparison of two columns"},
	{"SELECT amount FROM payments p LEFT JOIN cards ¦p ON p.id = card", "choose another alias"},
	{"SELECT amount FROM payments p LEFT JOIN ¦payments q ON q.id = p.card", "use a window"},
	{"SELECT (SELECT COUNT(*) FROM ¦payments q WHERE q.card = p.card AND q.ts BETWEEN p.ts - INTERVAL 1 DAY AND p.ts) AS n FROM payments p", "use a window"},
	{"SELECT (SELECT COUNT(*) FROM logins l WHERE l.a = p.a AND ¦l.ts BETWEEN p.ts - INTERVAL 1 DAY AND p.ts + INTERVAL 1 DAY) AS n FROM payments p", "both before and after"},
	{"SELECT (SELECT COUNT(*) FROM logins l WHERE l.a = p.a AND ¦l.ts BETWEEN p.ts AND p.ts - INTERVAL 1 DAY) AS n FROM payments p", "is empty"},
	{"SELECT amount FROM payments p ¦JOIN cards c ON p.card = c.id", "WHERE c.id IS NOT NULL"},
	{"SELECT amount FROM payments¦, cards", "join the other one"},
	{"SELECT amount FROM ¦(SELECT * FROM payments)", "name the topic, and filter by WHERE"},
	{"SELECT amount FROM payments ¦GROUP BY card", "COUNT(*) OVER a window"},
	{"SELECT amount FROM payments ¦ORDER BY ts", "in the order of the topic"},
	{"SELECT amount FROM payments ¦LIMIT 100", "--until-end"},
	{"SELECT amount FROM payments ¦HAVING amount > 1", "write WHERE"},
	{"SELECT amount FROM payments ¦UNION ALL SELECT amount FROM refunds", "one topic"},
	{"SELECT amount FROM payments ¦QUALIFY amount > 1", "filter by WHERE"},
	{"SELECT amount FROM payments ¦WHER amount > 1", "did you mean WHERE?"},
	{"SELECT amount FROM payments WINDOW h AS (" + window + ") ¦WHERE amount > 1", "write it before WINDOW"},
	{"SELECT ¦* FROM payments", "name the columns"},
	{"SELECT ¦DISTINCT amount FROM payments", "each row is an example"},
	{"SELECT ¦EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id) AS label FROM payments", "bound it on both sides: c.ts BETWEEN"},
	{"SELECT ¦PREDICT(fraud) AS risk", "INSERT INTO scored SELECT *, PREDICT(fraud) AS risk"},
	{"SELECT amount, ¦FROM payments", "leave the last comma out"},
	{"SELECT amount ¦merchant FROM payments", "write AS merchant"},
	{"SELECT ¦amount * 2 FROM payments", "add AS and a name"},
	{"SELECT amount, LN(amount) AS ¦amount FROM payments", "give one of them another name"},
	{"SELECT amount FROM ¦read_csv('payments.csv')", "tidemill produce"},
	{"SELECT amount FROM payments; ¦SELECT 1", "put one job in each file"},
	// Mistakes in CREATE MODEL.
	{"¦SELECT amount, fraud AS label FROM payments", "write CREATE MODEL fraud AS before it"},
	{"INSERT INTO ¦scored SELECT amount FROM payments", "write CREATE MODEL fraud AS SELECT"},
	{"CREATE ¦OR REPLACE MODEL fraud AS SELECT amount FROM payments", "leave it out"},
	{"CREATE ¦TABLE fraud AS SELECT amount FROM payments", "a model by CREATE MODEL"},
	{"CREATE MODEL ¦IF NOT EXISTS fraud AS SELECT amount FROM payments", "leave it out"},
	{"CREATE MODEL fraud ¦OPTIONS(model_type = 'logistic_reg') AS SELECT amount FROM payments", "WITH (architecture.kind = 'logistic')"},
	{"CREATE MODEL fraud ¦SELECT amount FROM payments", "AS is missing"},
	{"CREATE MODEL ¦'fraud' AS SELECT amount FROM payments", "write fraud"},
	{"¦", "the file is empty"},
	{"¦model: fraud", "write CREATE MODEL fraud AS SELECT"},
	// Mistakes in options.
	{"WITH (architecture.kind = ¦deepfm) SELECT amount", "write 'deepfm'"},
	{"WITH (architecture.kind ¦: 'deepfm') SELECT amount", "write ="},
	{"WITH (architecture.kind = ¦'deepfn') SELECT amount", "did you mean deepfm?"},
	{"WITH (¦architecure.kind = 'deepfm') SELECT amount", "did you mean architecture?"},
	{"WITH (gate.margin = ¦'0.01') SELECT amount", "write it without quotes"},
	{"WITH (train.max_bad_rows = ¦1%) SELECT amount", "write '1%'"},
	{"WITH (¦features.amout.log1p = TRUE) SELECT amount", "did you mean amount?"},
	{"WITH (¦model = 'fraud') SELECT amount", "the name after CREATE MODEL"},
	{"WITH (¦'architecture.kind' = 'deepfm') SELECT amount", "write it without quotes"},
	{"WITH (seed = 1, ¦seed = 2) SELECT amount", "keep one of them"},
	{"WITH (seed = 1 ¦shards = 2) SELECT amount", "write a comma between two options"},
	{"WITH (train.linger = ¦'fast') SELECT amount", "200ms"},
	{"WITH (features.merchant.log1p = TRUE) SELECT ¦merchant", "use hash"},
	// Mistakes in columns and expressions.
	{"SELECT ¦amout", `did you mean "amount"?`},
	{"SELECT LN(1 + ¦amout) AS a", "did you mean amount?"},
	{"SELECT ¦LOG(amount) AS a", "write LN(x)"},
	{"SELECT ¦IFNULL(amount, 0) AS a", "write COALESCE(a, b)"},
	{"SELECT ¦NVL(amount, 0) AS a", "write COALESCE(a, b)"},
	{"SELECT ¦IF(amount > 1, 1, 0) AS a", "write CASE WHEN"},
	{"SELECT ¦CONCAT(merchant, country) AS a", "write a || b"},
	{"SELECT merchant ¦+ country AS a", "write ||"},
	{"SELECT ¦HOUR(ts) AS a", "EXTRACT(HOUR FROM ts)"},
	{"SELECT ¦DATE_TRUNC('day', ts) AS a", "EXTRACT(HOUR FROM ts)"},
	{"SELECT ¦DATEDIFF('day', ts, ts) AS a", "EXTRACT(EPOCH FROM a)"},
	{"SELECT ¦NOW() AS a", "at any time"},
	{"SELECT ¦CURRENT_TIMESTAMP AS a", "at any time"},
	{"SELECT CAST(card AS ¦STRNG) AS a", "use VARCHAR"},
	{"SELECT CAST(amount AS ¦DECIMAL(10, 2)) AS a", "write DOUBLE"},
	{"SELECT ¦`amount`", `write "amount"`},
	{"SELECT ¦[amount]", `write "amount"`},
	{"SELECT amount ¦// 2 AS a", "write FLOOR(a / b)"},
	{"SELECT amount ¦^ 2 AS a", "write POWER(a, b)"},
	{"SELECT ¦(SELECT MAX(amount) FROM payments) AS a", "no queries inside an expression"},
	{"SELECT ¦fraud", "it is not known when predicting"},
	{"SELECT ¦fraud * 2 AS a", "the label is not known when predicting"},
	{"SELECT ¦seen(amount) AS a", "there are ABS"},
	{"SELECT amount FROM payments WHERE country ¦== 'test'", "write ="},
	{"SELECT amount FROM payments WHERE country = ¦\"test\"", "text must be in single quotes"},
	{"SELECT amount FROM payments WHERE country = ¦‘test’", "typographic quote"},
	{"SELECT amount FROM payments WHERE country = ¦NULL", "write country IS NULL"},
	{"SELECT amount FROM payments WHERE country ¦ILIKE 'te%'", "LOWER(name) LIKE"},
	{"SELECT amount FROM payments WHERE country ¦REGEXP 'te'", "use LIKE"},
	{"SELECT amount FROM payments WHERE card ¦= 'c1'", "write CAST(card AS VARCHAR)"},
	{"SELECT amount FROM payments WHERE ¦amount", "write a comparison"},
	{"SELECT amount FROM payments WHERE country IN ¦'test'", "write x IN (1, 2)"},
	{"SELECT amount FROM payments WHERE card IN (¦SELECT card FROM bad)", "write the values out"},
	{"SELECT amount FROM payments WHERE amount > 1 ¦&& amount < 5", "write AND"},
	{"SELECT amount FROM payments WHERE 1 < amount ¦< 5", "write a < b AND b < c"},
	{"SELECT amount FROM payments WHERE country = ¦'test", "has no end"},
	{"SELECT amount, merchant AS ¦other FROM payments -- no label", "write fraud AS label"},
	// MySQL syntax.
	{"SELECT ¦UNIX_TIMESTAMP(ts) AS a", "write EXTRACT(EPOCH FROM ts)"},
	{"SELECT ¦DATE_FORMAT(ts, '%H') AS a", "EXTRACT(HOUR FROM ts)"},
	{"SELECT ¦GROUP_CONCAT(merchant) AS a", "use COUNT, SUM or AVG"},
	{"SELECT ¦FIELD(country, 'de', 'fr') AS a", "write CASE WHEN"},
	{"SELECT amount ¦DIV 2 AS a", "write FLOOR(a / b)"},
	{"SELECT amount ¦MOD 2 AS a", "write a % b"},
	{"SELECT CAST(card AS ¦UNSIGNED) AS a", "BIGINT"},
	{"SELECT amount FROM payments WHERE country ¦<=> 'de'", "a IS NULL AND b IS NULL"},
	{"SELECT amount FROM payments WHERE country ¦RLIKE 'te'", "use LIKE"},
	{"SELECT amount FROM payments WHERE country = 'it\\'s¦'", "written twice"},
	{"¦REPLACE INTO fraud SELECT amount FROM payments", "write CREATE MODEL"},
	{"¦SHOW MODELS", "use tidemill jobs"},
	// PostgreSQL syntax.
	{"SELECT amount FROM payments WHERE country ¦~ 'te'", "use LIKE"},
	{"SELECT amount FROM payments WHERE country ¦SIMILAR TO 'te'", "use LIKE"},
	{"SELECT amount FROM payments WHERE country IS ¦DISTINCT FROM 'de'", "write a <> b"},
	{"SELECT amount FROM payments WHERE country = ¦ANY('{de}')", "write x IN (1, 2)"},
	{"SELECT amount FROM payments WHERE LOWER(country) ¦COLLATE \"C\" = 'de'", "compared by their bytes"},
	{"SELECT ¦DATE_PART('hour', ts) AS a", "write EXTRACT(HOUR FROM ts)"},
	{"SELECT ¦TO_CHAR(ts, 'HH24') AS a", "write CAST(x AS VARCHAR)"},
	{"SELECT ¦AGE(ts) AS a", "EXTRACT(EPOCH FROM a)"},
	{"SELECT ¦STRING_AGG(merchant, ',') AS a", "use COUNT, SUM or AVG"},
	{"SELECT ¦SPLIT_PART(merchant, ' ', 1) AS a", "REGEXP_EXTRACT"},
	{"SELECT ¦RANDOM() AS a", "compute it when producing"},
	{"SELECT amount::¦NUMERIC AS a", "write DOUBLE"},
	{"SELECT merchant¦->>'name' AS a", "each JSON member is a column"},
	{"¦COPY payments FROM 'payments.csv'", "tidemill produce payments payments.csv"},
	{"¦EXPLAIN SELECT amount FROM payments", "submit reports errors"},
	{"¦DROP MODEL fraud", "tidemill delete model fraud"},
	{"¦UPDATE payments SET amount = 1", "INSERT INTO"},
	// Flink syntax.
	{"SELECT amount FROM ¦TABLE(TUMBLE(TABLE payments, DESCRIPTOR(ts), INTERVAL '1' HOUR))", "write COUNT(*) OVER a window"},
	{"SELECT ¦TUMBLE_START(ts, INTERVAL '1' HOUR) AS a", "write COUNT(*) OVER a window"},
	{"SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ¦PROCTIME() RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW) AS n", "the event's time"},
	{"SELECT ¦TO_TIMESTAMP_LTZ(card, 3) AS a", "write EPOCH_MS(milliseconds)"},
	{"SELECT amount FROM payments ¦FOR SYSTEM_TIME AS OF ts", "stream.from"},
	{"SELECT amount FROM payments ¦MATCH_RECOGNIZE (PARTITION BY card)", "write COUNT(*) OVER a window"},
	{"SELECT amount FROM payments ¦CROSS JOIN UNNEST(items)", "there is only LEFT JOIN"},
	{"¦SET 'execution.runtime-mode' = 'streaming'", "write WITH (…)"},
	{"CREATE ¦STREAM s AS SELECT amount FROM payments EMIT CHANGES", "tidemill produce"},
	// BigQuery syntax.
	{"SELECT ¦SAFE_DIVIDE(amount, 2) AS a", "write a / b"},
	{"SELECT ¦SAFE_CAST(card AS STRING) AS a", "a value that cannot be converted is null"},
	{"SELECT CAST(card AS ¦FLOAT64) AS a", "write DOUBLE"},
	{"SELECT ¦TIMESTAMP_DIFF(ts, ts, DAY) AS a", "EXTRACT(EPOCH FROM a)"},
	{"SELECT ¦TIMESTAMP_TRUNC(ts, HOUR) AS a", "EXTRACT(HOUR FROM ts)"},
	{"SELECT EXTRACT(¦DAYOFWEEK FROM ts) AS a", "use DOW"},
	{"SELECT ¦REGEXP_CONTAINS(merchant, 'a') AS a", "use LIKE"},
	{"SELECT ¦COUNTIF(amount > 1) OVER (" + window + ") AS n", "write COUNT(NULLIF(amount > 1, FALSE))"},
	{"SELECT ¦STRUCT(amount) AS a", "a column of its own"},
	{"SELECT amount FROM ¦ML.PREDICT(MODEL fraud, TABLE payments)", "INSERT INTO scored SELECT *, PREDICT(fraud) AS risk"},
	{"SELECT amount FROM ¦`project.set.payments`", `write "project.set.payments"`},
	{"CREATE MODEL fraud ¦TRANSFORM(amount) AS SELECT amount FROM payments", "alike for training and predictions"},
	// Syntax of Spark and other systems.
	{"SELECT amount FROM payments ¦LATERAL VIEW EXPLODE(items) t AS i", "there is only LEFT JOIN"},
	{"SELECT amount FROM payments ¦DISTRIBUTE BY card", "WITH (key = 'card')"},
	{"SELECT amount FROM payments ¦TABLESAMPLE (10 PERCENT)", "leave it out"},
	{"SELECT ¦NANVL(amount, 0) AS a", "write COALESCE(a, b)"},
	{"SELECT ¦DATE_ADD(ts, 1) AS a", "86400"},
	{"SELECT ts + ¦INTERVAL '1' DAY AS a", "EXTRACT(EPOCH FROM ts)"},
	{"SELECT ¦VARIANCE(amount) OVER (" + window + ") AS n", "POWER(STDDEV(x) OVER w, 2)"},
	{"SELECT ¦TOP 10 amount FROM payments", "--until-end"},
	{"SELECT ¦PREDICT(fraud) * 2 AS a", "INSERT INTO scored"},
	{"CREATE MODEL fraud ¦PREDICTING (fraud) FROM payments", "fraud AS label"},
	{"CREATE ¦TEMP MODEL fraud AS SELECT amount FROM payments", "leave it out"},
}

// whole expands a fragment of SQL from the table of mistakes to a full statement.
func whole(text string) string {
	plain := strings.TrimPrefix(text, "¦")
	if strings.HasPrefix(plain, "SELECT") && !strings.Contains(text, "-- no label") && !strings.HasPrefix(text, "¦") {
		list, rest, found := strings.Cut(text, " FROM payments")
		if !found && !strings.Contains(text, " FROM ") || !found && strings.Contains(text, "OVER") || !found && strings.Contains(text, "EXTRACT") {
			list, rest = text, ""
		} else if !found {
			return "CREATE MODEL fraud AS\n" + text
		}
		if strings.HasSuffix(strings.TrimSpace(list), ",") || strings.Contains(list, "(SELECT") || strings.Contains(list, "*") && !strings.Contains(list, "AS") {
			return "CREATE MODEL fraud AS\n" + text
		}
		return "CREATE MODEL fraud AS\n" + list + ", fraud AS label FROM payments" + rest
	}
	switch {
	case strings.HasPrefix(text, "SELECT"):
		return "CREATE MODEL fraud AS\n" + text
	case strings.HasPrefix(text, "WITH"):
		return "CREATE MODEL fraud " + strings.Replace(text, ") SELECT", ") AS\nSELECT", 1) + ", fraud AS label FROM payments"
	}
	return text
}

// The forms that error messages recommend are accepted.
func TestWorkingForms(t *testing.T) {
	for _, item := range []string{
		"COUNT(NULLIF(amount > 1, FALSE)) OVER (" + window + ")", "SUM(CASE WHEN country = 'de' THEN amount END) OVER (" + window + ")", "AVG(amount * amount) OVER (" + window + ")",
		"SUM(CASE WHEN amount > 1 THEN amount END) OVER (" + window + ")", "EXTRACT(EPOCH FROM ts) + 86400", "1000 * EXTRACT(EPOCH FROM ts)", "CASE WHEN country = 'b' THEN 1 ELSE 0 END", "merchant LIKE '%word%'", "EPOCH_MS(card)",
	} {
		if _, err := read("CREATE MODEL fraud AS SELECT " + item + " AS made, fraud AS label FROM payments"); err != nil {
			t.Errorf("%s: %v", item, err)
		}
	}
}

func TestMistakes(t *testing.T) {
	if len(mistakes) < 100 {
		t.Errorf("only %d mistakes", len(mistakes))
	}
	for _, m := range mistakes {
		marked := whole(m.text)
		at := strings.Index(marked, "¦")
		text := strings.Replace(marked, "¦", "", 1)
		_, err := read(text)
		if err == nil || !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%s: %v", text, err)
			continue
		}
		line := 1 + strings.Count(text[:at], "\n")
		column := 1 + len([]rune(text[strings.LastIndex(text[:at], "\n")+1:at]))
		place := tidemill.Place{File: "job.sql", Line: line, Column: column}.String() + ": "
		if first, _, _ := strings.Cut(err.Error(), "\n"); !strings.HasPrefix(first, place) || !strings.Contains(first, m.want) {
			t.Errorf("%s\n   says %v\n   want %s… %s", text, first, place, m.want)
		}
	}
}

func withoutRows(schema *arrow.Schema) lookup.Input {
	return lookup.Input{Schema: schema, Sample: func(int64, func(arrow.RecordBatch)) error { return nil }}
}
