package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// totalWords lists the words, in several languages, that begin a row of totals below a table.
const totalWords = "|total|totals|grand total|sum|sums|summe|gesamt|gesamtsumme|insgesamt|totale|totaal|total general|total général|totaux|suma|razem|summa|toplam|yhteensä|итого|всего|合计|总计|合計|総計|합계|총계|"

// excludeTotalsRow excludes the last row of a table if it is a row of totals. Such a row begins with one of totalWords, is empty
// in the other text and time columns, and holds the sum of at least one column. text must be the whole file.
func (d *DetectedLayout) excludeTotalsRow(name string, text []byte, opts *Options) {
	body := bytes.TrimRight(text, "\r\n\t ,;|")
	last := body[bytes.LastIndexByte(body, '\n')+1:]
	word := strings.Trim(strings.ToLower(string(bytes.TrimLeft(last, ",;|\t \""))), " ")
	if end := strings.IndexAny(word, string(d.Dialect.Separator)+"\":"); end > 0 {
		word = strings.TrimSpace(word[:end])
	}
	if word == "" || !strings.Contains(totalWords, "|"+word+"|") {
		return
	}
	sc := d.newCSVScanner(name, lineReaderForText(text, opts.MaxLine), opts)
	if sc.begin() != nil {
		return
	}
	var before []string // fields of the previous row
	line := 0
	sums := make([]float64, len(d.names))
	value := func(i int, s string) (float64, bool) {
		var buf [48]byte
		p, _, ok := appendPlainNumber(buf[:0], []byte(s), d.readings[i].mark)
		v, err := strconv.ParseFloat(string(p), 64)
		return v, ok && err == nil
	}
	at := make([]int, len(d.names)) // column index of each field; -1 if the field is ignored
	for i, k := 0, 0; i < len(d.names); i++ {
		at[i] = -1
		if d.names[i] != "" {
			at[i], k = k, k+1
		}
	}
	for {
		err := sc.scan()
		if err == io.EOF {
			break
		}
		var f *recordError
		if errors.As(err, &f) || sc.allFieldsEmpty() {
			continue
		}
		for i, s := range before {
			if i < len(at) && at[i] >= 0 {
				if v, ok := value(at[i], s); ok {
					sums[i] += v
				}
			}
		}
		before, line = before[:0], sc.line
		for _, f := range sc.fields {
			before = append(before, string(f))
		}
	}
	equal, first := 0, true
	for i, s := range before {
		if i >= len(at) || at[i] < 0 || strings.Trim(s, " -–") == "" {
			continue
		}
		t := d.schema.Field(at[i]).Type.ID()
		switch v, ok := value(at[i], s); {
		case first:
			first = false
		case t != arrow.INT64 && t != arrow.FLOAT64 || !ok:
			return
		default:
			equal += boolToInt(v != 0 && math.Abs(v-sums[i]) <= 1e-6*math.Abs(v))
		}
	}
	if equal > 0 {
		d.Dialect.Until = line
		d.Rows--
		d.Warnings = append(d.Warnings, fmt.Sprintf("line %d has the totals, and is skipped", line))
	}
}
