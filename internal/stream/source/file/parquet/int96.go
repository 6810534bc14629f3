package parquet

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	pq "github.com/apache/arrow-go/v18/parquet/file"

	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// int96Type is the type of a column of INT96 times, as Spark and Impala write them. The Parquet library would convert
// them to nanoseconds, and refuse a file with a time after 2262.
var int96Type = &arrow.TimestampType{Unit: arrow.Microsecond}

// withZoneOfInt96 marks a column of INT96 times as instants if Spark has written it. The type does not say which kind of times it
// holds, so a column that exists already decides.
func withZoneOfInt96(column arrow.Field, f *pq.Reader, opts file.Options) arrow.Field {
	isInstant := f.MetaData().KeyValueMetadata().FindValue("org.apache.spark.version") != nil
	if known, ok := opts.Existing[column.Name]; ok && known.Type.ID() == arrow.TIMESTAMP {
		isInstant = !zone.IsLocalTimeColumn(known)
	}
	if isInstant {
		return zone.MarkColumnAsInstants(column)
	}
	return column
}

// readInt96 returns the next n values of a column of INT96 times.
func (m *customColumnReader) readInt96(n int, mem memory.Allocator) (arrow.Array, error) {
	b := array.NewTimestampBuilder(mem, int96Type)
	defer b.Release()
	b.Reserve(n)
	values, levels := make([]parquet.Int96, n), make([]int16, n)
	for b.Len() < n {
		if err := m.nextChunk(); err != nil {
			return nil, err
		}
		rows, _, err := m.chunk.(*pq.Int96ColumnChunkReader).ReadBatch(int64(n-b.Len()), values, levels, nil)
		if err != nil {
			return nil, err
		}
		next, full := 0, m.chunk.Descriptor().MaxDefinitionLevel()
		for i := range int(rows) {
			if full > 0 && levels[i] < full {
				b.AppendNull()
				continue
			}
			v := values[next]
			next++
			const epoch, day = 2_440_588, 86_400_000_000 // Julian day number of 1970-01-01, and microseconds per day
			b.Append(arrow.Timestamp((int64(binary.LittleEndian.Uint32(v[8:]))-epoch)*day + int64(binary.LittleEndian.Uint64(v[:8])/1000)))
		}
	}
	return b.NewArray(), nil
}
