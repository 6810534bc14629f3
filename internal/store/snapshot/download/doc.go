// Package download reads blobs from a store whose connection may break.
//
// A download that breaks off continues at the next byte. A reader therefore gets either all bytes of a blob followed by io.EOF,
// or an error that wraps neither io.EOF nor io.ErrUnexpectedEOF. Decoders take those two for a file that was cut short, and
// would report an intact blob as damaged.
//
// The store's driver limits the time of each request, and repeats a request that fails before the first byte.
package download
