package rpc

import (
	"compress/zlib"
	"io"
)

// deflateDecompressor decompresses requests in the zlib format, which gRPC clients in other languages call deflate and gRPC for Go
// lacks. It is set per server, because a process-wide compressor could only be registered in an init function.
// Responses to such requests are uncompressed, which every client accepts.
type deflateDecompressor struct {
	limit int // maximum size of a decompressed message, in bytes
}

// Type returns the name of the encoding.
func (deflateDecompressor) Type() string { return "deflate" }

// Do decompresses the message in r. If the message is too large, Do returns one byte more than the limit, so that gRPC
// refuses it.
func (d deflateDecompressor) Do(r io.Reader) ([]byte, error) {
	decompressSlots <- struct{}{}
	defer func() { <-decompressSlots }()
	z, err := zlib.NewReader(r)
	if err != nil {
		return nil, err
	}
	defer z.Close()
	return io.ReadAll(io.LimitReader(z, int64(d.limit)+1))
}
