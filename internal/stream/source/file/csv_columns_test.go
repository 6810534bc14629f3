package file

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	columnsHeader = "a,b,c,d,e,f\n"
	columnsRow    = "1,\"a\",1.5,2024-02-29 10:00:00.125,true,x\n"
)

// regularCells has, by column, the cells that leave a block to the parser of columns.
var regularCells = [][]string{
	{"0", "7", "12345678", "123456789", "-3", "", "90", `"12"`, "NA", " 5", "1.0"},
	{"a", "", "exactly 16 bytes", "more than sixteen bytes", "é", `"quoted"`, `""`, " left", "right ", `="007"`, `"a,b"`, `"a"",""b"`, `5" wide`, `" "`, "\x00"},
	{"1.5", "", "-2e3", "4", "nan"},
	{"2024-02-29 10:00:00.125", "1969-12-31 23:59:59.5", "", "2024-03-01 00:00:00", "2024-03-01"},
	{"true", "false", ""},
	{"x", "#", `"z,"`, `"z"`, `" z "`, `"=z"`, `""`, `"more than sixteen bytes"`, `"""z"`, `"z"""`},
}

// randomTable returns a table of regular cells. After its first rows, about one cell in oneIn is drawn from odd instead.
func randomTable(r *rand.Rand, odd []string, oneIn int) string {
	text := columnsHeader + strings.Repeat(columnsRow, 3)
	for row := range 300 {
		var cells []string
		for _, values := range regularCells {
			if len(odd) > 0 && row > 70 && r.IntN(oneIn) == 0 {
				values = odd
			}
			cells = append(cells, values[r.IntN(len(values))])
		}
		text += strings.Join(cells, ",") + "\n"
	}
	if r.IntN(2) == 0 {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	return text
}

func TestColumnsEqualRows(t *testing.T) {
	odd := []string{
		"007", "1:", "2.5", "99999999999999999999", "\"two\nlines\"", `"`, `"a"b`, `"a""`, "a,b", "\xff", "\n", "\r", "\xEF\xBB\xBF1", "Total", "2024-03-01T00:00:00.5Z",
		"\n,,,,,\n", "\n\"\",,,,,\n", "\n" + columnsHeader, "\n# remark\n", strings.Repeat("long", 60),
	}
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for range 80 {
		text := randomTable(r, odd, 700)
		opts := Options{Format: CSV, Mem: []memory.Allocator{rows.Reused, checked(t)}[r.IntN(2)]}
		switch r.IntN(8) {
		case 0:
			opts.Missing = []string{"7", "a"}
		case 1:
			opts.Columns = []ColumnType{{Name: "b"}} // the column is skipped
		case 2:
			opts.Encoding = "windows-1253"
		case 3:
			text = strings.ReplaceAll(text, ",", "|")
		case 4:
			text, opts.Format = strings.ReplaceAll(text, ",", "\t"), TSV
		}
		parseBothWays(t, func() io.Reader { return strings.NewReader(text) }, opts, r.IntN(4) > 0, 1+r.IntN(200), 64)
	}
}

// The parser of columns accepts all regular cells, and gives the bytes and the sums that the parser of rows gives.
func TestColumnsParseRegularBlocks(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for range 20 {
		text := randomTable(r, nil, 0)
		rs, err := OpenRows("a.csv", regular{strings.NewReader(text)}, Options{InferRows: 3, Mem: checked(t)})
		if err != nil {
			t.Fatal(err)
		}
		file := rs.(*textFileRows)
		byColumn, byRow := file.newLineBlock(), file.newLineBlock()
		newParallelParser(file).readBlock(byColumn)
		byRow.text, byRow.columns, byRow.done = byColumn.text, nil, make(chan struct{})
		byRow.parse()
		if !byColumn.parseByColumn() || !byRow.usable {
			t.Fatalf("a parser has refused:\n%s", text)
		}
		got, _ := rows.AppendIPCMessage(nil, byColumn.chunk.Rows, nil)
		want, _ := rows.AppendIPCMessage(nil, byRow.chunk.Rows, nil)
		if len(got) == 0 || !bytes.Equal(got, want) || !slices.Equal(byColumn.parser.totals.part, byRow.parser.totals.part) {
			t.Fatalf("the rows or the sums %v and %v differ:\n%s", byColumn.parser.totals.part, byRow.parser.totals.part, text)
		}
		byColumn.chunk.Rows.Release()
		byRow.chunk.Rows.Release()
		rs.Close()
	}
}

// A row of totals is found below blocks that were parsed by column.
func TestColumnsAreSummedForTotals(t *testing.T) {
	text := "shop,n\n" + strings.Repeat("a,3\nb,-1\n", 100) + "Total,200\n"
	parseBothWays(t, func() io.Reader { return strings.NewReader(text) }, Options{Format: CSV}, false, 70, 64)
}

func FuzzColumns(f *testing.F) {
	f.Add([]byte(columnsRow+"22,\"x,\"\"y\",,,false,\"z\"\r\n"), uint8(0))
	f.Add([]byte("012, a ,1e3,2024-02-29T10:00:00Z,1,=\"1\"\nTotal,,6,,,\n"), uint8(1))
	f.Fuzz(func(t *testing.T, lines []byte, n uint8) {
		text := columnsHeader + strings.Repeat(columnsRow, 3) + string(lines)
		parseBothWays(t, func() io.Reader { return strings.NewReader(text) }, Options{Format: CSV, Mem: rows.Reused}, true, 1+int(n%4), 3)
	})
}

func TestFindSeparators(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for range 2000 {
		text, letters := make([]byte, 1+r.IntN(300)+textSlack), 2+r.IntN(8)
		for i := range text {
			text[i] = ",\nabcdefgh"[r.IntN(letters)]
		}
		to := len(text) - textSlack
		from := r.IntN(to)
		if got, want := findSeparators([]int32{-1}, text, from, to, ','), findSeparatorsInGo([]int32{-1}, text, from, to, ','); !slices.Equal(got, want) {
			t.Fatalf("%q from %d to %d: %v, want %v", text, from, to, got, want)
		}
	}
}
