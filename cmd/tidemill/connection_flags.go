package main

import (
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
)

// checkAddressFlags refuses an empty address, which an unset shell variable gives. The command would otherwise act on the default node.
func checkAddressFlags(cmd *cobra.Command) error {
	for _, name := range []string{"data-dir", "kafka", "server", "serving", "store", "stream", "stream-url"} {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && (f.Value.String() == "" || f.Value.String() == "[]") {
			return tidemill.Invalid("--%s is empty", "give it a value, or leave the flag out", name)
		}
	}
	return nil
}

// addDataDirFlag adds --data-dir. The default is resolved at run time, so that the help text is the same for every user.
func addDataDirFlag(cmd *cobra.Command, dir *string, what string) {
	cmd.Flags().StringVar(dir, "data-dir", "", what+` (default: $TIDEMILL_DATA_DIR, else "tidemill" in the user's configuration folder, else ./tidemill-data)`)
	_ = cmd.MarkFlagDirname("data-dir")
}

// addTLSFlags adds the TLS flags.
func addTLSFlags(cmd *cobra.Command, s *rpc.TransportSecurity) {
	f := cmd.Flags()
	f.StringVar(&s.Cert, "tls-cert", "", "PEM file of this process's certificate")
	f.StringVar(&s.Key, "tls-key", "", "PEM file of the key for --tls-cert")
	f.StringVar(&s.CA, "tls-ca", "", "PEM file of the trusted certificate authorities")
	for _, name := range []string{"tls-cert", "tls-key", "tls-ca"} {
		_ = cmd.MarkFlagFilename(name, "pem", "crt", "key")
		setFlagHelpGroup(cmd, tlsGroup, name)
	}
}

// addStreamAuthFlags adds the flags for authenticating to an external stream. They name files rather than secrets, because a
// command line is visible to other users.
func addStreamAuthFlags(cmd *cobra.Command, a *broker.Access) {
	f := cmd.Flags()
	f.StringVar(&a.User, "stream-user", "", "user name for the stream, with --stream-password-file")
	f.StringVar(&a.PasswordFile, "stream-password-file", "", "file that holds the password for --stream-user")
	f.StringVar(&a.TokenFile, "stream-token-file", "", "file that holds an authentication token for the stream")
	f.StringVar(&a.NKeyFile, "stream-nkey", "", "file that holds an nkey seed for the stream")
	f.StringVar(&a.Credentials, "stream-creds", "", "credentials file (.creds) for the stream")
	f.StringVar(&a.TLS.CA, "stream-tls-ca", "", "PEM file of the CA that signed the stream's certificate, if it differs from --tls-ca")
	f.StringVar(&a.TLS.Cert, "stream-tls-cert", "", "PEM file of a client certificate for the stream")
	f.StringVar(&a.TLS.Key, "stream-tls-key", "", "PEM file of the key for --stream-tls-cert")
	setFlagHelpGroup(cmd, natsGroup, "stream-user")
	for _, name := range []string{"stream-password-file", "stream-token-file", "stream-nkey", "stream-creds", "stream-tls-ca", "stream-tls-cert", "stream-tls-key"} {
		_ = cmd.MarkFlagFilename(name)
		setFlagHelpGroup(cmd, natsGroup, name)
	}
}

// addStreamFlags adds --stream-url and the flags for authenticating to the stream.
func addStreamFlags(cmd *cobra.Command, p *connect.Target, url *string) {
	cmd.Flags().StringVar(url, "stream-url", "", "nats://HOST:PORT of the stream; separate several servers with commas (default: that of the node in --data-dir)")
	setFlagHelpGroup(cmd, natsGroup, "stream-url")
	addStreamAuthFlags(cmd, &p.Access)
}

// addTargetNodeFlags adds the flags that select a node.
func addTargetNodeFlags(cmd *cobra.Command, p *connect.Target) {
	cmd.Flags().StringVar(&p.Server, "server", "", "RPC address of any node, HOST:PORT (default: that of the node in --data-dir, else "+node.DefaultRPC+")")
	addDataDirFlag(cmd, &p.DataDir, "data directory of a local node, from which its address is read")
	setFlagHelpGroup(cmd, serverGroup, "server", "data-dir")
	addTLSFlags(cmd, &p.Security)
}

// jobNameCompleter returns a function that completes a command's first argument with the names of the cluster's jobs.
func jobNameCompleter(p *connect.Target) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return p.JobNames(cmd.Context()), cobra.ShellCompDirectiveNoFileComp
	}
}

// addStreamClientFlags adds the flags of a command that connects only to the stream.
func addStreamClientFlags(cmd *cobra.Command, p *connect.Target, url *string) {
	addStreamFlags(cmd, p, url)
	addDataDirFlag(cmd, &p.DataDir, "data directory of a local node, from which its stream's address is read")
	setFlagHelpGroup(cmd, serverGroup, "data-dir")
	addTLSFlags(cmd, &p.Security)
}
