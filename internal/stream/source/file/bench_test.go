package file

import (
	"bytes"
	"fmt"
	"io"
	"testing"
)

// BenchmarkCSV reads a plain, machine-written CSV file.
func BenchmarkCSV(b *testing.B) {
	var text bytes.Buffer
	text.WriteString("ts,user,item,price,qty,clicked\n")
	const rows = 200_000
	for i := range rows {
		fmt.Fprintf(&text, "2026-03-%02dT%02d:%02d:00Z,u%d,i%d,%.2f,%d,%d\n", i%28+1, i%24, i%60, i%9973, i%997, float64(i*37%10000)/100, i%9, i&1)
	}
	b.SetBytes(int64(text.Len()))
	for b.Loop() {
		rs, err := OpenRows("a.csv", bytes.NewReader(text.Bytes()), Options{Sums: true})
		if err != nil {
			b.Fatal(err)
		}
		for {
			c, err := rs.Next(4096)
			if err == io.EOF {
				break
			}
			if err != nil {
				b.Fatal(err)
			}
			c.Rows.Release()
		}
		rs.Close()
	}
	b.ReportMetric(rows*float64(b.N)/b.Elapsed().Seconds(), "rows/s")
}
