// Package sql converts between a job and its form as one SQL statement:
//
//	CREATE MODEL fraud WITH (architecture.kind = 'deepfm') AS
//	SELECT merchant, LN(1 + amount) AS amount, COUNT(*) OVER h AS card_1h, fraud AS label
//	FROM payments WHERE country <> 'test'
//	WINDOW h AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW)
//
// A statement is only another syntax for the YAML that internal/job/spec reads. Translate generates that YAML, so both
// forms are checked by the same code and have the same meaning. A Translation records which part of the statement each
// line of YAML comes from, and maps error positions back to the statement.
//
// docs/guide/sql.md describes the language. Package internal/input/expr parses its expressions.
package sql

// # SQL is translated to YAML
//
// CREATE MODEL … AS SELECT … and a job file must obey the same rules. internal/job/sql therefore translates a statement into YAML, and maps
// error positions back to the statement. This also works with a server that knows no SQL. A WITH option is a YAML path, so every new key is
// available in SQL at once.
//
// The parser is hand-written, so that its errors (mistakes_test.go) can say what to write in place of another system's dialect.
//
// Rejected:
//   - AfterShip/clickhouse-sql-parser, the closest fit in pure Go. Its errors only name the unexpected token, its dialect differs, and it
//     cannot parse a bare expression.
