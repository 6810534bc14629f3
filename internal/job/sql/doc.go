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
