package parquet

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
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

// unixMicrosOfInt96 converts a time, which has the nanoseconds of its day before its Julian day number.
func unixMicrosOfInt96(v parquet.Int96) int64 {
	const epoch, day = 2_440_588, 86_400_000_000 // Julian day number of 1970-01-01, and microseconds per day
	return (int64(binary.LittleEndian.Uint32(v[8:]))-epoch)*day + int64(binary.LittleEndian.Uint64(v[:8])/1000)
}
