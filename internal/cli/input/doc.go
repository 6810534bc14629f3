// Package input finds, checks and reads the files that are named on a command line.
//
// Files that are read whole have a size limit. Errors name the file and a remedy.
package input
