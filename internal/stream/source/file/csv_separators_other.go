//go:build !amd64 || noasm

package file

var findSeparators = findSeparatorsInGo
