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

// # Rules of all messages
//
//   - Bulk numbers (ids, rows, grads, values) are bytes fields that hold consecutive little-endian values: uint64 ids of 8 bytes, or IEEE
//     754 float32 values of 4 bytes. A length that is not a multiple of 8 or 4, respectively, is refused. Values are sent bit for bit,
//     including NaN payloads.
//   - JSON fields hold data that is rare, small, and also read by people.
//   - A message has at most 64 MiB; pulls and pushes that are larger are sent in parts. Job and member names have 1 to 128 characters of
//     A-Z a-z 0-9 _ - ., and are not . or ...
//   - Errors are gRPC statuses with a google.rpc.ErrorInfo detail of domain tidemill; the detail's reason gives the kind of error:
//
//   - FENCED (code: FAILED_PRECONDITION; meaning for the caller: the caller has lost ownership; it drops its work and reads the assignment
//     again)
//   - NOT_READY (code: UNAVAILABLE; meaning for the caller: retry; the server is restoring, or has not caught up)
//   - UNAVAILABLE (code: UNAVAILABLE; meaning for the caller: retry; the request may have been carried out)
//   - CONFLICT (code: ABORTED; meaning for the caller: the request is too late; the requested state has passed)
//   - INVALID (code: INVALID_ARGUMENT; meaning for the caller: the request is malformed or contradicts the current state; do not retry)
//   - NOT_FOUND, EXISTS, FULL, CORRUPT, DENIED (code: NOT_FOUND, ALREADY_EXISTS, RESOURCE_EXHAUSTED, DATA_LOSS, PERMISSION_DENIED; meaning
//     for the caller: see errors.go)
//
// A status without that detail is classified by its code. Messages have at most 1024 characters, and contain no addresses or directories.
//
//   - Versions. Every call from a node or a command carries the metadata tidemill-protocol with the protocol versions that the caller
//     supports: 1, or a range such as 1-2. A server that supports none of them answers INVALID, and names both sides' versions. A call
//     without this metadata is of version 1. The same range appears as p (highest) and l (lowest, if different) in the gossip metadata, and
//     as protocols ({"min": 1, "max": 1}) in the session lease.
