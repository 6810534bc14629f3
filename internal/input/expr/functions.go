package expr

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// function describes a function that expressions can call.
type function struct {
	minArgs, maxArgs int // minimum and maximum number of arguments; a maximum of 0 means no limit
	form             string
}

func (f function) describeArgCount() string {
	switch {
	case f.maxArgs == 0:
		return fmt.Sprintf("%d values or more", f.minArgs)
	case f.maxArgs > f.minArgs+1:
		return fmt.Sprintf("%d to %d values", f.minArgs, f.maxArgs)
	case f.minArgs != f.maxArgs:
		return fmt.Sprintf("%d or %d values", f.minArgs, f.maxArgs)
	case f.minArgs == 1:
		return "one value"
	}
	return fmt.Sprintf("%d values", f.minArgs)
}

var functions = map[string]function{
	"ABS": {1, 1, "ABS(amount)"}, "LN": {1, 1, "LN(1 + amount)"}, "EXP": {1, 1, "EXP(x)"}, "SQRT": {1, 1, "SQRT(x)"}, "POWER": {2, 2, "POWER(x, 2)"},
	"FLOOR": {1, 1, "FLOOR(x)"}, "CEIL": {1, 1, "CEIL(x)"}, "ROUND": {1, 2, "ROUND(x) or ROUND(x, 2)"},
	"LOWER": {1, 1, "LOWER(name)"}, "UPPER": {1, 1, "UPPER(name)"}, "TRIM": {1, 1, "TRIM(name)"}, "LENGTH": {1, 1, "LENGTH(name)"},
	"SUBSTRING": {2, 3, "SUBSTRING(name, 1, 3)"}, "COALESCE": {1, 0, "COALESCE(a, b)"}, "NULLIF": {2, 2, "NULLIF(a, b)"},
	"GREATEST": {1, 0, "GREATEST(a, b)"}, "LEAST": {1, 0, "LEAST(a, b)"},
	"SCORE":        {1, 0, "SCORE('model.txt')"},
	"TO_TIMESTAMP": {1, 1, "TO_TIMESTAMP(seconds)"}, "EPOCH_MS": {1, 1, "EPOCH_MS(milliseconds)"},
	"REGEXP_EXTRACT": {2, 4, `REGEXP_EXTRACT(message, 'port (\d+)', 1)`}, "REGEXP_MATCHES": {2, 3, "REGEXP_MATCHES(message, 'fail|denied')"},
	"LOG_TEMPLATE": {1, 1, "LOG_TEMPLATE(message)"},
}

// alternatives maps functions of other SQL dialects to advice on what to write instead.
var alternatives = map[string]string{
	"LOG": "write LN(x), or for base 10 LN(x) / LN(10)", "LOG10": "write LN(x) / LN(10)", "LOG2": "write LN(x) / LN(2)", "LOG1P": "write LN(1 + x)", "EXPM1": "write EXP(x) - 1",
	"POW": "write POWER(x, 2)", "SQR": "write x * x", "SQUARE": "write x * x", "CEILING": "write CEIL(x)", "TRUNC": "write FLOOR(x)", "TRUNCATE": "write FLOOR(x)", "INT": "write CAST(x AS BIGINT)",
	"SIGN": "write CASE WHEN x > 0 THEN 1 WHEN x < 0 THEN -1 ELSE 0 END", "MOD": "write a % b", "DIV": "write FLOOR(a / b)",
	"IF": "write CASE WHEN a > 1 THEN b ELSE c END", "IIF": "write CASE WHEN a > 1 THEN b ELSE c END", "DECODE": "write CASE WHEN a = 1 THEN b ELSE c END",
	"IFNULL": "write COALESCE(a, b)", "NVL": "write COALESCE(a, b)", "NVL2": "write CASE WHEN a IS NOT NULL THEN b ELSE c END", "ISNULL": "write a IS NULL, or COALESCE(a, b)",
	"ZEROIFNULL": "write COALESCE(a, 0)", "NULLIFZERO": "write NULLIF(a, 0)", "ISNAN": "write a IS NULL: an invalid result is null",
	"LEN": "write LENGTH(name)", "CHAR_LENGTH": "write LENGTH(name)", "SUBSTR": "write SUBSTRING(name, 1, 3)", "MID": "write SUBSTRING(name, 1, 3)",
	"LEFT": "write SUBSTRING(name, 1, 3)", "RIGHT": "write SUBSTRING(name, -3, 3)", "CONCAT": "write a || b", "LCASE": "write LOWER(name)", "UCASE": "write UPPER(name)",
	"LTRIM": "write TRIM(name)", "RTRIM": "write TRIM(name)", "CONTAINS": "write name LIKE '%word%'", "STARTS_WITH": "write name LIKE 'word%'", "STARTSWITH": "write name LIKE 'word%'",
	"ENDS_WITH": "write name LIKE '%word'", "REGEXP_LIKE": forPatterns,
	"TO_CHAR": "write CAST(x AS VARCHAR)", "TO_NUMBER": "write CAST(x AS DOUBLE)", "TO_DATE": "write CAST(x AS TIMESTAMP)", "CONVERT": "write CAST(x AS DOUBLE)", "SAFE_CAST": "write CAST(x AS DOUBLE): a value that cannot be converted is null",
	"DATE": "write CAST(x AS TIMESTAMP)", "TIMESTAMP": "write CAST(x AS TIMESTAMP)", "TO_UNIXTIME": "write EXTRACT(EPOCH FROM ts)", "UNIX_TIMESTAMP": "write EXTRACT(EPOCH FROM ts)", "FROM_UNIXTIME": "write TO_TIMESTAMP(ts)",
	"DATE_PART": "write EXTRACT(HOUR FROM ts)", "DATEPART": "write EXTRACT(HOUR FROM ts)", "DATE_TRUNC": "write EXTRACT(HOUR FROM ts) or another part", "DAYOFWEEK": "write EXTRACT(DOW FROM ts)", "WEEKDAY": "write EXTRACT(DOW FROM ts)",
	"DATEDIFF": "write EXTRACT(EPOCH FROM a) - EXTRACT(EPOCH FROM b), in seconds", "DATE_DIFF": "write EXTRACT(EPOCH FROM a) - EXTRACT(EPOCH FROM b), in seconds", "TIMESTAMPDIFF": "write EXTRACT(EPOCH FROM a) - EXTRACT(EPOCH FROM b), in seconds",
	"HASH": "select the column itself: text is hashed automatically", "MD5": "select the column itself: text is hashed automatically",
	"PREDICT": "give it a column of its own, by which QUALIFY can filter: INSERT INTO scored SELECT *, PREDICT(fraud) AS risk FROM payments QUALIFY risk > 0.9", "TUMBLE": "write COUNT(*) OVER a window", "HOP": "write COUNT(*) OVER a window",
	"TUMBLE_START": "write COUNT(*) OVER a window", "SESSION": "write COUNT(*) OVER a window", "PROCTIME": "name the column with the event's time",
	"DATE_FORMAT": "write EXTRACT(HOUR FROM ts) or another part", "TIMESTAMP_TRUNC": "write EXTRACT(HOUR FROM ts) or another part", "TIME_BUCKET": "write EXTRACT(HOUR FROM ts) or another part",
	"AGE": "write EXTRACT(EPOCH FROM a) - EXTRACT(EPOCH FROM b), in seconds", "TIMESTAMP_DIFF": "write EXTRACT(EPOCH FROM a) - EXTRACT(EPOCH FROM b), in seconds",
	"DATE_ADD": "write EXTRACT(EPOCH FROM ts) + 86400, in seconds", "DATE_SUB": "write EXTRACT(EPOCH FROM ts) - 86400, in seconds", "UNIX_MILLIS": "write 1000 * EXTRACT(EPOCH FROM ts)", "UNIX_SECONDS": "write EXTRACT(EPOCH FROM ts)",
	"TO_TIMESTAMP_LTZ": "write EPOCH_MS(milliseconds)", "TIMESTAMP_MILLIS": "write EPOCH_MS(milliseconds)", "TIMESTAMP_SECONDS": "write TO_TIMESTAMP(seconds)",
	"SAFE_DIVIDE": "write a / b: an invalid result is null", "IEEE_DIVIDE": "write a / b: an invalid result is null", "NANVL": "write COALESCE(a, b): an invalid result is null",
	"ANY": "write x IN (1, 2)", "FIELD": "write CASE WHEN a = 'b' THEN 1 ELSE 0 END", "FORMAT": "write CAST(x AS VARCHAR)", "POSITION": "write name LIKE '%word%'", "INSTR": "write name LIKE '%word%'",
	"STRPOS": "write name LIKE '%word%'", "LOCATE": "write name LIKE '%word%'", "REGEXP_CONTAINS": forPatterns, "REPLACE": "change the text before producing it", "REGEXP_REPLACE": "change the text before producing it",
	"REGEXP_SUBSTR": forParts, "REGEXP_EXTRACT_ALL": forParts, "REGEXP_FULL_MATCH": "write REGEXP_MATCHES(name, '^(?:a|b)$')", "SPLIT": forParts, "SPLIT_PART": forParts, "SPLIT_INDEX": forParts,
	"JSON_VALUE": `each JSON member is a column of its own, named like: "a.b"`, "JSON_EXTRACT": `each JSON member is a column of its own, named like: "a.b"`, "GET_JSON_OBJECT": `each JSON member is a column of its own, named like: "a.b"`,
}

const (
	forPatterns = "use LIKE, or write REGEXP_MATCHES(name, 'a|b')"
	forParts    = "give each part a column of its own: REGEXP_EXTRACT(name, '^([^,]*),([^,]*)', 2)"
)

// withoutCall maps the keywords for the current time, which need no parentheses, to their remedies.
var withoutCall = map[string]string{
	"CURRENT_TIMESTAMP": "compare with a column of times, or write TIMESTAMP '2026-01-31'", "CURRENT_DATE": "compare with a column of times, or write TIMESTAMP '2026-01-31'",
	"CURRENT_TIME": "compare with a column of times", "LOCALTIMESTAMP": "compare with a column of times", "SYSDATE": "compare with a column of times",
}

// aggregates maps aggregate functions to their remedies. An empty remedy means that the function is supported, as a
// windowed column of its own.
var aggregates = map[string]string{
	"COUNT": "", "SUM": "", "AVG": "", "MEAN": "write AVG(amount) OVER a window", "MIN": "", "MAX": "", "FIRST": "", "LAST": "", "STDDEV": "", "STDDEV_SAMP": "",
	"STDDEV_POP": "write STDDEV(x) OVER w * SQRT(1 - 1 / COUNT(x) OVER w)", "VAR_POP": "write POWER(STDDEV(x) OVER w, 2) * (1 - 1 / COUNT(x) OVER w)",
	"VARIANCE": forVariance, "VAR_SAMP": forVariance, "STDEV": "write STDDEV(x) OVER a window", "STD": "write STDDEV(x) OVER a window",
	"MEDIAN": "use AVG", "FIRST_VALUE": "", "LAST_VALUE": "", "LAG": "", "LEAD": "leave it out: future rows are not known at prediction time",
	"ROW_NUMBER": "write COUNT(*) OVER a window", "RANK": "use COUNT, SUM or AVG", "DENSE_RANK": "use COUNT, SUM or AVG", "NTILE": "use COUNT, SUM or AVG", "APPROX_COUNT_DISTINCT": "", "ANY_VALUE": "use COUNT, SUM or AVG",
	"COUNTIF": "write COUNT(NULLIF(amount > 1, FALSE))", "COUNT_IF": "write COUNT(NULLIF(amount > 1, FALSE))", "SUMIF": "write SUM(CASE WHEN country = 'de' THEN amount END)",
	"GROUP_CONCAT": "use COUNT, SUM or AVG", "STRING_AGG": "use COUNT, SUM or AVG", "LISTAGG": "use COUNT, SUM or AVG", "ARRAY_AGG": forHistory, "COLLECT_LIST": forHistory,
	"LIST": forHistory, "MAX_BY": "", "ARG_MAX": "",
}

const (
	forHistory  = "write MAX_BY(item, ts, 20) OVER a window for the last 20 items"
	forVariance = "write POWER(STDDEV(x) OVER w, 2)"
)

// IsAggregate reports whether word is an aggregate function. If the function is not supported, remedy describes an
// alternative.
func IsAggregate(word string) (remedy string, ok bool) {
	remedy, ok = aggregates[strings.ToUpper(word)]
	return remedy, ok
}

func failUnknownFunction(t Token, up string) {
	remedy, over := aggregates[up]
	switch {
	case over && remedy == "":
		fail(t.At, "give it a column of its own, over a window", "%s aggregates over rows, which is not possible here", up)
	case over:
		fail(t.At, remedy, "there is no %s", up)
	case up == "NOW" || up == "RANDOM" || up == "RAND" || up == "UUID" || up == "GETDATE" || withoutCall[up] != "":
		fail(t.At, "compute it when producing", "there is no %s: the same row has to give the same value at any time", up)
	case slices.Contains(parts, up):
		fail(t.At, fmt.Sprintf("write EXTRACT(%s FROM ts)", up), "there is no function %s", up)
	}
	if remedy = alternatives[up]; remedy == "" {
		names := slices.Sorted(maps.Keys(functions))
		if near := tidemill.Nearest(up, names); near != "" {
			remedy = "did you mean " + functions[near].form + "?"
		} else {
			remedy = "there are " + strings.Join(names, ", ") + ", CASE, CAST and EXTRACT"
		}
	}
	fail(t.At, remedy, "there is no function %s", t)
}
