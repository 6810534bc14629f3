// Package display formats values, tables and progress bars for people.
//
// It also escapes control characters, because names and values in the output come from files and from other users.
package display
