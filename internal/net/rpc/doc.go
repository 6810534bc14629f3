// Package rpc holds the code that all gRPC servers and clients of Tidemill share: errors that keep their kind across
// the wire, limits, keep-alive, authorisation, certificates and listening.
//
// [NewServer] and [Dial] are the entry points; [Serve] runs a server until its context ends. A handler returns ordinary
// errors that wrap a kind of package tidemill, and the client gets an error for which errors.Is finds the same kind.
// [ToStatus] and [FromStatus] do the conversion, and the servers and clients made here apply them automatically.
// Addresses and directories are removed from error messages. An error without a kind arrives only as "internal error";
// its text is in the server's log.
//
// Invariant: everything is denied unless it is explicitly allowed. A server without an Authorize function refuses every
// call, and [TransportSecurity.CheckPlaintextListen] refuses to listen beyond the machine without certificates or an explicit Insecure.
//
// A certificate lists its holder's roles as URIs in its subject alternative names: tidemill://role/<role>. [RolesFromTLSState]
// reads them, [RolePolicy] checks them, and a client can require a role of the server that it dials. [MakeCerts] creates
// such certificates for a private cluster. [TransportSecurity.CheckOwnCert] reports at startup any problem for which peers would
// later refuse a certificate.
//
// Large messages need not be copied: a [ZeroCopyOutgoingMessage] is sent directly from its byte fields, and a
// [ZeroCopyIncomingMessage] refers to the receive buffer. On the wire both are ordinary messages (codec.go).
//
// Calls between the processes of a cluster carry the protocol versions that the caller supports (protocol_versions.go). A server
// refuses callers with which it has no version in common.
package rpc
