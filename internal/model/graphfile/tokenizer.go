package graphfile

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"io/fs"

	"github.com/tidemill/tidemill/internal/text/wordpiece"
)

// ReadTokenizer returns the tokenizer of a graph file that Decode has accepted. It reads no other part of the file.
func ReadTokenizer(data []byte, name string) (*wordpiece.Tokenizer, error) {
	r := &fileValidator{name}
	var entry []byte
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err == nil {
		entry, err = fs.ReadFile(z, entryTokenizer)
	}
	if err != nil {
		return nil, r.inputError("export the model with tokenizer=, or leave multi_hot.wordpiece out", "the file has no tokenizer")
	}
	s, err := r.readTokenizerSettings(entry)
	return wordpiece.New(s), err
}

func (r *fileValidator) readTokenizerSettings(entry []byte) (s wordpiece.Settings, err error) {
	if json.Unmarshal(entry, &s) != nil || !s.IsValid() {
		return s, r.inputError(exportAgain, "part %s is missing or invalid", entryTokenizer)
	}
	return s, nil
}
