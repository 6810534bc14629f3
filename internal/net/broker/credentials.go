package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/owner"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
)

// Access holds the credentials for an external NATS server. Only one authentication method may be set. Files are reread
// for each connection, so their contents can be rotated.
type Access struct {
	User         string `json:"user,omitempty"`
	PasswordFile string `json:"password_file,omitempty"`
	TokenFile    string `json:"token_file,omitempty"`
	NKeyFile     string `json:"nkey_file,omitempty"`        // path of the file with the NKey seed
	Credentials  string `json:"credentials_file,omitempty"` // path of a NATS .creds file

	TLS AccessTLS `json:"tls,omitzero"`

	// Password and Token are secrets taken from the server's URL. They are stored only in a file that the node's owner
	// alone can read, and are never printed.
	Password string `json:"password,omitempty"`
	Token    string `json:"token,omitempty"`

	// Caller applies if no authentication method is set. The client then shows a node's embedded server the token of its port.
	Caller owner.Caller `json:"-"`
}

// AccessTLS holds the paths of PEM files: the CA of the server's certificate, and the client's certificate and key. All
// may be empty. Without a CA, the system's trusted CAs are used if the server requires TLS.
type AccessTLS struct {
	CA   string `json:"ca,omitempty"`
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

func (t AccessTLS) natsConnectOptions() ([]nats.Option, error) {
	if (t.Cert == "") != (t.Key == "") {
		return nil, tidemill.Invalid("the stream's client certificate and key must be given together", "give both --stream-tls-cert and --stream-tls-key")
	}
	var opts []nats.Option
	for _, name := range []string{t.CA, t.Cert, t.Key} {
		if name == "" {
			continue
		}
		if _, err := readSecret(name); err != nil {
			return nil, err
		}
	}
	if t.CA != "" {
		opts = append(opts, nats.RootCAs(t.CA))
	}
	if t.Cert != "" {
		opts = append(opts, nats.ClientCert(t.Cert, t.Key))
	}
	return opts, nil
}

// ParseAddresses parses a comma-separated list of server addresses, each HOST:PORT or a URL. It returns the URLs without
// credentials, so that they are safe to display, and a copy of a with the credentials from the URLs.
func ParseAddresses(addresses string, a Access) (string, Access, error) {
	const remedy = "give nats://HOST:4222, or several such URLs separated by commas; put a password with special characters into a file"
	var clean []string
	for i, s := range strings.Split(addresses, ",") {
		s = strings.TrimSpace(s)
		if s == "" {
			continue
		}
		if !strings.Contains(s, "://") {
			s = "nats://" + s
		}
		u, err := url.Parse(s)
		if err != nil || u.Hostname() == "" {
			// The error omits the address, because it may contain a password.
			return "", a, tidemill.Invalid("address %d of the stream is not a valid URL", remedy, i+1)
		}
		if u.User != nil {
			with := Access{Token: u.User.Username()}
			if pass, ok := u.User.Password(); ok {
				with = Access{User: u.User.Username(), Password: pass}
			}
			with.TLS = a.TLS
			if a != (Access{TLS: a.TLS}) && a != with {
				return "", a, tidemill.Invalid("the stream's addresses and flags specify different credentials", "specify one user, in one place")
			}
			a = with
			u.User = nil
		}
		clean = append(clean, u.String())
	}
	if len(clean) == 0 {
		return "", a, tidemill.Invalid("the stream has no address", remedy)
	}
	return strings.Join(clean, ","), a, nil
}

// natsConnectOptions returns the NATS connection options for TLS and authentication.
func (a Access) natsConnectOptions() ([]nats.Option, error) {
	secure, err := a.TLS.natsConnectOptions()
	if err != nil || a == (Access{TLS: a.TLS, Caller: a.Caller}) {
		return append(secure, ownerOption(a.Caller)), err
	}
	auth, err := a.authOptions()
	return append(secure, auth...), err
}

// authOptions returns the NATS connection options for the configured authentication method.
func (a Access) authOptions() ([]nats.Option, error) {
	ways := 0
	for _, given := range []bool{a.User != "" || a.PasswordFile != "", a.TokenFile != "" || a.Token != "", a.NKeyFile != "", a.Credentials != ""} {
		if given {
			ways++
		}
	}
	if ways > 1 {
		return nil, tidemill.Invalid("more than one authentication method is set for the stream", "give a user with a password file, or a token, an nkey or a credentials file")
	}
	for _, name := range []string{a.PasswordFile, a.TokenFile, a.NKeyFile, a.Credentials} {
		if name == "" {
			continue
		}
		if _, err := readSecret(name); err != nil {
			return nil, err
		}
	}
	switch {
	case a.Credentials != "":
		return []nats.Option{nats.UserCredentials(a.Credentials)}, nil
	case a.NKeyFile != "":
		o, err := nats.NkeyOptionFromSeed(a.NKeyFile)
		if err != nil {
			return nil, &tidemill.InputError{Place: tidemill.Place{File: a.NKeyFile}, What: "the file does not contain an NKey seed", Remedy: "a seed begins with SU; create one with nk -gen user"}
		}
		return []nats.Option{o}, nil
	case a.TokenFile != "" || a.Token != "":
		return []nats.Option{nats.TokenHandler(func() string { return secretFromFileOr(a.Token, a.TokenFile) })}, nil
	case a.User == "":
		return nil, tidemill.Invalid("a password is set for the stream, but no user", "name the user too")
	}
	return []nats.Option{nats.UserInfoHandler(func() (string, string) { return a.User, secretFromFileOr(a.Password, a.PasswordFile) })}, nil
}

// readSecret reads a secret from a file, without the trailing newline. An empty file is an error.
func readSecret(name string) (string, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return "", &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("cannot read the stream's credentials file: %v", pathless(err)), Remedy: "check the file's path and permissions"}
	}
	s := strings.TrimRight(string(b), "\r\n")
	if s == "" {
		return "", &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the stream's credentials file is empty", Remedy: "write the secret into it"}
	}
	return s, nil
}

// secretFromFileOr returns the secret in a file, or the argument given if no file is named or it cannot be read. If the result
// is empty, the server rejects the connection.
func secretFromFileOr(given, file string) string {
	if file == "" {
		return given
	}
	s, err := readSecret(file)
	if err != nil {
		return given
	}
	return s
}

// withAbsolutePaths returns a copy of a with absolute file paths, so that commands run in another directory find the files.
func (a Access) withAbsolutePaths() Access {
	for _, name := range []*string{&a.PasswordFile, &a.TokenFile, &a.NKeyFile, &a.Credentials, &a.TLS.CA, &a.TLS.Cert, &a.TLS.Key} {
		if *name == "" {
			continue
		}
		if abs, err := filepath.Abs(*name); err == nil {
			*name = abs
		}
	}
	return a
}

const accessName = "stream-access.json"

// WriteCredentials stores the credentials in a node's data directory, for commands that the node's owner runs on this
// machine. Only the owner can read the file.
func WriteCredentials(dir string, a Access) error {
	name := filepath.Join(dir, accessName)
	if a == (Access{}) {
		if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	b, err := json.MarshalIndent(a.withAbsolutePaths(), "", "  ")
	if err != nil {
		return fmt.Errorf("encode the stream's credentials: %w", err)
	}
	return atomicfile.WriteFile(name, append(b, '\n'), 0o600)
}

// ReadCredentials reads the credentials that WriteCredentials stored. It returns the zero Access if the file does not exist or
// belongs to another user.
func ReadCredentials(dir string) (Access, error) {
	var a Access
	b, err := os.ReadFile(filepath.Join(dir, accessName))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
		return a, nil
	}
	if err != nil {
		return a, fmt.Errorf("%s of the data directory cannot be read: %w", accessName, pathless(err))
	}
	if json.Unmarshal(b, &a) != nil {
		return Access{}, fmt.Errorf("%s of the data directory: %w", accessName, tidemill.ErrCorrupt)
	}
	return a, nil
}
