package parquet

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/pierrec/lz4/v4"
)

// lz4Codec decodes pages of the deprecated LZ4 codec. It accepts Hadoop's framing, with two lengths before each block,
// and the bare blocks that other writers produce. The embedded codec implements the other methods.
type lz4Codec struct{ compress.Codec }

// registerCodecs adds this package's codecs to the Parquet library's global registry, which is the only way to supply a
// codec.
var registerCodecs = sync.OnceFunc(func() {
	if raw, err := compress.GetCodec(compress.Codecs.Lz4Raw); err == nil {
		compress.RegisterCodec(compress.Codecs.Lz4, lz4Codec{raw})
	}
	if snappy, err := compress.GetCodec(compress.Codecs.Snappy); err == nil {
		compress.RegisterCodec(compress.Codecs.Snappy, emptyPageTolerantCodec{snappy})
	}
})

// emptyPageTolerantCodec decodes a zero-length page as a page without values. Some programs write such pages.
type emptyPageTolerantCodec struct{ compress.Codec }

// DecodeWithError implements compress.ErrorCodec.
func (c emptyPageTolerantCodec) DecodeWithError(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return dst[:0], nil
	}
	return compress.Decode(c.Codec, dst, src)
}

func (c lz4Codec) Decode(dst, src []byte) []byte {
	out, err := c.DecodeWithError(dst, src)
	if err != nil {
		panic(err)
	}
	return out
}

// DecodeWithError implements compress.ErrorCodec.
func (lz4Codec) DecodeWithError(dst, src []byte) ([]byte, error) {
	if out, ok := decodeHadoopLZ4(dst, src); ok {
		return out, nil
	}
	n, err := lz4.UncompressBlock(src, dst)
	if err != nil {
		return nil, errors.New("the LZ4 data is damaged")
	}
	return dst[:n], nil
}

func decodeHadoopLZ4(dst, src []byte) ([]byte, bool) {
	at := 0
	for len(src) > 0 {
		if len(src) < 8 {
			return nil, false
		}
		whole, packed := int(binary.BigEndian.Uint32(src)), int(binary.BigEndian.Uint32(src[4:]))
		src = src[8:]
		if packed > len(src) || whole > len(dst)-at {
			return nil, false
		}
		n, err := lz4.UncompressBlock(src[:packed], dst[at:at+whole])
		if err != nil || n != whole {
			return nil, false
		}
		at, src = at+n, src[packed:]
	}
	return dst[:at], true
}
