package start

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/access"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// CreateAccessToken creates a token, and appends a rule with its hash to the access file that nodes read. It creates the file if necessary.
func CreateAccessToken(file string, rule access.Rule) (string, error) {
	var token string
	token, rule.Token = access.NewToken()
	line, err := json.Marshal(rule)
	if err != nil {
		return "", err
	}
	if _, err := access.Parse(line); err != nil {
		return "", err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = f.Write(append(line, '\n'))
		cerr := f.Close()
		if err == nil {
			err = cerr
		}
	}
	if err != nil {
		return "", tidemill.Invalid("the file %q cannot be written: %v", "give another one with --access", filepath.Base(file), errtext.WithoutPath(err))
	}
	return token, nil
}
