package learnbench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// A Table generates rows, each a function of a seed and its number.
type Table struct {
	Name  string
	Label string
	// Fewer is the factor by which the benchmark's file has fewer rows than that of clicks.
	Fewer int64
	// Texts lists the columns of free text, which the other systems have to be told.
	Texts []string
	rows  func(seed uint64, first int64, n int) arrow.RecordBatch
}

// Tables returns the generated tables.
func Tables() []Table {
	clicks := func(seed uint64, first int64, n int) arrow.RecordBatch {
		return (&workload.Clicks{Seed: seed}).Batch(first, n)
	}
	return []Table{
		{Name: "clicks", Label: "clicked", Fewer: 1, rows: clicks},
		{Name: "reviews", Label: "liked", Fewer: 10, Texts: []string{"review"}, rows: generateReviews},
		{Name: "catalog", Label: "department", Fewer: 50, Texts: []string{"title"}, rows: generateCatalog},
	}
}

// GeneratedTableByName returns the generated table with the given name.
func GeneratedTableByName(name string) (Table, error) {
	var names []string
	for _, t := range Tables() {
		if t.Name == name {
			return t, nil
		}
		names = append(names, t.Name)
	}
	return Table{}, tidemill.Invalid("there is no table %q", "use "+strings.Join(names, ", "), name)
}

// ParquetWriter returns a writer of a Parquet file; see package file/parquet.
type ParquetWriter func(io.Writer, *arrow.Schema) (file.Writer, error)

// Write writes the rows [first, first+n) to a file, in the format that its name implies. n must be positive.
func (t Table) Write(name string, seed uint64, first, n int64, newParquet ParquetWriter) (err error) {
	format, err := file.FormatFromExtension(name)
	if err != nil {
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buffered := bufio.NewWriterSize(f, 1<<20)
	var w file.Writer
	const batchRows = 4096
	for done := int64(0); done < n && err == nil; done += batchRows {
		rec := t.rows(seed, first+done, int(min(batchRows, n-done)))
		if w == nil {
			w, err = file.NewWriter(buffered, format, rec.Schema(), newParquet)
		}
		if err == nil {
			err = w.Write(rec)
		}
		rec.Release()
	}
	if err != nil {
		return fmt.Errorf("write the table %s: %w", t.Name, err)
	}
	return errors.Join(w.Close(), buffered.Flush())
}

// generateRows returns n rows of texts and numbers. For each, it calls row with a generator that depends on the seed and
// on the row's number. row returns a string or a float64 for each field.
func generateRows(fields []arrow.Field, seed uint64, first int64, n int, row func(*rand.Rand) []any) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	defer b.Release()
	for i := range int64(n) {
		for k, v := range row(rand.New(rand.NewPCG(seed, tidemill.Mix(uint64(first+i))))) {
			switch v := v.(type) {
			case string:
				b.Field(k).(*array.StringBuilder).Append(v)
			case float64:
				b.Field(k).(*array.Float64Builder).Append(v)
			}
		}
	}
	return b.NewRecordBatch()
}

func stringArrowField(name string) arrow.Field {
	return arrow.Field{Name: name, Type: arrow.BinaryTypes.String}
}
func float64ArrowField(name string) arrow.Field {
	return arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Float64}
}

// zipf draws one of n ranks. The chance of rank r is about proportional to 1/(r+1).
func zipf(r *rand.Rand, n int) int { return min(n-1, int(math.Pow(float64(n+1), r.Float64()))-1) }

// pseudoRandomEffect returns a fixed number between -1 and 1 for each value of each column.
func pseudoRandomEffect(seed uint64, column, value int) float64 {
	return float64(tidemill.Mix(tidemill.Mix(seed+uint64(column))+uint64(value))>>11)/(1<<52) - 1
}

// wordForFrequencyRank returns a distinct pronounceable word for each rank. Frequent words are short.
func wordForFrequencyRank(rank int) string {
	const consonants, vowels = "bdfgklmnprstvz", "aeiou"
	var w []byte
	for rank++; rank > 0; rank /= len(consonants) * len(vowels) {
		w = append(w, consonants[rank%len(consonants)], vowels[rank/len(consonants)%len(vowels)])
	}
	return string(w)
}

func roundToCents(x float64) float64 { return math.Round(100*x) / 100 }

// generateReviews generates texts of 10 to 70 words from a vocabulary of 20,000. The words, the product and the price determine
// the chance of a positive label.
func generateReviews(seed uint64, first int64, n int) arrow.RecordBatch {
	fields := []arrow.Field{stringArrowField("liked"), stringArrowField("product"), stringArrowField("user"), float64ArrowField("price"), stringArrowField("review")}
	return generateRows(fields, seed, first, n, func(r *rand.Rand) []any {
		product, size := zipf(r, 5000), r.NormFloat64()
		words, mood := make([]string, 10+r.IntN(61)), 0.0
		for i := range words {
			rank := zipf(r, 20_000)
			words[i] = wordForFrequencyRank(rank)
			if rank >= 20 { // the 20 most frequent words have no effect on the label
				mood += pseudoRandomEffect(seed, 0, rank)
			}
		}
		score := 4*mood/math.Sqrt(float64(len(words))) + pseudoRandomEffect(seed, 1, product) - 0.4*size
		liked := strconv.FormatBool(r.Float64() < 1/(1+math.Exp(-score)))
		return []any{liked, fmt.Sprint("p", product), fmt.Sprint("u", zipf(r, 100_000)), roundToCents(math.Exp(3 + size)), strings.Join(words, " ") + "."}
	})
}

// departments is the number of classes in the table catalog.
const departments = 20

// generateCatalog generates products in 20 departments of different sizes. Each department prefers some words and brands, and
// has its own typical price and weight.
func generateCatalog(seed uint64, first int64, n int) arrow.RecordBatch {
	fields := []arrow.Field{stringArrowField("department"), stringArrowField("title"), stringArrowField("brand"), stringArrowField("country"), float64ArrowField("price"), float64ArrowField("weight")}
	return generateRows(fields, seed, first, n, func(r *rand.Rand) []any {
		class := min(r.IntN(departments), r.IntN(2*departments))
		// draw returns one of n values, which with the given chance is among the department's favourites.
		draw := func(n int, chance float64) int {
			if r.Float64() < chance {
				return (zipf(r, n/10) + (class+1)*n/(departments+1)) % n
			}
			return zipf(r, n)
		}
		words := make([]string, 3+r.IntN(8))
		for i := range words {
			words[i] = wordForFrequencyRank(draw(10_000, 0.2))
		}
		price := math.Exp(3 + pseudoRandomEffect(seed, 2, class) + r.NormFloat64())
		weight := math.Exp(1 + 2*pseudoRandomEffect(seed, 3, class) + r.NormFloat64())
		return []any{fmt.Sprint("d", class), strings.Join(words, " "), fmt.Sprint("b", draw(2000, 0.3)), fmt.Sprint("c", zipf(r, 40)), roundToCents(price), roundToCents(weight)}
	})
}
