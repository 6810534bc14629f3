// Package start turns the flags of start and serve into a node's configuration, and runs the node.
//
// It also holds the subprocesses that a node starts from its own program, and adds tokens to a node's access file.
package start
