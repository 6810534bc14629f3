// Package clitest gives the tests of the command-line packages a running node and a small table.
package clitest
