// Package owner keeps the ports of a node without certificates closed to callers that cannot read its data directory.
//
// A node makes a random token for each [Port], and lists it with the port's addresses in a file that only its owner can read. A port
// tells every caller where that file is. A [Caller] reads the file, and sends the token of the address that it dials.
//
// A listener that is not the node learns nothing by naming that file, or any other:
//   - A token is sent only to an address that its line lists, and a line is written after the port is bound.
//   - A token is valid for one port of one process, so it is worthless once another program can take that port.
//   - A token is sent on a connection that was opened after the file was read.
//
// The node locks the file while it runs. Other nodes use the lock and the file's owner to refuse a listener that poses as a node.
//
// Nodes on other machines cannot read the file. They show a [SharedToken] instead.
package owner
