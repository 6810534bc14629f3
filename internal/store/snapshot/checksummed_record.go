package snapshot

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/tidemill/tidemill"
)

// A record is a JSON object whose first member is the SHA-256 of all bytes after it:
//
//	{"checksum":"64 lower-case hexadecimal digits",…rest
//
// The checksum covers everything from the comma after it to the last byte. The bytes before that comma are compared
// exactly, so any flipped bit is detected.
const (
	recordHead = `{"checksum":"`
	recordMid  = len(recordHead) + 2*sha256.Size // offset of the checksum's closing quote
)

// maxRecord is the maximum size of a record in bytes. It protects readers from a corrupt store.
const maxRecord = 256 << 20

// EncodeChecksummed encodes v, which must marshal to a JSON object with at least one member, as a record.
// Equal values give equal bytes.
func EncodeChecksummed(v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode record: %w: %w", tidemill.ErrInvalid, err)
	}
	if len(body) < 3 || body[0] != '{' {
		return nil, tidemill.Invalid("a record must be a JSON object with members", "")
	}
	body[0] = ','
	sum := sha256.Sum256(body)
	out := make([]byte, 0, recordMid+1+len(body))
	out = append(out, recordHead...)
	out = hex.AppendEncode(out, sum[:])
	out = append(out, '"')
	return append(out, body...), nil
}

// DecodeChecksummed verifies a record and decodes it into v. If the record differs from the output of EncodeChecksummed, the error wraps
// tidemill.ErrCorrupt. Unknown JSON members are ignored, so a change that readers must not ignore has to raise the
// record's format number.
func DecodeChecksummed(data []byte, v any) error {
	if err := VerifyRecordChecksum(data); err != nil {
		return err
	}
	object := bytes.Clone(data[recordMid+1:])
	object[0] = '{'
	if err := json.Unmarshal(object, v); err != nil {
		return fmt.Errorf("record is %w: %w", tidemill.ErrCorrupt, err)
	}
	return nil
}

// VerifyRecordChecksum verifies a record's checksum without decoding it. An error wraps tidemill.ErrCorrupt.
func VerifyRecordChecksum(data []byte) error {
	if len(data) < recordMid+2 || !bytes.HasPrefix(data, []byte(recordHead)) || data[recordMid] != '"' || data[recordMid+1] != ',' {
		return fmt.Errorf("record is %w: it does not begin with a checksum", tidemill.ErrCorrupt)
	}
	sum := sha256.Sum256(data[recordMid+1:])
	var want [2 * sha256.Size]byte
	hex.Encode(want[:], sum[:])
	if !bytes.Equal(want[:], data[len(recordHead):recordMid]) {
		return fmt.Errorf("record is %w: its checksum does not match its contents", tidemill.ErrCorrupt)
	}
	return nil
}
